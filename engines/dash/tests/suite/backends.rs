//! The backends on real files: choosing one, moving between them, and what each costs.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_dash::PoolConfig;
use ferrokit_dash::tools::verify;
use ferrokit_engine::{Durability, ErrorKind, KvEngine, WriteBatch};

use crate::common::{Db, Directory, KEYSPACE, files, key};

#[test]
fn dax_is_taken_where_it_is_there_and_its_absence_is_reported() {
    let directory = Directory::new();
    let db = directory.open("");
    let backend = db.engine.stats().label("backend").unwrap().to_owned();
    assert_eq!(db.engine.capabilities().persistent_memory, backend == "dax");
    db.close();
    match Db::try_open(&directory.host, &format!("dash:{}?backend=dax", directory.path)) {
        Ok(_) => assert_eq!(backend, "dax"),
        Err(error) => {
            assert_eq!((error.kind(), &*backend), (ErrorKind::Unsupported, "file"));
            assert!(error.to_string().contains("no persistent memory"), "{error}");
        }
    }
    let on_device =
        Db::try_open(&directory.host, &format!("dash:{}/new?device=/dev/null", directory.path));
    assert_eq!(on_device.err().unwrap().kind(), ErrorKind::Unsupported);
}

#[test]
fn a_store_moves_between_backends_whether_it_was_closed_or_not() {
    let directory = Directory::new();
    let backends = ["file", "emulated", "file", "file", "emulated", "emulated", "file"];
    for (round, backend) in (0..).zip(backends) {
        let db = directory.open(&format!("backend={backend}"));
        assert_eq!(db.engine.stats().label("backend"), Some(backend));
        assert_eq!(db.len(KEYSPACE), u64::from(round) * 500);
        assert!(
            (0..round * 500).step_by(7).all(|number| db.get(number) == Some(key(number).repeat(9)))
        );
        (round * 500..round * 500 + 500).for_each(|number| db.put(number, &key(number).repeat(9)));
        match round % 3 {
            2 => db.close(),
            _ => drop(db),
        }
        let verified = verify(&directory.host, &PoolConfig::new(&directory.path)).unwrap();
        assert!(
            verified.damage.is_empty() && verified.entries == u64::from(round + 1) * 500,
            "{verified}"
        );
    }
}

#[test]
fn an_insert_takes_two_fences_a_batch_three_and_neither_the_log() {
    let directory = Directory::new();
    let db = directory.open("backend=emulated");
    assert_eq!(db.engine.capabilities().strongest_durability, Durability::Os);
    let cost = |write: &dyn Fn()| {
        let before = ["fences", "flushed_lines"].map(|name| db.stat(name));
        write();
        (db.stat("fences") - before[0], db.stat("flushed_lines") - before[1])
    };
    db.put(0, &[0; 100]);
    assert_eq!(cost(&|| db.put(1, &[1; 100])), (2, 3));
    let mut batch = WriteBatch::new();
    (2..34).for_each(|number| _ = batch.put(KEYSPACE, &key(number), &[2; 100], None));
    assert_eq!(cost(&|| _ = db.engine.write(&batch, &db.options()).wait().unwrap()).0, 3);
    (34..30_000).for_each(|number| db.put(number, &[3; 100]));
    assert!(db.stat("fences_per_write_permille") < 2010 && db.stat("displacements") > 100);
    assert!(db.stat("split_load_factor_permille") >= 900);
    assert!((1000..1500).contains(&{
        (0..30_000).for_each(|number| _ = db.get(number));
        db.stat("probes_per_lookup_permille")
    }));
    assert_eq!(db.stat("log_records"), 0, "the change feed costs nothing while none is open");
}

#[test]
fn a_checkpoint_among_batches_and_splits_is_one_moment() {
    for backend in ["file", "emulated"] {
        let directory = Directory::new();
        let db = directory.open(&format!("backend={backend}&log=256KiB"));
        (0..5000).for_each(|number| db.put(1_000_000 + number, &[0; 500]));
        let is_done = AtomicBool::new(false);
        let copy = format!("{}/copy", directory.path);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for round in (10..1_000_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    let mut batch = WriteBatch::new();
                    for number in (0..10).chain([round]) {
                        batch.put(KEYSPACE, &key(number), &key(round), None);
                    }
                    db.engine.write(&batch, &db.options()).wait().unwrap();
                }
            });
            while db.get(20).is_none() {}
            let written = db.engine.as_checkpoint().unwrap().checkpoint(&copy).wait();
            is_done.store(true, Ordering::Relaxed);
            written.unwrap();
        });
        assert!(verify(&directory.host, &PoolConfig::new(&copy)).unwrap().damage.is_empty());
        let restored = Db::open(&directory.host, &format!("dash:{copy}"));
        let last = restored.get(0).unwrap();
        assert!((1..10).all(|number| restored.get(number).unwrap() == last));
        let last_round = u128::from_be_bytes(last.try_into().unwrap()) as u64;
        assert_eq!(restored.len(KEYSPACE), 5000 + last_round + 1, "{backend}");
    }
}

#[test]
fn zeroize_leaves_no_removed_value_in_any_file() {
    const SECRET: &[u8] = b"the secret 4711!";
    for backend in ["file", "emulated"] {
        for zeroizes in [false, true] {
            let directory = Directory::new();
            let db = directory.open(&format!("backend={backend}&zeroize={zeroizes}&capacity=2MiB"));
            (0..4)
                .for_each(|number| db.put(number, &SECRET.repeat(1 + 100 * (number as usize % 2))));
            db.delete(0);
            db.put(1, b"replaced");
            db.clear();
            db.put(9, b"stays");
            db.close();
            let has_secret = |bytes: &Vec<u8>| bytes.windows(SECRET.len()).any(|it| it == SECRET);
            assert_eq!(
                files(&directory.host, &directory.path).values().any(has_secret),
                !zeroizes,
                "{backend}"
            );
            assert_eq!(directory.open("").get(9).unwrap(), b"stays");
        }
    }
}
