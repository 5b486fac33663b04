//! Stores of format 3, as a killed process has left them. Every later version opens them whole.
//!
//! `FERROKIT_WRITE_FIXTURES=1` writes a fixture that is not there yet.

use ferrokit_dash::PoolConfig;
use ferrokit_dash::tools::verify;
use ferrokit_engine::{Edit, KeyspaceId, KvEngine, Parts, UnixMillis, Update};

use crate::common::{Contents, Db, Directory, KEYSPACE, files, key, write_files};

const SWAPPED: KeyspaceId = KeyspaceId(700);
const KEYS: u32 = 1700;
const LATER: Option<UnixMillis> = Some(UnixMillis(1 << 60));

fn value(number: u32) -> (Vec<u8>, Option<UnixMillis>) {
    let len = if number % 400 == 1 { 3000 } else { number as usize % 9 };
    (vec![number as u8; len], LATER.filter(|_| number.is_multiple_of(7)))
}

fn write(db: &Db) {
    db.put(0, b"cleared");
    db.clear();
    for number in 0..KEYS {
        let (value, expire_at) = value(number);
        db.try_put(number, &value, expire_at).unwrap();
    }
    (0..KEYS).step_by(10).for_each(|number| db.delete(number));
    let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
        edit.write(3000, b"appended");
        Update::Put { expire_at: None }
    };
    db.host.wait(db.engine.edit(KEYSPACE, &key(1), &[], &db.options(), &mut change)).unwrap();
    db.host.wait(db.engine.swap_keyspaces(KEYSPACE, SWAPPED, &db.options())).unwrap();
}

fn expected() -> Contents {
    let kept = (0..KEYS).filter(|number| !number.is_multiple_of(10));
    let mut contents: Contents = kept.map(|number| (key(number).to_vec(), value(number))).collect();
    contents.get_mut(&key(1)[..]).unwrap().0.extend_from_slice(b"appended");
    contents
}

#[test]
fn the_stores_of_format_3_open_whole() {
    for backend in ["file", "emulated"] {
        let directory = Directory::new();
        let host = &directory.host;
        let fixture = format!("{}/tests/fixtures/v3-{backend}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var("FERROKIT_WRITE_FIXTURES").is_ok() && !host.fs.exists(&fixture).unwrap() {
            let original = Directory::new();
            write(&original.open(&format!("backend={backend}&capacity=1MiB&log=32KiB")));
            let mut files = files(host, &original.path);
            files
                .retain(|name, _| !["LOCK", "reserve", "spare"].iter().any(|it| name.contains(it)));
            write_files(host, &fixture, &files);
        }
        write_files(host, &directory.path, &files(host, &fixture));
        let db = directory.open(&format!("backend={backend}"));
        assert!(
            db.contents(SWAPPED) == expected() && db.contents(KEYSPACE).is_empty(),
            "{backend}"
        );
        db.put(1, b"it can be written");
        db.close();
        assert!(verify(host, &PoolConfig::new(&directory.path)).unwrap().damage.is_empty());
    }
}
