//! [`Run`]: the loads on one engine, in a process of their own.

use std::time::Duration;

use ferrokit_engine::{
    Clock, Durability, Entry, KeyspaceId, KvEngine, ReadOptions, Result, WriteBatch, WriteOptions,
};
use ferrokit_storage::{Host, IoBackend};
use serde::{Deserialize, Serialize};

use crate::contest::{Better, joined};
use crate::dataset::{KEY_BYTES, mix};
use crate::driver::wrong;
use crate::record::json_error;
use crate::subject::{self, Adapter, SubjectSettings};

const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;
const BATCH_KEYS: usize = 32;
/// A value begins with so many bytes of its key.
const MARK_BYTES: usize = 8;
/// A durable store inserts for this long. It ends with fewer keys than dash, which favours it.
const STORE_TIME: Duration = Duration::from_secs(2);

pub(super) type Figures = Vec<(String, Better, f64)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Task {
    /// Inserts keys one by one, and searches them if the engine is a hash table.
    Single,
    Batched,
    Synced,
    /// Inserts the keys for `Open`.
    Fill,
    Open,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(super) task: Task,
    pub(super) engine: String,
    pub(super) directory: String,
    pub(super) keys: u64,
    pub(super) value_bytes: usize,
    pub(super) seed: u64,
}

impl Run {
    pub(super) fn engine_name(&self) -> &str {
        self.engine.split(':').next().unwrap_or_default()
    }

    /// Prints the figures as a line of JSON, and waits to be killed.
    pub(crate) fn execute(&self, adapters: &[Adapter]) -> Result<()> {
        let host = Host::system(IoBackend::Auto)?;
        let clock = &*host.env.clock;
        let durability =
            if self.task == Task::Synced { Durability::Synced } else { Durability::Os };
        let directory = self.directory.clone();
        let settings = SubjectSettings { directory, memory_bytes: 2 << 30, durability };
        let begin = clock.monotonic();
        let engine = subject::open(&host, adapters, &self.engine, &settings)?.engine;
        let loads = Loads {
            run: self,
            clock,
            engine: &*engine,
            durability: durability.min(engine.capabilities().strongest_durability),
            keys: self.keys.next_multiple_of(BATCH_KEYS as u64),
        };
        let figures =
            if self.task == Task::Open { loads.opening(begin)? } else { loads.speed()? };
        println!("{}", serde_json::to_string(&figures).map_err(json_error)?);
        loop {
            std::thread::park();
        }
    }

    fn key(&self, number: u64) -> [u8; KEY_BYTES] {
        (u128::from(mix(number ^ self.seed)) << 64 | u128::from(number)).to_be_bytes()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Insert,
    BatchedInsert,
    Search,
    BatchedSearch,
    NegativeSearch,
    /// Reads the keys in the order of their inserts.
    ReadBack,
}

struct Loads<'a> {
    run: &'a Run,
    clock: &'a dyn Clock,
    engine: &'a dyn KvEngine,
    durability: Durability,
    /// A multiple of `BATCH_KEYS`.
    keys: u64,
}

