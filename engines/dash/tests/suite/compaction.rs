//! Compaction: scattered deletes give space back, and a full cache evicts.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use ferrokit_conformance::effort;
use ferrokit_dash::{DashEngine, PoolConfig};
use ferrokit_engine::eviction::{DataLimit, EvictionPolicy, Limited};
use ferrokit_engine::{Durability, Entry, KvEngine, KvRead, ReadOptions, SweepCursor, WriteBatch};
use ferrokit_storage::Host;
use ferrokit_storage::pmem::ShadowFileProvider;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_testing::Deadline;

use crate::common::{Db, Directory, KEYSPACE, assert_sound, key, value};

/// One key in so many survives.
const KEPT_SHARE: u32 = 20;

fn fill(db: &Db, count: u32, len: usize) {
    let mut batch = WriteBatch::new();
    (0..count).for_each(|it| _ = batch.put(KEYSPACE, &key(it), &value(it, len), None));
    db.host.wait(db.engine.write(&batch, &db.options())).unwrap();
}

fn thin_out(db: &Db, count: u32) {
    let mut batch = WriteBatch::new();
    (0..count)
        .filter(|it| it % KEPT_SHARE != 0)
        .for_each(|it| _ = batch.delete(KEYSPACE, &key(it)));
    db.host.wait(db.engine.write(&batch, &db.options().applied())).unwrap();
}

fn assert_survivors(db: &Db, count: u32, len: usize) {
    for number in (0..count).step_by(KEPT_SHARE as usize) {
        assert!(db.get(number) == Some(value(number, len)), "{number}");
    }
    assert_eq!(db.len(KEYSPACE), u64::from(count.div_ceil(KEPT_SHARE)));
}

#[test]
fn scattered_deletes_shrink_the_pool_and_its_file() {
    for (count, len) in [(20_000, 24), (3000, 400), (400, 3000), (41, 30_000)] {
        let host = SimMachine::new(1).host();
        let db = Db::open(&host, "dash:data?capacity=2MiB");
        for _ in 0..2 {
            fill(&db, count, len);
            let full_bytes = db.stat("region_taken_bytes");
            thin_out(&db, count);
            host.settle();
            let file = host.fs.list("data").unwrap().into_iter().find(|it| it.name == "dash.pool");
            let file_bytes = file.unwrap().bytes;
            assert!(file_bytes < full_bytes / 2, "{file_bytes} of {full_bytes}; values of {len}");
            assert!(db.stat("segments") <= 2 && db.stat("directory_depth_bits") <= 1);
            assert_survivors(&db, count, len);
        }
        db.close();
        assert_sound(&host, "data");
    }
}

#[test]
fn a_record_that_a_reader_borrows_only_delays_the_shrinking() {
    const COUNT: u32 = 3000;
    const LEN: usize = 400;
    let db = Db::open(&SimMachine::new(1).host(), "dash:data?capacity=2MiB");
    fill(&db, COUNT, LEN);
    let full_bytes = db.stat("region_taken_bytes");
    thin_out(&db, COUNT);
    let last = key(COUNT - KEPT_SHARE);
    let mut compact_meanwhile = |_: Entry<'_>| db.host.settle();
    let read = db.engine.get_with(KEYSPACE, &last, &ReadOptions::APPLIED, &mut compact_meanwhile);
    read.wait().unwrap();
    assert!(db.stat("region_taken_bytes") > full_bytes / 2);

    db.put(0, &value(0, LEN));
    db.host.settle();
    assert!(db.stat("region_taken_bytes") < full_bytes / 2);
    assert_survivors(&db, COUNT, LEN);
}

#[test]
fn a_sweep_beside_merges_visits_each_entry_once() {
    // From 128 segments on, a merge changes the windows of the slots.
    for (count, capacity, steps_before) in [(20_000, 2, 1), (20_000, 2, 40), (110_000, 8, 25)] {
        let db = Db::open(&SimMachine::new(1).host(), &format!("dash:?capacity={capacity}MiB"));
        (0..count).for_each(|it| db.put(it, &value(it, 8)));
        (0..count).filter(|it| it % KEPT_SHARE != 0).for_each(|it| db.delete(it));
        let segments = db.stat("segments");
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: Entry<'_>| keys.push(key.to_vec());
        let mut cursor = SweepCursor::start();
        for step in 1.. {
            let swept =
                db.engine.sweep(KEYSPACE, &cursor, 10, &ReadOptions::default(), &mut visit).wait();
            let Some(next) = swept.unwrap().next else { break };
            cursor = next;
            if step == steps_before {
                db.host.settle();
            }
        }
        assert!(db.stat("segments") < segments / 4);
        keys.sort();
        assert!(keys.into_iter().eq((0..count).step_by(KEPT_SHARE as usize).map(key)));
        assert_survivors(&db, count, 8);
    }
}

#[test]
fn a_full_pool_gathers_its_gaps_for_other_sizes() {
    for (old_len, new_len) in [(200, 1000), (200, 50_000), (3000, 50_000), (3000, 200)] {
        let db = Db::open(&SimMachine::new(1).host(), "dash:?capacity=2MiB");
        let put_all = |first: u32, len| {
            (first..).take_while(|it| db.try_put(*it, &value(*it, len), None).is_ok()).count()
        };
        let count = put_all(0, old_len) as u32;
        (0..count).step_by(4).for_each(|number| db.delete(number));
        let new_bytes = put_all(count, new_len) * new_len;
        assert!(new_bytes > 200_000, "{new_bytes} bytes in values of {new_len} after {old_len}");
        assert!((0..count).all(|it| db.get(it) == (it % 4 != 0).then(|| value(it, old_len))));
    }
}

