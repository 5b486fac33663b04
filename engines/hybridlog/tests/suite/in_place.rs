//! Updates of several keys that share a record of the journal.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_engine::partitions::shifted_view;
use ferrokit_engine::{
    Durability, EditBatches, Entry, KeyspaceId, KvEngine, KvEngineExt, KvRead, UnixMillis, Update,
};
use ferrokit_hybridlog::HybridLogEngine;
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{KS, OS, config};

/// The keys `a` to `d` hold the number 0.
fn with_counters(host: &Host) -> Arc<HybridLogEngine> {
    let engine = HybridLogEngine::open(host, config()).unwrap();
    for key in [b"a", b"b", b"c", b"d"] {
        let expire_at = (key == b"b").then_some(UnixMillis(1 << 50));
        host.wait(engine.put(KS, key, &[0; 8], expire_at, &OS)).unwrap();
    }
    engine
}

fn increment(old: Entry<'_>, new: &mut Vec<u8>) {
    let sum = u64::from_le_bytes(old.value.try_into().unwrap()) + 1;
    new.extend_from_slice(&sum.to_le_bytes());
}

/// Each byte is a key. Stops at `c`, and returns how many were incremented.
fn increment_all(host: &Host, engine: &HybridLogEngine, keys: &[u8]) -> usize {
    let slices: Vec<_> = keys.chunks(1).collect();
    let mut change = |index: usize, old: Entry<'_>, new: &mut Vec<u8>| {
        increment(old, new);
        keys[index] != b'c'
    };
    let updated = engine.update_in_place(KS, &slices, Durability::Os, &mut change);
    host.wait(engine.committed(updated.ticket)).unwrap();
    updated.count
}

fn counters(host: &Host, engine: &Arc<HybridLogEngine>) -> [u64; 4] {
    let value = |key: &[u8; 1]| host.wait(engine.get(KS, key)).unwrap().unwrap();
    [b"a", b"b", b"c", b"d"].map(|key| u64::from_le_bytes(value(key).try_into().unwrap()))
}

#[test]
fn a_group_ends_at_the_first_key_that_needs_more_and_survives_a_crash() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = with_counters(&host);
    assert_eq!(increment_all(&host, &engine, b"abaacd"), 4);
    assert_eq!(increment_all(&host, &engine, b"dxa"), 1);
    assert_eq!(counters(&host, &engine), [3, 1, 0, 1]);
    let mut grow = |_: usize, _: Entry<'_>, new: &mut Vec<u8>| {
        new.resize(100, 0);
        true
    };
    assert_eq!(engine.update_in_place(KS, &[b"a"], Durability::Os, &mut grow).count, 0);
    let host = machine.crash(CrashMode::ProcessKill).host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    assert_eq!(counters(&host, &engine), [3, 1, 0, 1]);
    let mut expire_at = None;
    let mut visit = |entry: Entry<'_>| expire_at = entry.expire_at;
    host.wait(engine.get_with(KS, b"b", &Default::default(), &mut visit)).unwrap();
    assert_eq!(expire_at, Some(UnixMillis(1 << 50)));
}

#[test]
fn a_view_updates_its_own_keyspace() {
    let host = SimMachine::new(1).host();
    let engine = with_counters(&host);
    let view = shifted_view(Arc::clone(&engine) as _, KeyspaceId(2)..KeyspaceId(4));
    host.wait(view.put(KS, b"a", &7_u64.to_le_bytes(), None, &OS)).unwrap();
    let mut change = |_: usize, old: Entry<'_>, new: &mut Vec<u8>| {
        increment(old, new);
        true
    };
    let batches = view.as_edit_batches().unwrap();
    assert_eq!(batches.update_in_place(KS, &[b"a", b"b"], Durability::Os, &mut change).count, 1);
    assert_eq!(host.wait(view.get(KS, b"a")).unwrap().unwrap(), 8_u64.to_le_bytes());
    assert_eq!(counters(&host, &engine), [0; 4]);
}

#[test]
fn groups_in_opposite_orders_lose_no_update_and_never_wait_for_each_other() {
    const ROUNDS: u64 = 3000;
    let machine = SimMachine::new(1);
    let host = machine.threaded_host();
    let engine = with_counters(&host);
    let work = |keys: &[u8]| {
        for _ in 0..ROUNDS {
            for key in keys[increment_all(&host, &engine, keys)..].chunks(1) {
                let mut change = |old: Option<Entry<'_>>, new: &mut Vec<u8>| {
                    increment(old.unwrap(), new);
                    Update::Put { expire_at: None }
                };
                host.wait(engine.update(KS, key, &OS, &mut change)).unwrap();
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| work(b"abd"));
        scope.spawn(|| work(b"dba"));
    });
    let expected = [2 * ROUNDS, 2 * ROUNDS, 0, 2 * ROUNDS];
    assert_eq!(counters(&host, &engine), expected);
    let host = machine.crash(CrashMode::ProcessKill).host();
    assert_eq!(counters(&host, &HybridLogEngine::open(&host, config()).unwrap()), expected);
}
