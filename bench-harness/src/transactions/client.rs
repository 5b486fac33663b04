//! [`Client`]: the operations of one thread. Each checks the values that it reads.

use ferrokit_engine::{Entry, ErrorKind, KeyspaceId, KvRead, Result, Update};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::peer::{Attempt, Own, Transactional};
use super::rig::Rig;
use super::store::read;
use crate::dataset::{Dataset, Stamp, ValueHeader, mix};
use crate::driver::wrong;

/// What a thread has done in a run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) done: u64,
    /// Attempts that conflicted or got `Busy`.
    pub(super) refused: u64,
    /// Committed increments of the values' counters.
    pub(super) increments: u64,
    pub(super) cpu_ns: u64,
}

pub(super) struct Client<'a> {
    pub(super) index: u64,
    pub(super) tally: Tally,
    threads: u64,
    dataset: &'a Dataset,
    random: SmallRng,
    stamp: Stamp,
    old: Vec<u8>,
    new: Vec<u8>,
}

impl<'a> Client<'a> {
    pub(super) fn new(rig: &'a Rig<'_>, run: u64, index: u64, threads: u64) -> Self {
        Self {
            index,
            tally: Tally::default(),
            threads,
            dataset: &rig.dataset,
            random: SmallRng::seed_from_u64(rig.args.seed ^ mix((run << 16) | index)),
            stamp: Stamp(run),
            old: Vec::new(),
            new: Vec::new(),
        }
    }

    /// One of the first `items` items.
    pub(super) fn any_item(&mut self, items: u64) -> u64 {
        self.random.random_range(0..items.max(1))
    }

    /// One of the first `items` items that belongs to this thread. Each thread has at least one.
    pub(super) fn own_item(&mut self, items: u64) -> u64 {
        self.any_item(items / self.threads) * self.threads + self.index
    }

    pub(super) fn get(&mut self, source: &dyn KvRead, item: u64) -> Result<ValueHeader> {
        let key = self.dataset.key(item);
        self.old.clear();
        read(source, &key, &mut self.old)?;
        self.tally.done += 1;
        self.dataset.check_value(item, &self.old).map_err(|what| wrong(&key, what))
    }

    pub(super) fn put(&mut self, store: Own<'_>, item: u64) -> Result<()> {
        let key = self.dataset.key(item);
        self.dataset.write_value(item, self.stamp, self.dataset.value_bytes_max(), &mut self.new);
        match store.engine.put(KeyspaceId::DEFAULT, &key, &self.new, None, &store.options).wait() {
            Ok(_) => self.tally.done += 1,
            Err(error) if error.kind() == ErrorKind::Busy => self.tally.refused += 1,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Increments an item's counter without a transaction.
    pub(super) fn update(&mut self, store: Own<'_>, item: u64) -> Result<()> {
        let dataset = self.dataset;
        let key = self.dataset.key(item);
        let mut checked = Err("an update that read nothing");
        let mut change = |entry: Option<Entry<'_>>, out: &mut Vec<u8>| {
            let old = entry.map(|entry| entry.value).unwrap_or_default();
            checked = dataset.check_value(item, old);
            dataset.write_counted(old, out);
            Update::Put { expire_at: None }
        };
        store.engine.update(KeyspaceId::DEFAULT, &key, &store.options, &mut change).wait()?;
        self.tally.done += 1;
        self.tally.increments += 1;
        checked.map(drop).map_err(|what| wrong(&key, what))
    }

    /// Reads `items` and increments the first `writes` of them. Retries at once after a conflict.
    pub(super) fn transact(
        &mut self,
        store: &dyn Transactional,
        items: &[u64],
        writes: usize,
    ) -> Result<()> {
        loop {
            let attempt = store.attempt(&mut |access| {
                for (place, item) in items.iter().enumerate() {
                    let key = self.dataset.key(*item);
                    self.old.clear();
                    access.read(&key, &mut self.old)?;
                    self.dataset.check_value(*item, &self.old).map_err(|what| wrong(&key, what))?;
                    if place < writes {
                        self.new.clear();
                        self.dataset.write_counted(&self.old, &mut self.new);
                        access.write(&key, &self.new)?;
                    }
                }
                Ok(())
            })?;
            if attempt == Attempt::Committed {
                self.tally.done += 1;
                self.tally.increments += writes as u64;
                return Ok(());
            }
            self.tally.refused += 1;
        }
    }
}
