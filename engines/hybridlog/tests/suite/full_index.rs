//! Far more keys than the index has entries for: all are found, on disk, too, and no deleted key
//! comes back.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use ferrokit_engine::{
    Durability, Entry, KeyspaceId, KvEngine, KvEngineExt, KvRead, ReadOptions, SweepCursor,
    WriteBatch, WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_testing::effort;

use crate::many_keys::Modelled;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
const KEYS: u64 = 600;

type Model = HashMap<Vec<u8>, Vec<u8>>;

/// Buckets for 56 keys, and two overflow buckets.
fn config(directory: &str) -> HybridLogConfig {
    HybridLogConfig {
        directory: directory.to_owned(),
        memory_bytes: if directory.is_empty() { 1 << 20 } else { 24 * 4096 },
        page_bytes: 4096,
        index_bytes: 64,
        index_bytes_max: 8 * 64,
        garbage_percent: 30,
        segment_bytes: 16 << 10,
        checkpoint_bytes: 32 << 10,
        log_segment_bytes: 16 << 10,
        keyspaces: 2,
        ..HybridLogConfig::default()
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        (self.0 >> 33) % limit
    }
}

fn key(n: u64) -> Vec<u8> {
    format!("key{n}").into_bytes()
}

fn sweep(host: &Host, engine: &HybridLogEngine) -> Model {
    let mut found = Model::new();
    let mut cursor = SweepCursor::start();
    loop {
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            let before = found.insert(key.to_vec(), entry.value.to_vec());
            assert!(before.is_none_or(|value| value == entry.value), "two values of a key");
        };
        let swept = engine.sweep(KS, &cursor, 50, &ReadOptions::default(), &mut visit);
        match host.wait(swept).unwrap().next {
            Some(next) => cursor = next,
            None => return found,
        }
    }
}

fn check(host: &Host, engine: &Arc<HybridLogEngine>, model: &Model, when: &str) {
    for n in 0..KEYS {
        let found = host.wait(engine.get(KS, &key(n))).unwrap();
        assert_eq!(found.as_ref(), model.get(&key(n)), "{when}: key {n}");
    }
    assert_eq!(&sweep(host, engine), model, "{when}");
}

/// Puts, deletes and batches at random.
fn write(
    host: &Host,
    engine: &Arc<HybridLogEngine>,
    random: &mut Random,
    model: &mut Model,
    options: &WriteOptions,
    count: u64,
) {
    for _ in 0..count {
        let n = random.below(KEYS);
        let round = random.below(1000);
        let value = format!("{n}/{round}").repeat(1 + round as usize % 9).into_bytes();
        match random.below(10) {
            0..6 => {
                host.wait(engine.put(KS, &key(n), &value, None, options)).unwrap();
                model.insert(key(n), value);
            }
            6..9 => {
                let reporting = options.reporting_existed();
                let written = host.wait(engine.delete(KS, &key(n), &reporting)).unwrap();
                assert_eq!(written.existed, Some(model.remove(&key(n)).is_some()), "key {n}");
            }
            _ => {
                let mut batch = WriteBatch::new();
                for n in n..(n + 20).min(KEYS) {
                    if n % 3 == 0 {
                        batch.delete(KS, &key(n));
                        model.remove(&key(n));
                    } else {
                        batch.put(KS, &key(n), &value, None);
                        model.insert(key(n), value.clone());
                    }
                }
                host.wait(engine.write(&batch, options)).unwrap();
            }
        }
    }
}

fn shared_buckets(engine: &HybridLogEngine) -> u64 {
    engine.stats().get("index_buckets_shared").unwrap()
}

#[test]
fn all_keys_are_found_in_memory() {
    for seed in 0..effort(2, 10) {
        let host = SimMachine::new(seed).host();
        let engine = HybridLogEngine::open(&host, config("")).unwrap();
        let mut random = Random(seed);
        let mut model = Model::new();
        for round in 0..10 {
            write(&host, &engine, &mut random, &mut model, &MEMORY, 1000);
            check(&host, &engine, &model, &format!("seed {seed}, round {round}"));
        }
        assert!(shared_buckets(&engine) > 0, "the index was never full");
        assert_eq!(host.wait(engine.keyspace_len(KS)).unwrap().entries, model.len() as u64);
    }
}

#[test]
fn all_keys_are_found_on_disk_after_crashes_too() {
    for seed in 0..effort(2, 10) {
        let mut machine = SimMachine::new(seed);
        let mut random = Random(seed);
        let mut model = Model::new();
        for round in 0..8 {
            let host = machine.host();
            let engine = HybridLogEngine::open(&host, config("data")).unwrap();
            let when = format!("seed {seed}, round {round}");
            check(&host, &engine, &model, &format!("{when}, opened"));
            write(&host, &engine, &mut random, &mut model, &OS, 600);
            if round % 2 == 0 {
                host.settle();
            }
            check(&host, &engine, &model, &when);
            if round % 3 == 0 {
                host.wait(engine.close()).unwrap();
            }
            assert!(round < 2 || shared_buckets(&engine) > 0, "the index was never full");
            drop(engine);
            machine = machine.crash(CrashMode::ProcessKill);
        }
    }
}

