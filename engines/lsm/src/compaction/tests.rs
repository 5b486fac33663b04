//! Compactions of a tree on a simulated machine.

mod ranges;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_conformance::effort;
use ferrokit_engine::{
    Checkpoint, Durability, Error, ErrorKind, Expiries, ExpiryListener, KeyspaceId, KvEngine,
    KvEngineExt, Snapshots, UnixMillis, WriteOptions,
};
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_storage::{Compression, Host};

use super::garbage::DELETES_SHARE;
use super::plan::Compaction;
use super::schedule::IDLE_AFTER;
use super::split::split;
use crate::LsmEngine;
use crate::config::{CompactionStyle, LEVELS, LsmConfig};
use crate::records::key::StoredRange;
use crate::tables::sst::Table;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const LAST: usize = LEVELS - 1;
const VALUE_BYTES: usize = 100;

/// A memtable holds about 350 entries.
fn config() -> LsmConfig {
    LsmConfig { memtable_bytes: 64 << 10, file_bytes: 32 << 10, ..LsmConfig::new("data") }
}

struct Lab {
    machine: SimMachine,
    host: Host,
    engine: Arc<LsmEngine>,
    /// The entries that must exist.
    model: BTreeMap<u64, u64>,
    draws: u64,
}

fn mix(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 29)
}

/// Bytes that do not compress.
fn value(seed: u64) -> Vec<u8> {
    let words = (0..VALUE_BYTES as u64 / 8 + 1).flat_map(|at| mix(seed * 1000 + at).to_le_bytes());
    words.take(VALUE_BYTES).collect()
}

impl Lab {
    fn new(config: LsmConfig) -> Self {
        let machine = SimMachine::new(11);
        let host = machine.host();
        let engine = LsmEngine::open(&host, config).unwrap();
        Self { machine, host, engine, model: BTreeMap::new(), draws: 0 }
    }

    fn reopen(&mut self, config: LsmConfig) {
        self.host.wait(self.engine.close()).unwrap();
        self.engine = LsmEngine::open(&self.host, config).unwrap();
    }

    fn put(&mut self, key: u64, expire_at: Option<UnixMillis>) {
        self.draws += 1;
        let stored = key.to_be_bytes();
        let value = value(self.draws);
        self.host.wait(self.engine.put(KS, &stored, &value, expire_at, &MEMORY)).unwrap();
        if expire_at.is_none() {
            self.model.insert(key, self.draws);
        }
    }

    fn delete(&mut self, key: u64) {
        self.host.wait(self.engine.delete(KS, &key.to_be_bytes(), &MEMORY)).unwrap();
        self.model.remove(&key);
    }

    /// Writes these keys in random order.
    fn put_shuffled(&mut self, keys: std::ops::Range<u64>) {
        let mut keys: Vec<u64> = keys.collect();
        keys.sort_by_key(|key| mix(key ^ self.draws));
        keys.into_iter().for_each(|key| self.put(key, None));
    }

    fn flush(&self) {
        let tree = self.engine.tree();
        tree.seal(&tree.lock_writer(), tree.clock.now());
        self.host.settle();
    }

    /// Lets time pass without a write.
    fn pass(&self, time: Duration) {
        // Woken twice: the jobs first note the last write, and then that there was none since.
        self.wake();
        self.machine.clock().advance(time);
        self.wake();
    }

    fn wake(&self) {
        self.engine.tree().jobs.compact.wake();
        self.host.settle();
    }

    fn stat(&self, name: &str) -> u64 {
        self.engine.stats().get(name).unwrap()
    }

    fn level(&self, level: usize) -> Vec<Arc<Table>> {
        self.engine.tree().view.load().table_set.level(level).to_vec()
    }

    fn deletes(&self) -> u64 {
        let view = self.engine.tree().view.load();
        view.table_set.tables().map(|(_, table)| table.properties().deletes).sum()
    }

    /// Bytes in tables per byte of live data.
    fn space(&self) -> f64 {
        let tables: u64 = (0..LEVELS).map(|level| self.stat(LEVEL_BYTES[level])).sum();
        tables as f64 / (self.model.len() * (8 + VALUE_BYTES)) as f64
    }

    /// Bytes written into tables per byte put.
    fn write_amplification(&self) -> f64 {
        let written = self.stat("flushed_bytes") + self.stat("compacted_bytes");
        written as f64 / (self.draws * (8 + VALUE_BYTES as u64)) as f64
    }

