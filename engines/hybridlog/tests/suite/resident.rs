//! A store with a directory whose data fit its memory: that memory follows the live data.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_conformance::Rng;
use ferrokit_engine::{Edit, EditBatch, EditBatches, KvEngine, KvEngineExt, WriteBatch};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{KS, OS, PAGE, config, stat};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// Opens a store with far more memory than these tests have data, and no checkpoints unasked.
fn open(host: &Host) -> Arc<HybridLogEngine> {
    let roomy = HybridLogConfig {
        memory_bytes: 2048 * PAGE,
        checkpoint_bytes: 1 << 30,
        garbage_percent: 50,
        ..config()
    };
    HybridLogEngine::open(host, roomy).unwrap()
}

fn check(host: &Host, engine: &HybridLogEngine, model: &Model, keys: impl Iterator<Item = usize>) {
    for key in keys.map(usize::to_le_bytes) {
        assert_eq!(host.wait(engine.get(KS, &key)).unwrap().as_ref(), model.get(&key[..]));
    }
}

/// Inserts bytes into the value of a key, or creates it. Now and then it deletes the key, or puts a
/// long value.
fn grow(host: &Host, engine: &HybridLogEngine, model: &mut Model, key: usize, rng: &mut Rng) {
    let key = key.to_le_bytes();
    let mut batch = EditBatch::new();
    match (model.get_mut(&key[..]), rng.below(300)) {
        (Some(_), 0..=2) => {
            model.remove(&key[..]);
            batch.writes.delete(KS, &key);
        }
        (Some(value), choice @ 4..) if value.len() < 1500 => {
            let mut edit = Edit::new();
            edit.splice(rng.below(value.len()), 0, &[choice as u8; 30]);
            edit.splices().apply(value);
            batch.edit(KS, &key, edit.splices(), None);
        }
        (_, choice) => {
            let value = vec![choice as u8; if choice == 3 { 5000 } else { 300 }];
            batch.writes.put(KS, &key, &value, None);
            model.insert(key.to_vec(), value);
        }
    }
    host.wait(engine.write_edits(&batch, &OS)).unwrap();
}

#[test]
fn values_that_outgrow_their_records_leave_little_garbage_and_touch_no_disk() {
    let host = SimMachine::new(1).host();
    let engine = open(&host);
    let mut model = Model::new();
    let mut rng = Rng::new(1);
    for step in 1..=12_000 {
        grow(&host, &engine, &mut model, rng.below(300), &mut rng);
        host.settle();
        if step % 3000 == 0 {
            let live: usize = model.values().map(Vec::len).sum();
            let used = stat(&engine, "pages_used_bytes");
            // Records of this size leave a seventh of such small pages empty.
            assert!(used * 10 < live as u64 * 19, "{used} bytes for {live}");
        }
    }
    assert_eq!((stat(&engine, "disk_bytes"), stat(&engine, "cold_reads")), (0, 0));
    check(&host, &engine, &model, 0..300);
}

#[test]
fn freed_frames_go_back_to_the_system_once_a_second() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = open(&host);
    let memory_after_burst = |keys: u32| {
        for key in (0..keys).map(u32::to_le_bytes) {
            host.wait(engine.put(KS, &key, &[7; 300], None, &OS)).unwrap();
        }
        for key in (0..keys).map(u32::to_le_bytes) {
            host.wait(engine.delete(KS, &key, &OS)).unwrap();
        }
        host.settle();
        stat(&engine, "memory_bytes")
    };
    memory_after_burst(500);
    let kept = memory_after_burst(5000);
    machine.clock().advance(Duration::from_secs(1));
    let later = memory_after_burst(500);
    assert!(kept > later + 5000 * 300 / 2, "{kept} bytes, and then {later}");
}

#[test]
fn pages_bypass_the_cache_of_the_system_only_while_they_stay_in_memory() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let small =
        HybridLogConfig { memory_bytes: 128 * PAGE, checkpoint_bytes: 8 * PAGE, ..config() };
    let engine = HybridLogEngine::open(&host, small).unwrap();
    let direct_writes_after = |keys: std::ops::Range<u64>| {
        for key in keys.map(u64::to_le_bytes) {
            host.wait(engine.put(KS, &key, &[7; PAGE as usize / 16], None, &OS)).unwrap();
            host.settle();
        }
        machine.direct_write_count()
    };
    assert!(direct_writes_after(0..16 * 32) > 8);
    let when_full = direct_writes_after(16 * 32..16 * 128);
    assert_eq!(direct_writes_after(16 * 128..16 * 192), when_full);
}

#[test]
fn pages_that_were_dropped_unflushed_are_missed_by_no_recovery() {
    let mut machine = SimMachine::new(2);
    let mut model = Model::new();
    let mut rng = Rng::new(2);
    let mut compacted = 0;
    for round in 0..12 {
        let host = machine.host();
        let engine = open(&host);
        check(&host, &engine, &model, 0..100);
        assert_eq!(host.wait(engine.keyspace_len(KS)).unwrap().entries, model.len() as u64);
        for step in 0..1200 {
            grow(&host, &engine, &mut model, rng.below(100), &mut rng);
            host.background.step();
            if step % 500 == round * 40 {
                let backup = format!("backup-{round}-{step}");
                host.wait(engine.as_checkpoint().unwrap().checkpoint(&backup)).unwrap();
            }
        }
        compacted += stat(&engine, "pages_compacted");
        if round % 4 == 3 {
            host.wait(engine.close()).unwrap();
        }
        machine = machine.crash(CrashMode::ProcessKill);
    }
    assert!(compacted > 1000, "{compacted}");
}

#[test]
fn threads_lose_nothing_while_their_records_are_moved() {
    let host = SimMachine::new(3).threaded_host();
    let engine = open(&host);
    std::thread::scope(|scope| {
        for thread in 0..3 {
            let host = &host;
            let engine = &engine;
            scope.spawn(move || {
                let keys = thread * 30..(thread + 1) * 30;
                let mut model = Model::new();
                let mut rng = Rng::new(thread as u64);
                for _ in 0..6000 {
                    let key = keys.start + rng.below(30);
                    grow(host, engine, &mut model, key, &mut rng);
                    check(host, engine, &model, [keys.start + rng.below(30)].into_iter());
                }
                check(host, engine, &model, keys);
            });
        }
    });
    assert!(stat(&engine, "pages_compacted") > 0);
}

#[test]
fn a_batch_overwrites_values_that_fit_in_place() {
    let host = SimMachine::new(4).host();
    let engine = open(&host);
    let write = |round: u8| {
        let mut batch = WriteBatch::new();
        for key in 0..4_u64 {
            batch.put(KS, &key.to_le_bytes(), &vec![round; 200 - usize::from(round)], None);
        }
        host.wait(engine.write(&batch, &OS)).unwrap();
    };
    (0..100).for_each(write);
    assert_eq!((stat(&engine, "pages_used_bytes"), stat(&engine, "records_dead_bytes")), (PAGE, 0));
    assert_eq!(host.wait(engine.get(KS, &3_u64.to_le_bytes())).unwrap().unwrap(), [99; 101]);
}