#[test]
fn a_larger_index_takes_over_from_a_full_one() {
    let machine = SimMachine::new(5);
    let host = machine.host();
    let mut random = Random(5);
    let mut model = Model::new();
    let engine = HybridLogEngine::open(&host, config("data")).unwrap();
    write(&host, &engine, &mut random, &mut model, &OS, 2000);
    assert!(shared_buckets(&engine) > 0, "the index was never full");
    host.wait(engine.close()).unwrap();
    drop(engine);
    let larger = HybridLogConfig { index_bytes_max: 64 * 64, ..config("data") };
    let engine = HybridLogEngine::open(&host, larger).unwrap();
    let buckets = || engine.stats().get("index_buckets").unwrap();
    let before = buckets();
    for round in 0..10 {
        write(&host, &engine, &mut random, &mut model, &OS, 500);
        host.settle();
        check(&host, &engine, &model, &format!("round {round}"));
    }
    assert!(buckets() > before, "it did not grow");
}

#[test]
fn threads_lose_no_key_of_a_full_index() {
    const THREADS: u64 = 4;
    for directory in ["", "data"] {
        let machine = SimMachine::new(1);
        let host = machine.threaded_host();
        let engine = HybridLogEngine::open(&host, config(directory)).unwrap();
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let host = &host;
                let engine = &engine;
                scope.spawn(move || {
                    // Each thread has its own keys, in buckets that all threads share.
                    let mut random = Random(thread);
                    let mut model = Model::new();
                    for _ in 0..6000 {
                        let n = random.below(KEYS / THREADS) * THREADS + thread;
                        let value = random.below(1000).to_le_bytes().to_vec();
                        if random.below(3) > 0 {
                            host.wait(engine.put(KS, &key(n), &value, None, &MEMORY)).unwrap();
                            model.insert(key(n), value);
                        } else {
                            host.wait(engine.delete(KS, &key(n), &MEMORY)).unwrap();
                            model.remove(&key(n));
                        }
                        let n = random.below(KEYS / THREADS) * THREADS + thread;
                        let found = host.wait(engine.get(KS, &key(n))).unwrap();
                        assert_eq!(found.as_ref(), model.get(&key(n)), "{directory:?}: key {n}");
                    }
                });
            }
        });
        assert!(shared_buckets(&engine) > 0, "the index was never full");
    }
}

#[test]
fn writes_survive_after_a_full_index_was_emptied() {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let mut model = Model::new();
    for round in 0..6_u64 {
        let engine = HybridLogEngine::open(&host, config("data")).unwrap();
        check(&host, &engine, &model, &format!("round {round}"));
        for n in 0..KEYS {
            host.wait(engine.put(KS, &key(n), &[7; 50], None, &OS)).unwrap();
        }
        assert!(shared_buckets(&engine) > 0, "the index was never full");
        host.settle();
        for n in 0..KEYS {
            host.wait(engine.delete(KS, &key(n), &OS.reporting_existed())).unwrap();
        }
        host.settle();
        model.clear();
        // Only the checkpoint taken at close has these writes.
        for n in 0..20 {
            let value = round.to_le_bytes().to_vec();
            host.wait(engine.put(KS, &key(n), &value, None, &MEMORY)).unwrap();
            model.insert(key(n), value);
        }
        host.wait(engine.close()).unwrap();
    }
}

/// The checkpoint's copy of the index has no overflow bucket left for the keys that came after it.
#[test]
fn a_recovery_does_not_grow_the_index_beyond_its_limit() {
    const BUCKETS: u64 = 256;
    for seed in 0..effort(2, 10) {
        let config = HybridLogConfig {
            memory_bytes: 1 << 20,
            index_bytes: BUCKETS * 64,
            index_bytes_max: BUCKETS * 64,
            checkpoint_bytes: 1 << 20,
            ..config("data")
        };
        let mut store = Modelled::new(seed, config);
        store.put_all(0..1500, 0);
        let engine = Arc::clone(&store.engine);
        let mut flush = engine.as_checkpoint().unwrap().flush();
        assert!(Pin::new(&mut flush).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        while store.stat("checkpoint_running") == 0 {
            store.host.background.step();
        }
        for round in 1..3 {
            store.put_all(1500..2500, round);
        }
        (2000..2100).for_each(|n| store.delete(n));
        store.host.wait(flush).unwrap();
        for _ in 0..2 {
            store.crash(CrashMode::ProcessKill);
            assert_eq!(store.stat("index_buckets"), BUCKETS, "seed {seed}");
            store.check_keys(0..2600);
            store.check_sweeps();
            store.host.wait(store.engine.as_checkpoint().unwrap().flush()).unwrap();
        }
    }
}