    /// Checks that exactly the expected entries exist, that the tables of a level do not overlap,
    /// and that no file is left over.
    fn check(&self) {
        for (key, seed) in &self.model {
            let found = self.host.wait(self.engine.get(KS, &key.to_be_bytes())).unwrap();
            assert_eq!(found, Some(value(*seed)), "{key}");
        }
        let view = self.engine.tree().view.load_full();
        for tables in view.table_set.levels().iter().skip(1) {
            let ranges = tables.iter().map(|table| table.properties());
            let overlaps = ranges.clone().zip(ranges.skip(1)).any(|(a, b)| a.largest >= b.smallest);
            assert!(!overlaps);
        }
        let files = self.host.fs.list("data").unwrap();
        let files = files.iter().filter(|entry| entry.name.ends_with(".sst")).count();
        assert_eq!(files, view.table_set.tables().count());
    }
}

const LEVEL_BYTES: [&str; LEVELS] = [
    "level0_bytes",
    "level1_bytes",
    "level2_bytes",
    "level3_bytes",
    "level4_bytes",
    "level5_bytes",
    "level6_bytes",
];

#[test]
fn tables_in_key_order_are_moved_to_the_last_level() {
    let mut lab = Lab::new(config());
    for key in 0..4000 {
        lab.put(key, None);
    }
    lab.host.settle();
    assert_eq!(lab.stat("compacted_bytes"), 0);
    assert!(lab.stat("level6_moved_files") >= 8);
    assert_eq!(lab.stat("level6_moved_files"), lab.stat("level6_files"));
    lab.flush();
    lab.check();
    lab.reopen(config());
    lab.check();
    // This table overlaps others and cannot be moved; later ones can.
    lab.put(17, None);
    lab.flush();
    for key in 4000..6000 {
        lab.put(key, None);
    }
    lab.host.settle();
    assert_eq!(lab.stat("compacted_bytes"), 0);
    assert!(lab.stat("level6_moved_files") >= 3);
    assert_eq!(lab.level(0).last().unwrap().properties().versions, 1);
    lab.check();
}

#[test]
fn tables_are_rewritten_instead_of_moved_if_that_saves_space() {
    let compression = vec![Compression::None, Compression::Lz4];
    let mut lab = Lab::new(LsmConfig { compression, ..config() });
    for key in 0..4000 {
        lab.put(key, None);
    }
    lab.host.settle();
    assert_eq!(lab.stat("level6_moved_files"), 0);
    let compression_of =
        |table: &Arc<Table>| table.properties().hints.as_ref().unwrap().compression;
    assert!(lab.level(LAST).iter().all(|table| compression_of(table) == Compression::Lz4));
    lab.put(0, None);
    lab.flush();
    assert!(lab.level(0).iter().all(|table| compression_of(table) == Compression::None));
    lab.check();
    // Tombstones that hide nothing are dropped, not moved.
    let mut lab = Lab::new(config());
    for key in 0..4000 {
        lab.delete(key);
    }
    lab.flush();
    lab.wake();
    assert_eq!((lab.stat("level6_moved_files"), lab.deletes()), (0, 0));
}

#[test]
fn a_compaction_is_split_into_ranges_of_similar_size() {
    let mut lab = Lab::new(LsmConfig { level0_compact_files: 8, ..config() });
    lab.put_shuffled(0..2000);
    let inputs: Vec<_> = lab.level(0).into_iter().map(|table| (0, table)).collect();
    let merge = Compaction::merge(inputs, LAST);
    let ranges = split(&merge, 3);
    assert_eq!(ranges.len(), 3);
    let holds = |range: &StoredRange, key: u64| {
        let stored = [&[0; 4][..], &key.to_be_bytes()].concat();
        !range.is_before(&stored) && !range.is_after(&stored)
    };
    let sizes = ranges.iter().map(|range| (0..2000).filter(|key| holds(range, *key)).count());
    let sizes: Vec<usize> = sizes.collect();
    assert_eq!(sizes.iter().sum::<usize>(), 2000, "each key is in one part");
    assert!(sizes.iter().all(|size| (500..900).contains(size)), "{sizes:?}");
    assert_eq!(split(&merge, 1).len(), 1);
}

