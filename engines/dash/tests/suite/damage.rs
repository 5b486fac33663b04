//! Damage gives `Corruption` with an offset, never a panic or a hang.

use ferrokit_conformance::effort;
use ferrokit_dash::PoolConfig;
use ferrokit_dash::fuzzing::use_damaged_pool;
use ferrokit_dash::tools::verify;
use ferrokit_engine::{ErrorKind, KvEngine, KvEngineExt};
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{Db, KEYSPACE, key};

#[test]
fn damage_without_checksums_is_an_error_or_harmless() {
    assert!(!use_damaged_pool(&[]));
    let random = SimMachine::new(1).host().env.random;
    let rounds = effort(300, 3000);
    let reported = (0..rounds).filter(|round| {
        let damage: Vec<u8> = (0..11 * (1 + round % 3)).map(|_| random.next_u64() as u8).collect();
        use_damaged_pool(&damage)
    });
    assert!(reported.count() > rounds / 3);
}

#[test]
fn a_damaged_page_is_named_and_the_other_entries_stay_usable() {
    let host = SimMachine::new(1).host();
    let db = Db::open(&host, "dash:data");
    (0..200).for_each(|number| db.put(number, &[number as u8; 1000]));
    db.close();
    let sound = verify(&host, &PoolConfig::new("data")).unwrap();
    let parts = [
        sound.header_bytes,
        sound.table_bytes,
        sound.record_bytes,
        sound.slack_bytes,
        sound.free_bytes,
    ];
    assert!(sound.damage.is_empty() && parts.iter().sum::<u64>() == sound.pool_bytes, "{sound}");
    assert_eq!((sound.entries, sound.record_bytes), (200, 200 * 1152));

    let file = host.fs.open("data/dash.pool", OpenMode::ReadWrite).unwrap();
    let bytes = file.read_now(0, file.len().unwrap() as usize).unwrap();
    let offset = bytes.windows(1000).position(|value| value == [100; 1000]).unwrap() as u64;
    file.write_from(offset, &[0]).unwrap();
    let place = (Some("data/dash.pool"), Some(offset / 4096 * 4096));
    let damaged = verify(&host, &PoolConfig::new("data")).unwrap();
    assert_eq!(
        damaged.damage.iter().map(|it| (it.file(), it.offset())).collect::<Vec<_>>(),
        [place]
    );

    let db = Db::open(&host, "dash:data");
    host.settle();
    let error = host.wait(db.engine.get(KEYSPACE, &key(100))).unwrap_err();
    assert_eq!((error.kind(), (error.file(), error.offset())), (ErrorKind::Corruption, place));
    db.put(1000, b"new");
    assert_eq!(db.get(150), Some(vec![150; 1000]));
    assert_eq!(verify(&host, &PoolConfig::new("data")).unwrap_err().kind(), ErrorKind::Locked);
}

#[test]
fn a_pool_without_its_state_is_not_taken_for_a_new_one() {
    let host = SimMachine::new(1).host();
    Db::open(&host, "dash:data").close();
    host.fs.remove_file("data/dash.state").unwrap();
    assert_eq!(Db::try_open(&host, "dash:data").err().unwrap().kind(), ErrorKind::Corruption);
}

#[test]
fn a_store_without_its_log_is_not_taken_for_an_older_one() {
    let machine = SimMachine::new(1);
    Db::open(&machine.host(), "dash:data").put(1, b"only in the log");
    let host = machine.crash(CrashMode::KeepAll).host();
    host.fs.remove_dir_all("data/log").unwrap();
    assert_eq!(verify(&host, &PoolConfig::new("data")).unwrap().damage.len(), 1);
    assert_eq!(Db::try_open(&host, "dash:data").err().unwrap().kind(), ErrorKind::Corruption);
}

#[test]
fn a_checkpoint_saves_an_open_store_whose_file_is_damaged() {
    let host = SimMachine::new(1).host();
    let db = Db::open(&host, "dash:data?log=16KiB");
    (0..100).for_each(|number| db.put(number, &[1; 1000]));
    host.settle();
    let file = host.fs.open("data/dash.pool", OpenMode::ReadWrite).unwrap();
    file.write_from(40, &[1]).unwrap();
    let refusal = (100..1000).find_map(|number| db.try_put(number, &[1; 1000], None).err());
    assert_eq!(refusal.unwrap().kind(), ErrorKind::Corruption);
    host.wait(db.engine.as_checkpoint().unwrap().checkpoint("saved")).unwrap();
    assert_eq!(Db::open(&host, "dash:saved").contents(KEYSPACE), db.contents(KEYSPACE));
}
