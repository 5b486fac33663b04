//! [`Strings`]: keys for GET and SET, and the value that each of them must have.

use ferrokit_engine::Result;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};

use super::{Batch, Instance, expect};
use crate::contest::Contest;
use crate::dataset::{Dataset, Key, KeyOrder, Stamp, mix};
use crate::server::control::Control;

/// The requests of a fill that are encoded at once.
const FILL_KEYS: usize = 50_000;
/// About so many keys are read back.
const CONFIRMED_KEYS: usize = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::server) enum Verb {
    Get,
    Set,
}

impl Verb {
    pub(in crate::server) const ALL: [(Self, &str); 2] = [(Self::Get, "GET"), (Self::Set, "SET")];
}

pub(in crate::server) struct Strings {
    dataset: Dataset,
    /// For each key, its item in the dataset and the load that has last written it.
    items: Vec<(u64, Stamp)>,
    last_load: Stamp,
    rng: SmallRng,
}

impl Strings {
    /// The first `count` keys that `takes` accepts.
    pub(in crate::server) fn new(
        contest: &Contest,
        count: usize,
        value_bytes: usize,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Self {
        let dataset = Dataset::new(contest.seed, KeyOrder::Hashed, value_bytes);
        let taken = (0..).filter(|item| takes(&dataset.key(*item))).take(count);
        let items = taken.map(|item| (item, Stamp::LOADED)).collect();
        Self { dataset, items, last_load: Stamp::LOADED, rng: contest.rng() }
    }

    pub(in crate::server) fn count(&self) -> usize {
        self.items.len()
    }

    pub(in crate::server) fn key(&self, index: usize) -> Key {
        self.dataset.key(self.items[index].0)
    }

    pub(in crate::server) fn value(&self, index: usize) -> Vec<u8> {
        let (item, stamp) = self.items[index];
        let mut value = vec![0; self.dataset.value_bytes_max()];
        // The dataset's own values overlap, so a stream of many of them could be compressed.
        SmallRng::seed_from_u64(item ^ mix(stamp.0)).fill_bytes(&mut value);
        value
    }

    pub(in crate::server) fn fill(&self, server: &Instance<'_>) -> Result<()> {
        for first in (0..self.count()).step_by(FILL_KEYS) {
            let end = self.count().min(first + FILL_KEYS);
            server.send(&mut self.batch(Verb::Set, &mut (first..end)))?;
        }
        Ok(())
    }

    /// Requests for random keys. All writes of a key have the same new value, so their order is free.
    pub(in crate::server) fn load(&mut self, verb: Verb, requests: usize) -> Batch {
        let count = self.count();
        let drawn: Vec<usize> = (0..requests).map(|_| self.rng.random_range(0..count)).collect();
        if verb == Verb::Set {
            self.last_load = self.last_load.later(1);
            drawn.iter().for_each(|index| self.items[*index].1 = self.last_load);
        }
        self.batch(verb, &mut drawn.into_iter())
    }

    /// Checks that a server has the data.
    pub(in crate::server) fn confirm(&self, server: &Instance<'_>) -> Result<()> {
        self.read_back(server, CONFIRMED_KEYS)
    }

    /// Reads up to so many keys, from all over the data.
    pub(in crate::server) fn read_back(&self, server: &Instance<'_>, keys: usize) -> Result<()> {
        let step = self.count().div_ceil(keys);
        server.send(&mut self.batch(Verb::Get, &mut (0..self.count()).rev().step_by(step)))
    }

    /// Sends a single request. A SET writes the value that the key has.
    pub(in crate::server) fn call(
        &self,
        control: &mut Control,
        verb: Verb,
        index: usize,
    ) -> Result<()> {
        let key = self.key(index);
        let value = self.value(index);
        match verb {
            Verb::Get => expect("a value", &control.call("GET ?", &[&key])?, &value),
            Verb::Set => expect("SET", &control.call("SET ? ?", &[&key, &value])?, b"OK"),
        }
    }

    fn batch(&self, verb: Verb, indexes: &mut dyn Iterator<Item = usize>) -> Batch {
        let mut batch = Batch::default();
        for index in indexes {
            match verb {
                Verb::Get => batch.push("GET ?", &[&self.key(index)], &self.value(index)),
                Verb::Set => batch.push("SET ? ?", &[&self.key(index), &self.value(index)], b"OK"),
            }
        }
        batch
    }
}