impl Loads<'_> {
    fn opening(&self, begin: Duration) -> Result<Figures> {
        self.search(Load::Search, &[&self.run.key(0)], &self.value())?;
        let millis = self.clock.monotonic().saturating_sub(begin).as_secs_f64() * 1e3;
        self.timed(Load::ReadBack, self.keys, Duration::MAX)?;
        Ok(vec![("opening after kill -9, ms".to_owned(), Better::Lower, millis)])
    }

    fn speed(&self) -> Result<Figures> {
        let task = self.run.task;
        let is_table = self.run.engine_name() == "dash" || self.durability == Durability::Memory;
        let time_max = if is_table && task != Task::Synced { Duration::MAX } else { STORE_TIME };
        let (name, load) = match task {
            Task::Single | Task::Synced => ("insert", Load::Insert),
            _ => ("insert in batches", Load::BatchedInsert),
        };
        let (rate, inserted) = self.timed(load, self.keys, time_max)?;
        let mut figures = vec![(format!("{name}, keys/s"), Better::Higher, rate)];
        if is_table && task == Task::Single {
            for (name, load) in [
                ("positive search", Load::Search),
                ("negative search", Load::NegativeSearch),
                ("positive search in batches", Load::BatchedSearch),
            ] {
                let (rate, _) = self.timed(load, self.keys, Duration::MAX)?;
                figures.push((format!("{name}, keys/s"), Better::Higher, rate));
            }
            self.add_stats(&mut figures);
        }
        if task != Task::Fill {
            self.timed(Load::ReadBack, inserted, Duration::MAX)?;
        }
        Ok(figures)
    }

    fn add_stats(&self, figures: &mut Figures) {
        let payload_bytes = self.keys * (KEY_BYTES + self.run.value_bytes) as u64;
        for (name, stat, unit) in [
            ("fences of an insert", "fences_per_write_permille", 1000),
            ("flushed lines of an insert", "flushed_lines_per_write_permille", 1000),
            ("load factor at a split", "split_load_factor_permille", 1000),
            ("pool over keys and values", "region_taken_bytes", payload_bytes),
        ] {
            if let Some(value) = self.engine.stats().get(stat) {
                figures.push((name.to_owned(), Better::Unranked, value as f64 / unit as f64));
            }
        }
    }

    /// Returns the keys per second, and the step below which all are done.
    fn timed(&self, load: Load, steps: u64, time_max: Duration) -> Result<(f64, u64)> {
        let threads: u64 = if self.run.task == Task::Synced { 32 } else { 2 };
        let begin = self.clock.monotonic();
        let elapsed = || self.clock.monotonic().saturating_sub(begin);
        let work = &|thread: u64| -> Result<(u64, u64)> {
            let mut value = self.value();
            let mut batch = WriteBatch::new();
            let mut done = 0;
            let mut step = thread * BATCH_KEYS as u64;
            while step < steps && (done == 0 || elapsed() < time_max) {
                let keys: [_; BATCH_KEYS] =
                    std::array::from_fn(|it| self.key(load, step + it as u64));
                let keys = keys.each_ref().map(|key| &key[..]);
                match load {
                    Load::Insert | Load::BatchedInsert => {
                        self.insert(load, &keys, &mut value, &mut batch)?
                    }
                    _ => self.search(load, &keys, &value)?,
                }
                done += BATCH_KEYS as u64;
                step += threads * BATCH_KEYS as u64;
            }
            Ok((done, step))
        };
        std::thread::scope(|scope| {
            let running: Vec<_> = (0..threads).map(|it| scope.spawn(move || work(it))).collect();
            let mut total = 0;
            let mut complete = steps;
            for thread in running {
                let (done, step) = joined(thread)?;
                total += done;
                complete = complete.min(step);
            }
            Ok((total as f64 / elapsed().as_secs_f64(), complete))
        })
    }

    fn key(&self, load: Load, step: u64) -> [u8; KEY_BYTES] {
        let uniform = || ((u128::from(mix(step)) * u128::from(self.keys)) >> 64) as u64;
        self.run.key(match load {
            Load::Insert | Load::BatchedInsert | Load::ReadBack => step,
            Load::Search | Load::BatchedSearch => uniform(),
            Load::NegativeSearch => self.keys + uniform(),
        })
    }

    fn value(&self) -> Vec<u8> {
        vec![7; self.run.value_bytes.max(MARK_BYTES)]
    }

    /// A map has no batches, and takes the keys one by one in either load.
    fn insert(
        &self,
        load: Load,
        keys: &[&[u8]],
        value: &mut [u8],
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let options = WriteOptions::with_durability(self.durability);
        let is_batched =
            load == Load::BatchedInsert && self.engine.capabilities().max_batch_ops > 0;
        batch.clear();
        for key in keys {
            value[..MARK_BYTES].copy_from_slice(&key[..MARK_BYTES]);
            if is_batched {
                batch.put(KEYSPACE, key, value, None);
            } else {
                self.engine.put(KEYSPACE, key, value, None, &options).wait()?;
            }
        }
        if is_batched {
            self.engine.write(batch, &options).wait()?;
        }
        Ok(())
    }

    fn search(&self, load: Load, keys: &[&[u8]], value: &[u8]) -> Result<()> {
        let options = ReadOptions::default();
        let mut found = 0;
        let mut are_right = true;
        let mut check = |index: usize, entry: Entry<'_>| {
            found += 1;
            are_right &=
                entry.value.strip_prefix(&keys[index][..MARK_BYTES]) == Some(&value[MARK_BYTES..]);
        };
        if load == Load::BatchedSearch {
            self.engine.get_many_with(KEYSPACE, keys, &options, &mut check).wait()?;
        } else {
            for (index, key) in keys.iter().enumerate() {
                self.engine.get_with(KEYSPACE, key, &options, &mut |it| check(index, it)).wait()?;
            }
        }
        let expected = if load == Load::NegativeSearch { 0 } else { keys.len() };
        if found != expected || !are_right {
            return Err(wrong(keys[0], "a search in the group of this key"));
        }
        Ok(())
    }
}
