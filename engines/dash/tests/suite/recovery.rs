//! An opening does constant work. Segments are repaired at their first use, and the rest follows in
//! the background.

use ferrokit_dash::PoolConfig;
use ferrokit_dash::tools::verify;
use ferrokit_engine::{Durability, KeyspaceId, KvEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{Db, KEYSPACE};

const URL: &str = "dash:data?log=256KiB";

/// A machine that has lost power with so many entries in a store.
fn crashed(entries: u32) -> SimMachine {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), URL);
    (0..entries).for_each(|number| db.put(number, &number.to_le_bytes()));
    db.host.wait(db.engine.sync(Durability::Synced)).unwrap();
    machine.crash(CrashMode::DropUnsynced)
}

#[test]
fn an_opening_reads_only_the_header_and_a_read_repairs_one_segment() {
    for entries in [2_000, 20_000] {
        let db = Db::open(&crashed(entries).host(), URL);
        let loaded_bytes =
            || db.stat("region_taken_bytes").saturating_sub(db.stat("pool_unloaded_bytes"));
        let at_opening = db.stat("pool_unloaded_bytes");
        assert!(
            db.stat("repaired_segments") == 0
                && loaded_bytes() < db.stat("region_taken_bytes") / 2 + (128 << 10)
        );
        assert!(db.stat("log_backlog_bytes") <= 512 << 10);
        assert_eq!(db.get(7), Some(7_u32.to_le_bytes().to_vec()));
        assert_eq!(db.stat("repaired_segments"), 1);
        // The directory, the segment and the record.
        assert!(at_opening - db.stat("pool_unloaded_bytes") <= (4 + 16 + 8) << 10);
        assert_eq!(db.len(KEYSPACE), u64::from(entries));
        db.host.settle();
        assert_eq!((db.stat("recovering"), db.stat("repaired_segments")), (0, db.stat("segments")));
    }
}

#[test]
fn the_patches_in_memory_are_counted() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:data?log=8MiB");
    let mut most_bytes = 0;
    for number in 0..2000 {
        db.put(number, &[7; 4096]);
        while db.host.background.step() {
            most_bytes = most_bytes.max(db.stat("job_buffer_bytes"));
        }
    }
    assert!((2 << 20..9 << 20).contains(&most_bytes), "during a write-back: {most_bytes}");
    assert_eq!(db.stat("job_buffer_bytes"), 0);
    db.host.wait(db.engine.sync(Durability::Synced)).unwrap();
    let db = Db::open(&machine.crash(CrashMode::DropUnsynced).host(), "dash:data?log=8MiB");
    assert!(db.stat("job_buffer_bytes") >= db.stat("log_backlog_bytes") / 2, "after a crash");
}

#[test]
fn a_closed_pool_has_its_counts() {
    let host = SimMachine::new(1).host();
    let db = Db::open(&host, URL);
    (0..3000).for_each(|number| db.put(number, b"value"));
    db.close();
    let db = Db::open(&host, URL);
    assert_eq!((db.len(KEYSPACE), db.stat("repaired_segments")), (3000, 0));
    assert_eq!(db.stat("log_backlog_bytes"), 0);
    db.delete(1);
    host.settle();
    assert_eq!(db.len(KEYSPACE), 2999);
}

#[test]
fn writes_during_the_recovery_leak_nothing_and_are_counted_once() {
    for clears in [false, true] {
        let host = crashed(6000).host();
        // A write that waits for a page or for the log would let the recovery run to its end.
        let db = Db::open(&host, "dash:data");
        while db.stat("pool_unloaded_bytes") > 0 {
            host.background.step();
        }
        let options = ferrokit_engine::WriteOptions::with_durability(Durability::Memory);
        for number in 0..6000 {
            let key = crate::common::key(number * 3 / 2);
            let write = match number % 3 {
                0 => db.engine.delete(KEYSPACE, &key, &options),
                _ => db.engine.put(KEYSPACE, &key, &[1; 40], None, &options),
            };
            host.wait(write).unwrap();
            if number % 300 == 0 {
                host.background.step();
            }
            if number == 1000 {
                assert_eq!(db.stat("recovering"), 1);
            }
            if clears && number == 1000 {
                host.wait(db.engine.clear_keyspace(KEYSPACE, &options)).unwrap();
            }
        }
        host.settle();
        let entries = db.contents(KEYSPACE).len() as u64;
        assert_eq!((db.len(KEYSPACE), db.len(KeyspaceId(1))), (entries, 0));
        host.wait(db.engine.close()).unwrap();
        let verified = verify(&host, &PoolConfig::new("data")).unwrap();
        assert!(verified.damage.is_empty(), "{verified}");
        assert_eq!((verified.entries, verified.free_bytes), (entries, db.stat("pool_free_bytes")));
    }
}

#[test]
fn short_sessions_do_not_make_the_pool_grow() {
    let host = SimMachine::new(1).host();
    let session = |number: u32| {
        let db = Db::open(&host, URL);
        // It does not wait for the recovery's job.
        db.put(number % 10, &[1; 100]);
        let pool_bytes = db.stat("region_taken_bytes");
        db.close();
        pool_bytes
    };
    let first = session(0);
    assert_eq!((1..50).map(session).max(), Some(first));
}