#[test]
fn the_parts_of_a_compaction_are_installed_together() {
    // So that only tables get ids.
    let value_log_bytes = 0;
    let config = LsmConfig {
        memtable_bytes: 1 << 20,
        compaction_jobs: 3,
        value_log_bytes,
        level0_slow_files: 5,
        ..config()
    };
    let mut lab = Lab::new(config);
    let tree = Arc::clone(lab.engine.tree());
    // The first table is moved to the last level.
    for _ in 0..4 {
        lab.put_shuffled(0..500);
        lab.flush();
    }
    assert_eq!((lab.stat("level0_files"), lab.stat("level6_moved_files")), (3, 1));
    // This flush starts a compaction. From here on the jobs run step by step.
    lab.put_shuffled(0..500);
    tree.seal(&tree.lock_writer(), tree.clock.now());
    let files = |lab: &Lab| {
        let files = lab.host.fs.list("data").unwrap();
        files.iter().filter(|entry| entry.name.ends_with(".sst")).count()
    };
    let mut steps_with_parts = 0;
    while lab.stat("compactions") == 1 {
        assert!(lab.host.background.step());
        steps_with_parts += usize::from(lab.stat("compactions") == 1 && files(&lab) > 5);
    }
    assert!(steps_with_parts > 0, "a finished part was visible before the others");
    lab.host.settle();
    lab.check();
    // A part fails: the outputs of the others are removed, and the compaction is repeated after the
    // next flush.
    let next = tree.next_table_id.load(std::sync::atomic::Ordering::Acquire);
    let failing = format!("{:06}.sst", next + 6);
    lab.machine.set_faults(FaultPlan::new().on(OpKind::Write, &failing, FaultKind::Error, 1));
    for _ in 0..4 {
        lab.put_shuffled(0..500);
        lab.flush();
    }
    assert!(tree.compaction_failure.get().is_some());
    assert_eq!((lab.stat("compactions"), lab.stat("level0_files")), (2, 4));
    lab.check();
    lab.put(0, None);
    lab.flush();
    assert!(tree.compaction_failure.get().is_none());
    assert_eq!((lab.stat("compactions"), lab.stat("level0_files")), (3, 0));
    lab.check();
}

#[test]
fn every_level_has_its_compression() {
    let compression = vec![Compression::None, Compression::Lz4, Compression::Zstd(1)];
    let config = LsmConfig { compression, level_base_bytes: 64 << 10, ..config() };
    let mut lab = Lab::new(config.clone());
    lab.put_shuffled(0..20_000);
    lab.host.settle();
    let view = lab.engine.tree().view.load_full();
    assert!(view.table_set.levels().iter().filter(|level| !level.is_empty()).count() > 2);
    for (level, table) in view.table_set.tables() {
        let compression = table.properties().hints.as_ref().unwrap().compression;
        assert_eq!(compression, config.compression_of(level));
    }
    lab.check();
}

#[test]
fn tiered_compaction_writes_less_than_leveled() {
    let tiered = LsmConfig {
        compaction: CompactionStyle::Tiered,
        runs_max: 6,
        runs_space_percent: 200,
        ..config()
    };
    let mut runs = Lab::new(tiered.clone());
    // As beside readers, level 0 is merged at four tables.
    let mut levels = Lab::new(LsmConfig { level0_slow_files: 5, ..config() });
    for lab in [&mut runs, &mut levels] {
        for _ in 0..3 {
            lab.put_shuffled(0..15_000);
        }
        lab.flush();
    }
    let count = |lab: &Lab| {
        lab.level(0).len() + (1..LEVELS).filter(|level| !lab.level(*level).is_empty()).count()
    };
    assert!(count(&runs) < 6, "{}", count(&runs));
    assert!(runs.space() < 3.3, "{}", runs.space());
    let less = runs.write_amplification();
    let more = levels.write_amplification();
    assert!(less < more * 0.85, "{less} against {more}");
    runs.check();
    // Each policy can work with the tables that the other one left.
    runs.reopen(config());
    levels.reopen(tiered);
    for lab in [&mut runs, &mut levels] {
        lab.put_shuffled(0..15_000);
        lab.host.settle();
        lab.check();
    }
}

