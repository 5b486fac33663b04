//! A small keyspace is swept and counted without regard to the others.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::{
    Entry, KeyspaceId, KvEngine, ReadOptions, SweepCursor, WriteBatch, block_on,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common;
use crate::support::{KS, OS, config, stat};

const BALLAST: KeyspaceId = KeyspaceId(1);

struct World {
    machine: SimMachine,
    host: Host,
    engine: Arc<HybridLogEngine>,
}

impl World {
    /// Lists have up to 256 keys. Every record on disk that is looked at counts as a read.
    fn open(machine: SimMachine) -> Self {
        let host = machine.host();
        let config = HybridLogConfig { read_cache_percent: 0, garbage_percent: 90, ..config() };
        let engine = HybridLogEngine::open(&host, config).unwrap();
        Self { machine, host, engine }
    }

    fn killed(self) -> Self {
        Self::open(self.machine.crash(CrashMode::ProcessKill))
    }

    fn put(&self, keyspace: KeyspaceId, keys: Range<u64>) {
        for key in keys.map(u64::to_be_bytes) {
            self.host.wait(self.engine.put(keyspace, &key, &[1; 200], None, &OS)).unwrap();
        }
    }

    fn delete(&self, keys: Range<u64>) {
        for key in keys.map(u64::to_be_bytes) {
            self.host.wait(self.engine.delete(KS, &key, &OS)).unwrap();
        }
    }

    /// Sends all records so far to the disk.
    fn add_ballast(&self, round: u64) {
        self.put(BALLAST, round * 1500..(round + 1) * 1500);
    }

    fn len(&self) -> u64 {
        self.host.wait(self.engine.keyspace_len(KS)).unwrap().entries
    }

    /// Checks the keys of a whole sweep. Returns its calls and its reads.
    #[track_caller]
    fn sweep(&self, expected: Range<u64>) -> (u64, u64) {
        self.host.settle();
        let reads = stat(&self.engine, "cold_reads");
        let mut keys = BTreeSet::new();
        let mut cursor = Some(SweepCursor::start());
        let mut calls = 0;
        while let Some(from) = cursor {
            let mut visit = |key: &[u8], _: Entry<'_>| {
                keys.insert(u64::from_be_bytes(key.try_into().unwrap()));
            };
            let sweep = self.engine.sweep_keys(KS, &from, 20, &ReadOptions::default(), &mut visit);
            cursor = self.host.wait(sweep).unwrap().next;
            calls += 1;
        }
        assert_eq!(keys, expected.collect());
        (calls, stat(&self.engine, "cold_reads") - reads)
    }

    #[track_caller]
    fn assert_cheap_sweep(&self, expected: Range<u64>) {
        let keys = expected.end - expected.start;
        let (calls, reads) = self.sweep(expected);
        assert!(calls <= 1 + keys / 20 && reads <= 3 * keys, "{calls} calls, {reads} reads");
    }
}

#[test]
fn a_sweep_does_not_pay_for_other_keyspaces_before_or_after_a_crash() {
    let world = World::open(SimMachine::new(1));
    world.put(KS, 0..10);
    world.add_ballast(0);
    world.assert_cheap_sweep(0..10);
    assert!(stat(&world.engine, "checkpoints") > 0);
    world.delete(0..3);
    world.put(KS, 10..12);
    world.killed().assert_cheap_sweep(3..12);
}

#[test]
fn a_keyspace_that_has_become_a_minority_pays_for_the_others_once() {
    let world = World::open(SimMachine::new(2));
    world.put(KS, 0..1000);
    assert_eq!(stat(&world.engine, "keys_listed"), 0, "a large keyspace has no list");
    world.delete(100..1000);
    world.add_ballast(0);
    assert!(world.sweep(0..100).1 > 1000);
    world.assert_cheap_sweep(0..100);
}

#[test]
fn blind_writes_over_records_on_disk_keep_a_small_count_exact() {
    let world = World::open(SimMachine::new(3));
    world.put(KS, 0..100);
    world.delete(0..60);
    world.add_ballast(0);
    world.put(KS, 0..20);
    world.delete(20..30);
    let mut batch = WriteBatch::new();
    batch.put(KS, &30_u64.to_be_bytes(), b"new", None);
    batch.put(KS, &31_u64.to_be_bytes(), b"new", None);
    batch.put(KS, &70_u64.to_be_bytes(), b"again", None);
    batch.delete(KS, &40_u64.to_be_bytes());
    world.host.wait(world.engine.write(&batch, &OS)).unwrap();
    assert_eq!(world.len(), 62);
    assert_eq!(world.killed().len(), 62);
}

#[test]
fn a_large_keyspace_counts_keys_that_return_after_their_tombstones_left_memory() {
    let world = World::open(SimMachine::new(5));
    world.put(KS, 0..1000);
    for key in (0..900).map(u64::to_be_bytes) {
        world.host.wait(world.engine.delete(KS, &key, &OS.reporting_existed())).unwrap();
    }
    world.add_ballast(0);
    world.put(KS, 0..900);
    // Only two keys with one tag in one bucket can mislead a write.
    assert!((980..=1000).contains(&world.len()), "{}", world.len());
    world.killed().sweep(0..1000);
}

#[test]
fn an_estimate_is_never_zero_while_keys_exist() {
    let world = World::open(SimMachine::new(4));
    world.put(KS, 0..1000);
    world.add_ballast(0);
    world.delete(0..995);
    world.add_ballast(1);
    // Each of these takes its tombstone on disk for a value.
    world.delete(0..995);
    assert_eq!(world.len(), 5);
    world.delete(995..1000);
    assert_eq!(world.len(), 0);
}

/// The keyspace grows and shrinks, so its list is dropped and learned while threads write.
#[test]
fn a_list_stays_true_under_racing_writers() {
    let (_machine, engine) = common::open(common::tiny(128));
    let write = |thread: u64| {
        for round in 0..40_u64 {
            for key in (0..400).map(u64::to_be_bytes) {
                block_on(engine.put(KS, &key, b"v", None, &common::WRITE)).unwrap();
            }
            for key in (round % 7 + thread..400).map(u64::to_be_bytes) {
                block_on(engine.delete(KS, &key, &common::WRITE)).unwrap();
            }
            common::sweep(&engine, KS, 5);
        }
    };
    std::thread::scope(|scope| {
        (0..3).for_each(|thread| drop(scope.spawn(move || write(thread))));
    });
    let keys = (0..400).map(|key: u64| key.to_be_bytes().to_vec());
    let present: BTreeSet<_> = keys.filter(|key| common::get(&engine, KS, key).is_some()).collect();
    for _ in 0..2 {
        assert_eq!(common::sweep(&engine, KS, 5).into_keys().collect::<BTreeSet<_>>(), present);
    }
    assert_eq!(stat(&engine, "keys_listed"), present.len() as u64);
}