#[test]
fn a_cache_evicts_when_the_pool_or_the_device_is_full() {
    for url in ["dash:?capacity=2MiB", "dash:data?log=128KiB"] {
        let machine = SimMachine::new(1);
        machine.set_capacity_bytes(3 << 20);
        let db = Db::open(&machine.host(), url);
        let limit = DataLimit { bytes: 1 << 30, policy: EvictionPolicy::AllKeysRandom };
        let cache =
            db.host.wait(Limited::new(Arc::clone(&db.engine) as _, limit, &db.host.env)).unwrap();
        let mut numbers = 0..;
        for len in [500, 2100, 30_000, 5000, 1000] {
            for number in numbers.by_ref().take((3 << 20) / len) {
                let put = db.host.wait(cache.put(
                    KEYSPACE,
                    &key(number),
                    &value(number, len),
                    None,
                    &db.options(),
                ));
                put.unwrap_or_else(|error| panic!("{url}, {len}: {error}: {:?}", cache.stats()));
            }
            assert!(db.stat("data_bytes") > 1 << 20, "{url}, {len}");
        }
    }
}

#[test]
fn a_cache_whose_gaps_are_too_short_evicts_more() {
    let db = Db::open(&SimMachine::new(1).host(), "dash:?capacity=2MiB");
    let limit = DataLimit { bytes: 1 << 30, policy: EvictionPolicy::AllKeysRandom };
    let cache =
        db.host.wait(Limited::new(Arc::clone(&db.engine) as _, limit, &db.host.env)).unwrap();
    let is_put = |number, len| {
        db.host
            .wait(cache.put(KEYSPACE, &key(number), &value(number, len), None, &db.options()))
            .is_ok()
    };
    assert!((0..1000).all(|number| is_put(number, 3000)));
    assert!(!is_put(1000, 500_000));
    assert!((0..12).any(|_| is_put(1000, 500_000)));
}

#[test]
fn a_crash_in_a_compaction_loses_nothing() {
    const COUNT: u32 = 1700;
    const LEN: usize = 300;
    for is_persistent_memory in [false, true] {
        let open = |host: Host| {
            let mut config = PoolConfig::new("data");
            config.capacity_bytes = 1 << 20;
            let provider = ShadowFileProvider::new(Arc::clone(&host.fs), "data");
            let engine = match is_persistent_memory {
                true => DashEngine::open_pool_on(&host, &config, &provider),
                false => DashEngine::open_pool(&host, &config),
            };
            Db { engine: engine.unwrap(), host }
        };
        let origin = SimMachine::new(1);
        let db = open(origin.host());
        fill(&db, COUNT, LEN);
        thin_out(&db, COUNT);
        db.close();
        let compact_until = |crash_after: u64| {
            let machine = origin.crash(CrashMode::KeepAll);
            let db = open(machine.host());
            let before = machine.io_count();
            machine.crash_at(before + crash_after);
            db.host.settle();
            (machine.io_count() - before, db.stat("compactions"), machine)
        };
        let (ios, compactions, _) = compact_until(1 << 40);
        assert!(compactions > 0);
        for crash_after in (0..ios).rev().step_by((ios as usize).div_ceil(effort(8, 1000))) {
            for mode in [CrashMode::KeepAll, CrashMode::Random(crash_after)] {
                let db = open(compact_until(crash_after).2.crash(mode).host());
                assert_survivors(&db, COUNT, LEN);
                db.host.settle();
                db.put(COUNT, &value(COUNT, 300_000));
                db.host.wait(db.engine.sync(Durability::Synced)).unwrap();
                assert_eq!(db.stat("damaged_blocks"), 0, "a crash after {crash_after} I/Os");
                let host = db.host.clone();
                db.close();
                if !is_persistent_memory {
                    assert_sound(&host, "data");
                }
            }
        }
    }
}

#[test]
fn readers_writers_and_checkpoints_run_beside_compactions() {
    const COUNT: u32 = 4000;
    for backend in ["file", "emulated"] {
        let directory = Directory::new();
        let db = directory.open(&format!("backend={backend}&capacity=4MiB"));
        let stored_bytes =
            || std::fs::metadata(format!("{}/dash.pool", directory.path)).unwrap().blocks() * 512;
        for round in 0..effort(2, 50) {
            fill(&db, COUNT, 500);
            thin_out(&db, COUNT);
            let copy = format!("{}/copy-{round}", directory.path);
            let checkpoint = db.engine.as_checkpoint().unwrap().checkpoint(&copy);
            let deadline = Deadline::start();
            while stored_bytes() > 3 << 19 {
                assert!(deadline.next_pause().is_some(), "{backend}: the pool does not shrink");
                assert_survivors(&db, COUNT, 500);
                (0..COUNT)
                    .step_by(5 * KEPT_SHARE as usize)
                    .for_each(|it| db.put(it, &value(it, 500)));
            }
            db.host.wait(checkpoint).unwrap();
            assert_sound(&db.host, &copy);
            assert_survivors(&Db::open(&db.host, &format!("dash:{copy}")), COUNT, 500);
        }
        db.close();
        assert_sound(&directory.host, &directory.path);
    }
}