#[test]
fn compactions_respect_the_rate_limit_unless_writers_wait() {
    let rate = 1 << 20;
    let time_of = |level0_slow_files| {
        let config = LsmConfig {
            background_bytes_per_s: rate,
            level0_slow_files,
            // So that level 0 is merged into the last level.
            level_base_bytes: 1 << 30,
            ..config()
        };
        let mut lab = Lab::new(config);
        lab.put_shuffled(0..20_000);
        lab.host.settle();
        lab.check();
        let written = lab.stat("flushed_bytes") + lab.stat("compacted_bytes");
        let time = lab.host.env.clock.monotonic();
        (time.as_secs_f64(), written as f64 / rate as f64)
    };
    let (time, wanted) = time_of(8);
    assert!(wanted > 5.0 && time > wanted - 0.2 && time < wanted + 1.0, "{time}, not {wanted}");
    // Level 0 is never below this limit during a compaction.
    let (time, wanted) = time_of(4);
    assert!(time < wanted / 2.0, "{time}, not well below {wanted}");
}

#[test]
fn expired_entries_are_dropped_without_a_write() {
    let mut lab = Lab::new(config());
    let soon = UnixMillis(lab.host.env.clock.now().0 + 10_000);
    // In one key range all entries expire, in another one half of them.
    for key in 0..6000 {
        lab.put(key, (key < 3000 || key % 2 == 0).then_some(soon));
    }
    lab.flush();
    let before = lab.stat("data_bytes");
    lab.pass(Duration::from_secs(5));
    assert_eq!(lab.stat("data_bytes"), before);
    let compacted = lab.stat("compacted_bytes");
    lab.pass(Duration::from_secs(10));
    assert!(lab.stat("data_bytes") < before / 3, "{} of {before}", lab.stat("data_bytes"));
    let compacted = lab.stat("compacted_bytes") - compacted;
    assert!(compacted < before / 3, "whole tables go without being read: {compacted}");
    lab.check();
}

struct Listener;

impl ExpiryListener for Listener {
    fn expired(&self, _: KeyspaceId, _: &[u8]) {}

    fn needs_every_expiry(&self) -> bool {
        false
    }
}

#[test]
fn with_a_listener_a_few_long_values_free_their_space_when_they_expire() {
    for compaction in [CompactionStyle::Leveled, CompactionStyle::Tiered] {
        let mut lab = Lab::new(LsmConfig { compaction, ..config() });
        let listener = Arc::new(Listener);
        lab.engine.listen(KS..KeyspaceId(1), Arc::downgrade(&listener) as _);
        let soon = Some(lab.host.env.clock.now().plus(10_000));
        let options = WriteOptions::with_durability(Durability::Memory);
        for key in 0..8000 {
            lab.put(mix(key), None);
            if key % 80 == 0 {
                let key = [&mix(key).to_be_bytes()[..], b"long"].concat();
                let value = Vec::from_iter((0..2000).flat_map(|n| mix(n).to_le_bytes()));
                lab.host.wait(lab.engine.put(KS, &key, &value, soon, &options)).unwrap();
            }
        }
        lab.host.wait(lab.engine.as_compaction().unwrap().compact_all()).unwrap();
        let before = lab.stat("data_bytes");
        lab.pass(Duration::from_secs(15));
        while lab.host.wait(lab.engine.remove_due(100)).unwrap() {}
        (8000..8300).for_each(|key| lab.put(mix(key), None));
        lab.flush();
        (0..4).for_each(|_| lab.pass(Duration::from_secs(1)));
        let after = lab.stat("data_bytes");
        assert!(after + 1_000_000 < before, "{after} of {before}, {compaction:?}");
        lab.check();
    }
}

#[test]
fn with_a_listener_expired_entries_go_with_their_tombstones() {
    for compaction in [CompactionStyle::Leveled, CompactionStyle::Tiered] {
        let mut lab = Lab::new(LsmConfig { compaction, ..config() });
        let listener = Arc::new(Listener);
        lab.engine.listen(KS..KeyspaceId(1), Arc::downgrade(&listener) as _);
        let soon = lab.host.env.clock.now().plus(10_000);
        (0..6000).for_each(|key| lab.put(mix(key), (key % 6 > 0).then_some(soon)));
        lab.flush();
        let before = lab.stat("data_bytes");
        lab.pass(Duration::from_secs(15));
        while lab.host.wait(lab.engine.remove_due(100)).unwrap() {}
        for _ in 0..4 {
            lab.pass(Duration::from_secs(1));
            let len = lab.host.wait(lab.engine.keyspace_len(KS)).unwrap().entries;
            assert!((950..=1000).contains(&len), "{len} keys, {compaction:?}");
        }
        let after = lab.stat("data_bytes");
        assert!(after < before / 3, "{after} of {before}, {compaction:?}");
        lab.check();
    }
}

