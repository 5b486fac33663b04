//! The count beside writes, expiry and compactions, and the space of evicted keys.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{
    Bulk, Candidate, Direction, Durability, Inventory, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    SweepCursor, Usage, WriteBatch, WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::SimMachine;
use ferrokit_storage::{Compression, Host};

const KS: KeyspaceId = KeyspaceId(0);
const OTHER: KeyspaceId = KeyspaceId(1);
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

fn open(host: &Host) -> Arc<LsmEngine> {
    let config = LsmConfig {
        memtable_bytes: 16 << 10,
        value_log_bytes: 100,
        compression: vec![Compression::None],
        ..LsmConfig::new("data")
    };
    LsmEngine::open(host, config).unwrap()
}

fn check_usage(host: &Host, engine: &LsmEngine) {
    while !host.wait(engine.count()).unwrap() {}
    let scan =
        |keyspace| host.wait(engine.scan(keyspace, &KeyRange::ALL, Direction::Forward)).unwrap();
    let all = [KS, OTHER].map(scan).concat();
    host.settle();
    let bytes = all.iter().map(|(key, value)| (key.len() + value.len() + 32) as u64).sum();
    assert_eq!(engine.usage(), Usage { entries: all.len() as u64, bytes });
}

#[test]
fn a_count_beside_writes_is_exact() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = open(&machine.host());
    let now = host.env.clock.now();
    for n in 0..900_u16 {
        let expire_at = (n % 5 < 2).then_some(now.plus(60_000 << (n % 5)));
        let keyspace = if n < 700 { KS } else { OTHER };
        let value = vec![1; n as usize % 150];
        host.wait(engine.put(keyspace, &n.to_be_bytes(), &value, expire_at, &MEMORY)).unwrap();
    }
    machine.clock().set_wall(now.plus(60_000));
    host.settle();
    assert!(!host.wait(engine.count()).unwrap());
    host.wait(engine.clear_keyspace(OTHER, &MEMORY)).unwrap();
    for n in (0..800_u16).step_by(7) {
        let mut batch = WriteBatch::new();
        let key = n.to_be_bytes();
        batch.put(KS, &key, b"first", None).put(KS, &key, &[2; 120], None);
        host.wait(engine.write(&batch, &MEMORY)).unwrap();
        host.wait(engine.delete(KS, &(n + 1).to_be_bytes(), &MEMORY)).unwrap();
    }
    check_usage(&host, &engine);
    machine.clock().set_wall(now.plus(120_000));
    host.wait(engine.get_many(KS, &[&[0, 6], &[0, 6]])).unwrap();
    check_usage(&host, &engine);
    host.wait(engine.delete_range(KS, &KeyRange::half_open(&[1], &[2]), &MEMORY)).unwrap();
    check_usage(&host, &engine);
}

#[test]
fn a_write_that_waited_while_the_count_began_is_counted() {
    let host = SimMachine::new(2).host();
    let engine = open(&host);
    let keys: Vec<_> = (0..100).map(|n| [n]).collect();
    let mut puts = keys.iter().map(|key| engine.put(KS, key, &[0; 9000], None, &MEMORY));
    let waiting = puts.find(|put| !put.is_ready()).unwrap();
    host.wait(engine.count()).unwrap();
    host.wait(waiting).unwrap();
    check_usage(&host, &engine);
}

#[test]
fn evicted_keys_give_their_space_back() {
    let machine = SimMachine::new(3);
    let host = machine.host();
    let engine = open(&machine.host());
    host.wait(engine.count()).unwrap();
    let mut cursor = SweepCursor::start();
    for n in 0..3000_u32 {
        host.wait(engine.put(KS, &n.to_le_bytes(), &[0; 500], None, &MEMORY)).unwrap();
        while engine.usage().bytes > 100_000 {
            let mut batch = WriteBatch::new();
            let mut visit = |it: Candidate<'_>| _ = batch.delete(it.keyspace, it.key);
            cursor = host.wait(engine.walk(&cursor, 16, &mut visit)).unwrap().unwrap_or_default();
            host.wait(engine.write(&batch, &MEMORY)).unwrap();
            host.settle();
        }
    }
    machine.clock().advance(Duration::from_secs(2));
    host.settle();
    let stored: u64 = host.fs.list("data").unwrap().iter().map(|file| file.bytes).sum();
    assert!(stored < 400_000, "{stored} bytes");
}
