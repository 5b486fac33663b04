//! Batches that take more memory than the engine has.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_engine::{Durability, KeyspaceId, KvEngine, KvEngineExt, WriteBatch, WriteOptions};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn config() -> HybridLogConfig {
    HybridLogConfig {
        directory: "data".to_owned(),
        memory_bytes: 1 << 20,
        page_bytes: 8 << 10,
        index_bytes: 1 << 10,
        checkpoint_bytes: 1 << 20,
        keyspaces: 4,
        ..HybridLogConfig::default()
    }
}

fn key(n: usize) -> [u8; 24] {
    let mut key = [b'k'; 24];
    key[..8].copy_from_slice(&n.to_be_bytes());
    key
}

fn count(host: &Host, engine: &Arc<HybridLogEngine>, keys: usize, expected: Option<&[u8]>) {
    for n in (0..keys).step_by(97) {
        let value = host.wait(engine.get(KS, &key(n))).unwrap();
        assert_eq!(value.as_deref(), expected, "key {n}");
    }
}

#[test]
fn a_batch_of_as_many_writes_as_are_allowed_works_whatever_the_memory() {
    let machine = SimMachine::new(3);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let most = engine.capabilities().max_batch_ops;
    assert!(most * 40 > 512 << 10, "their records take more than the pages have");
    let mut puts = WriteBatch::new();
    let mut deletes = WriteBatch::new();
    for n in 0..most {
        puts.put(KS, &key(n), b"v", None);
        deletes.delete(KS, &key(n));
    }
    host.wait(engine.write(&puts, &SYNCED)).unwrap();
    count(&host, &engine, most, Some(b"v"));
    drop(engine);
    let machine = machine.crash(CrashMode::DropUnsynced);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    count(&host, &engine, most, Some(b"v"));
    host.wait(engine.write(&deletes, &SYNCED)).unwrap();
    count(&host, &engine, most, None);
    // The frames lent to the batch are returned.
    for _ in 0..100 {
        host.background.step();
    }
    let used = engine.stats().get("pages_used_bytes").unwrap();
    assert!(used <= config().memory_bytes, "{used} bytes of pages");
    drop(engine);
    let machine = machine.crash(CrashMode::DropUnsynced);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    count(&host, &engine, most, None);
}