#[test]
fn old_tombstones_reach_the_last_level() {
    let config = LsmConfig { delete_age: Duration::from_secs(3600), ..config() };
    let mut lab = Lab::new(LsmConfig { level_base_bytes: 64 << 10, ..config });
    lab.put_shuffled(0..20_000);
    lab.delete(7);
    lab.flush();
    let snapshot = lab.host.wait(lab.engine.snapshot()).unwrap();
    let view = lab.engine.tree().view.load_full();
    assert!(view.table_set.levels().iter().filter(|level| !level.is_empty()).count() > 2);
    drop(view);
    assert_eq!(lab.deletes(), 1);
    lab.pass(Duration::from_secs(3500));
    assert_eq!(lab.deletes(), 1);
    lab.pass(Duration::from_secs(200));
    assert_eq!(lab.deletes(), 0, "the snapshot is newer than the tombstone");
    drop(snapshot);
    // A snapshot older than the tombstone keeps it on the last level until it is closed.
    let snapshot = lab.host.wait(lab.engine.snapshot()).unwrap();
    lab.delete(8);
    lab.flush();
    lab.pass(Duration::from_secs(3700));
    let deletes = |table: &Arc<Table>| table.properties().deletes;
    assert_eq!(lab.level(LAST).iter().map(deletes).sum::<u64>(), 1);
    drop(snapshot);
    lab.wake();
    assert_eq!(lab.deletes(), 0);
    lab.check();
}

#[test]
fn many_tombstones_are_pushed_down() {
    let mut lab = Lab::new(LsmConfig { level_base_bytes: 64 << 10, ..config() });
    lab.put_shuffled(0..20_000);
    // Level 0 is compacted once, into a level above the last one.
    (5000..9000).for_each(|key| lab.delete(key));
    lab.flush();
    while lab.stat("level0_files") > 0 {
        lab.put(10_000, None);
        lab.flush();
    }
    // A table at the edge of the deleted range is not compacted: most of its versions are puts.
    let tables = (0..LEVELS).flat_map(|level| lab.level(level));
    let facts = tables.map(|table| (table.properties().deletes, table.properties().versions));
    let left: Vec<_> = facts.filter(|(deletes, _)| *deletes > 0).collect();
    assert!(left.len() <= 2, "{left:?}");
    for (deletes, versions) in left {
        assert!((deletes as f64) < versions as f64 * DELETES_SHARE, "{deletes} of {versions}");
    }
    lab.check();
}

#[test]
fn overwritten_entries_take_little_space() {
    let mut lab = Lab::new(config());
    for entries in effort(vec![4000], vec![4000, 12_000, 40_000]) {
        for _ in 0..4 {
            lab.put_shuffled(0..entries);
        }
        lab.flush();
        let busy = lab.space();
        lab.pass(IDLE_AFTER);
        let settled = lab.space();
        println!("{entries} entries: {busy:.2}, then {settled:.2}");
        assert!(settled < 1.2, "{settled} times the bytes that are there");
    }
    lab.check();
}

#[test]
fn a_random_fill_has_low_write_amplification() {
    for entries in effort(vec![6000], vec![6000, 12_000, 24_000, 48_000]) {
        let mut lab = Lab::new(config());
        lab.put_shuffled(0..entries);
        lab.flush();
        lab.pass(IDLE_AFTER);
        let written = lab.write_amplification();
        let files = lab.stat("level0_files");
        println!("{entries} entries: {written:.2} times, {files} tables on level 0");
        assert!(written < 7.0, "{written} times");
    }
}

#[test]
fn idle_compaction_leaves_one_sorted_run() {
    let mut lab = Lab::new(config());
    lab.put_shuffled(0..3000);
    lab.host.settle();
    // One of the first tables may have been moved.
    let mut rounds = 0;
    while lab.stat("level0_files") == 0 || lab.stat("memtable_bytes") < 8 << 10 {
        lab.put_shuffled(0..100);
        lab.host.settle();
        rounds += 1;
        assert!(rounds < 100);
    }
    let merges = lab.stat("compactions");
    lab.pass(IDLE_AFTER);
    assert_eq!((lab.stat("level0_files"), lab.stat("memtable_bytes")), (0, 0));
    assert_eq!(lab.stat("compactions"), merges + 1, "the memtable is merged together with level 0");
    lab.check();
    // Too little to rewrite the rest, or even to flush.
    let compacted = lab.stat("compacted_bytes");
    lab.put_shuffled(0..5);
    lab.pass(IDLE_AFTER);
    assert!(lab.stat("memtable_bytes") > 0);
    lab.flush();
    lab.pass(IDLE_AFTER);
    assert_eq!((lab.stat("level0_files"), lab.stat("compacted_bytes")), (1, compacted));
}

