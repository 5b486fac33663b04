//! [`Dictionary`]: finds a string by its id, and an id by its string.
//!
//! It uses linear hashing: the table grows by one chain at a time, so no insertion takes long.

use std::io;

use ferrokit_spill::{Array, Budget};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Strings;

const END: u32 = u32::MAX;

pub(crate) struct Dictionary {
    strings: Strings,
    /// For each id, its hash and the next id of its chain.
    links: Array<[u32; 2]>,
    chains: Array<u32>,
    len: usize,
    seed: u64,
}

impl Dictionary {
    pub(crate) fn new(budget: &Budget, seed: u64) -> Self {
        let strings = Strings::new(budget);
        Self { strings, links: Array::new(budget), chains: Array::new(budget), len: 0, seed }
    }

    /// Every id is below this.
    pub(crate) fn end(&self) -> u32 {
        self.links.len() as u32
    }

    pub(crate) fn get(&self, id: u32) -> Option<&[u8]> {
        self.strings.get(id)
    }

    pub(crate) fn find(&self, string: &[u8]) -> Option<u32> {
        let hash = self.hash_of(string);
        let mut id = *self.chains.get(self.chain_of(hash))?;
        while id != END {
            let [its_hash, next] = self.links[id as usize];
            if its_hash == hash && self.get(id) == Some(string) {
                return Some(id);
            }
            id = next;
        }
        None
    }

    /// Loads what finding these strings will read, and returns their likely ids. Each loop has no
    /// load that depends on another, so the processor runs them side by side.
    pub(crate) fn prefetch(&self, strings: &[&[u8]]) -> Vec<u32> {
        let hashes: Vec<u32> = strings.iter().map(|string| self.hash_of(string)).collect();
        let first = |hash: &u32| self.chains.get(self.chain_of(*hash)).copied().unwrap_or(END);
        let mut ids: Vec<u32> = hashes.iter().map(first).collect();
        for _ in 0..2 {
            for (id, hash) in ids.iter_mut().zip(&hashes) {
                let [its_hash, next] = self.links.get(*id as usize).copied().unwrap_or([0, END]);
                *id = std::hint::select_unpredictable(its_hash == *hash, *id, next);
            }
        }
        std::hint::black_box(
            ids.iter().map(|id| self.get(*id).map_or(0, <[u8]>::len)).sum::<usize>(),
        );
        ids
    }

    /// Neither the id nor the string may be present.
    pub(crate) fn insert(&mut self, id: u32, string: &[u8]) -> io::Result<()> {
        if id == END {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if self.len >= self.chains.len() {
            self.add_chain()?;
        }
        self.links.resize(self.links.len().max(id as usize + 1), [0, END])?;
        self.strings.set(id, Some(string))?;
        self.link(id, self.hash_of(string));
        self.len += 1;
        Ok(())
    }

    /// The id must be present.
    pub(crate) fn remove(&mut self, id: u32) {
        let [hash, next] = self.links[id as usize];
        let chain = self.chain_of(hash);
        let mut previous = self.chains[chain];
        if previous == id {
            self.chains[chain] = next;
        } else {
            while self.links[previous as usize][1] != id {
                previous = self.links[previous as usize][1];
            }
            self.links[previous as usize][1] = next;
        }
        self.strings.clear(id);
        self.len -= 1;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.strings.bytes() + self.links.allocated_bytes() + self.chains.allocated_bytes()
    }

    pub(crate) fn rebalance(&mut self) -> io::Result<()> {
        self.strings.rebalance()?;
        self.links.rebalance()?;
        self.chains.rebalance()
    }

    fn hash_of(&self, string: &[u8]) -> u32 {
        xxh3_64_with_seed(string, self.seed) as u32
    }

    fn chain_of(&self, hash: u32) -> usize {
        let mask = self.chains.len().next_power_of_two() - 1;
        let chain = hash as usize & mask;
        if chain < self.chains.len() { chain } else { chain & (mask >> 1) }
    }

    fn link(&mut self, id: u32, hash: u32) {
        let chain = self.chain_of(hash);
        self.links[id as usize] = [hash, std::mem::replace(&mut self.chains[chain], id)];
    }

    /// The new chain takes over part of the one whose number lacks its highest bit.
    fn add_chain(&mut self) -> io::Result<()> {
        let added = self.chains.len();
        self.chains.push(END)?;
        let Some(highest_bit) = added.checked_ilog2() else { return Ok(()) };
        let mut id = std::mem::replace(&mut self.chains[added - (1 << highest_bit)], END);
        while id != END {
            let [hash, next] = self.links[id as usize];
            self.link(id, hash);
            id = next;
        }
        Ok(())
    }
}
