//! A store with many times the keys that its index holds, and a model of it.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, KvEngine, KvEngineExt, KvRead, ReadOptions, SweepCursor};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{self, KS, OS, PAGE};

pub(crate) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// An index for about 1,300 keys. The pages in memory hold about as many.
pub(crate) fn small_index() -> HybridLogConfig {
    HybridLogConfig {
        index_bytes_max: 16 << 10,
        checkpoint_bytes: 64 * PAGE,
        garbage_percent: 50,
        ..support::config()
    }
}

/// An index that holds all keys.
pub(crate) fn large_index() -> HybridLogConfig {
    HybridLogConfig { index_bytes_max: 128 << 10, ..small_index() }
}

pub(crate) fn key(n: u64) -> Vec<u8> {
    format!("key:{n:07}").into_bytes()
}

pub(crate) fn value(n: u64, round: u64) -> Vec<u8> {
    format!("{round:03} of {n:040}").into_bytes()
}

pub(crate) struct Modelled {
    pub(crate) machine: SimMachine,
    pub(crate) host: Host,
    pub(crate) config: HybridLogConfig,
    pub(crate) engine: Arc<HybridLogEngine>,
    /// The entries of [`KS`].
    pub(crate) model: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Modelled {
    pub(crate) fn new(seed: u64, config: HybridLogConfig) -> Self {
        let machine = SimMachine::new(seed);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config.clone()).unwrap();
        Self { machine, host, config, engine, model: BTreeMap::new() }
    }

    pub(crate) fn loaded(config: HybridLogConfig, keys: u64) -> Self {
        let mut store = Self::new(1, config);
        store.put_all(0..keys, 0);
        store.host.settle();
        store
    }

    pub(crate) fn crash(&mut self, mode: CrashMode) {
        self.machine = self.machine.crash(mode);
        self.host = self.machine.host();
        self.engine = HybridLogEngine::open(&self.host, self.config.clone()).unwrap();
    }

    pub(crate) fn put(&mut self, n: u64, value: Vec<u8>) {
        self.host.wait(self.engine.put(KS, &key(n), &value, None, &OS)).unwrap();
        self.model.insert(key(n), value);
    }

    pub(crate) fn put_all(&mut self, keys: Range<u64>, round: u64) {
        keys.for_each(|n| self.put(n, value(n, round)));
    }

    pub(crate) fn delete(&mut self, n: u64) {
        self.host.wait(self.engine.delete(KS, &key(n), &OS)).unwrap();
        self.model.remove(&key(n));
    }

    pub(crate) fn check_keys(&self, keys: Range<u64>) {
        for n in keys {
            let found = self.host.wait(self.engine.get(KS, &key(n))).unwrap();
            assert_eq!(found.as_ref(), self.model.get(&key(n)), "key {n}");
        }
    }

    pub(crate) fn stat(&self, name: &str) -> u64 {
        support::stat(&self.engine, name)
    }

    pub(crate) fn count(&self) -> u64 {
        self.host.wait(self.engine.keyspace_len(KS)).unwrap().entries
    }

    /// Asks for the count, leaves the store alone, and asks again. No timer wakes a stepped job, so
    /// a flush does.
    pub(crate) fn count_at_rest(&self) -> u64 {
        for _ in 0..4 {
            self.host.settle();
            self.machine.clock().advance(Duration::from_secs(100));
            self.count();
            self.host.wait(self.engine.as_checkpoint().unwrap().flush()).unwrap();
        }
        self.host.settle();
        self.count()
    }

    /// One call of a sweep.
    pub(crate) fn step(
        &self,
        keyspace: KeyspaceId,
        cursor: &SweepCursor,
        budget: usize,
    ) -> (Entries, Option<SweepCursor>) {
        let mut entries = Entries::new();
        let mut visit = |key: &[u8], it: Entry<'_>| entries.push((key.to_vec(), it.value.to_vec()));
        let swept =
            self.engine.sweep(keyspace, cursor, budget, &ReadOptions::default(), &mut visit);
        let swept = self.host.wait(swept).unwrap();
        assert_eq!(swept.visited, entries.len());
        (entries, swept.next)
    }

    /// A whole sweep of [`KS`]. `between` gets the entries of each call.
    pub(crate) fn sweep(
        &mut self,
        mut cursor: SweepCursor,
        budget: usize,
        mut between: impl FnMut(&mut Self, &Entries),
    ) -> Entries {
        let mut all = Entries::new();
        loop {
            let (entries, next) = self.step(KS, &cursor, budget);
            for (key, value) in &entries {
                assert_eq!(Some(value), self.model.get(key), "{}", key.escape_ascii());
            }
            between(self, &entries);
            all.extend(entries);
            let Some(next) = next else { return all };
            cursor = next;
        }
    }

    /// Both orders of a sweep visit each key once.
    pub(crate) fn check_sweeps(&mut self) {
        for cursor in [SweepCursor::start(), SweepCursor::from_bytes(&[1, 0, 0, 0, 0])] {
            let visited = self.sweep(cursor, 100, |_, _| {});
            self.assert_each_once(visited);
        }
    }

    pub(crate) fn assert_each_once(&self, mut visited: Entries) {
        visited.sort();
        assert_eq!(visited.len(), self.model.len());
        assert!(visited.iter().map(|(key, _)| key).eq(self.model.keys()));
    }

    pub(crate) fn files(&self, prefix: &str) -> Vec<String> {
        let names = self.host.fs.list("data").unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| name.starts_with(prefix)).map(|name| format!("data/{name}")).collect()
    }

    /// Returns the device's reads during `work`.
    pub(crate) fn reads_of(&mut self, work: impl FnOnce(&mut Self)) -> u64 {
        let before = self.machine.read_count();
        work(self);
        self.machine.read_count() - before
    }
}