#[test]
fn a_flush_without_space_is_retried_after_a_compaction() {
    let mut lab = Lab::new(config());
    let merges_are_due = |lab: &Lab| lab.stat("level0_files") > 0 && lab.stat("level6_files") > 0;
    while !merges_are_due(&lab) || lab.stat("memtable_bytes") < 8 << 10 {
        lab.put_shuffled(0..100);
        lab.host.settle();
        assert!(lab.draws < 100_000);
    }
    let merges = lab.stat("compactions");
    let flushes = lab.stat("flushes");
    lab.machine.set_faults(FaultPlan::new().on(OpKind::Write, ".sst", FaultKind::NoSpace, 1));
    lab.pass(IDLE_AFTER);
    // The flush had failed, and a compaction ran before it succeeded.
    assert!(lab.stat("compactions") > merges);
    assert_eq!((lab.stat("flushes"), lab.stat("memtable_bytes")), (flushes + 1, 0));
    assert!(lab.engine.tree().flush_failure.get().is_none());
    lab.check();
}

#[test]
fn the_cache_stays_warm_after_flushes_and_compactions() {
    let mut lab = Lab::new(config());
    lab.put_shuffled(0..3000);
    lab.host.settle();
    lab.check();
    let misses = lab.stat("cache_misses");
    let compactions = lab.stat("compactions");
    for _ in 0..3 {
        lab.put_shuffled(0..3000);
        lab.host.settle();
        lab.check();
    }
    assert!(lab.stat("compactions") > compactions + 3);
    assert_eq!(lab.stat("cache_misses"), misses, "blocks had to be fetched again");
}

#[test]
fn keys_with_short_common_prefixes_do_not_exceed_the_block_size() {
    let lab = Lab::new(config());
    for (first, count) in [("a", 40), ("b", 10)] {
        for n in 0..count {
            let key = format!("{}{n:03}", first.repeat(1000)).into_bytes();
            lab.host.wait(lab.engine.put(KS, &key, b"value", None, &MEMORY)).unwrap();
        }
    }
    lab.flush();
    let view = lab.engine.tree().view.load_full();
    let (_, table) = view.table_set.tables().next().unwrap();
    let facts = table.properties();
    assert_eq!(facts.versions, 50);
    assert!(facts.block_bytes_max < 5000, "{} bytes", facts.block_bytes_max);
}

#[test]
fn a_checkpoint_ignores_earlier_failures() {
    let mut lab = Lab::new(config());
    let tree = Arc::clone(lab.engine.tree());
    lab.put(1, None);
    let full = Error::new(ErrorKind::OutOfSpace, "lsm.compact", "a compaction found no space");
    tree.compaction_failure.set(&tree, Some(full));
    lab.host.wait(lab.engine.checkpoint("first")).unwrap();
    // Without another write nothing repeats the failed flush.
    lab.put(2, None);
    // A flush tries once, and again for each of the four parts of the reserve.
    lab.machine.set_faults(FaultPlan::new().on(OpKind::Write, ".sst", FaultKind::NoSpace, 10));
    lab.flush();
    assert!(tree.flush_failure.get().is_some());
    let error = lab.host.wait(lab.engine.checkpoint("second")).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutOfSpace, "it has failed again");
    lab.host.wait(lab.engine.checkpoint("second")).unwrap();
    lab.check();
}

#[test]
fn level_0_waits_longer_while_nothing_is_read() {
    let longest_level0 = |is_read: bool| {
        let mut lab = Lab::new(config());
        let mut longest = 0;
        for round in 0..10 {
            // Each table spans all keys, so that none can be moved down.
            (0..100).for_each(|n| lab.put(n * 10 + round, None));
            if is_read {
                lab.host.wait(lab.engine.get(KS, &0_u64.to_be_bytes())).unwrap();
            }
            lab.flush();
            longest = longest.max(lab.level(0).len());
        }
        lab.pass(IDLE_AFTER);
        assert_eq!(lab.level(0).len(), 0, "a pause merges it in any case");
        longest
    };
    assert_eq!(longest_level0(true), config().level0_compact_files - 1);
    assert_eq!(longest_level0(false), config().level0_slow_files - 2);
}
