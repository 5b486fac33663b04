//! The vectors of an index, each in a numbered slot, and the ids that own them.

use std::io;

use ferrokit_spill::{Array, Budget};

use super::NONE;

#[derive(Debug)]
pub(super) struct Slots {
    words: usize,
    vectors: Array<u64>,
    /// By slot: its id.
    owners: Array<u32>,
    /// By slot: the next slot of the same id, or the next free one.
    next: Array<u32>,
    /// By id: its first slot.
    first: Array<u32>,
    first_free: u32,
    owned: usize,
}

impl Slots {
    pub(super) fn new(words: usize, budget: &Budget) -> Self {
        Self {
            words,
            vectors: Array::new(budget),
            owners: Array::new(budget),
            next: Array::new(budget),
            first: Array::new(budget),
            first_free: NONE,
            owned: 0,
        }
    }

    pub(super) fn budget(&self) -> &Budget {
        self.vectors.budget()
    }

    /// The number of slots, with the free ones.
    pub(super) fn count(&self) -> u32 {
        self.owners.len() as u32
    }

    /// The number of slots that have an id.
    pub(super) fn owned(&self) -> usize {
        self.owned
    }

    /// All ids are below this.
    pub(super) fn id_limit(&self) -> u32 {
        self.first.len() as u32
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        let numbers = [&self.owners, &self.next, &self.first].map(Array::allocated_bytes);
        self.vectors.allocated_bytes() + numbers.iter().sum::<usize>()
    }

    pub(super) fn vectors(&self) -> &[u64] {
        &self.vectors
    }

    #[inline]
    pub(super) fn vector(&self, slot: u32) -> Option<&[u64]> {
        let start = slot as usize * self.words;
        self.vectors.get(start..start + self.words)
    }

    #[inline]
    pub(super) fn owner(&self, slot: u32) -> Option<u32> {
        present(self.owners.get(slot as usize))
    }

    /// The slots of an id.
    #[inline]
    pub(super) fn of(&self, id: u32) -> impl Iterator<Item = u32> {
        let first = present(self.first.get(id as usize));
        std::iter::successors(first, |&slot| present(self.next.get(slot as usize)))
    }

    pub(super) fn insert(&mut self, id: u32, vector: &[u64]) -> io::Result<u32> {
        self.admit(id)?;
        let slot = if self.first_free == NONE {
            self.append(vector)?
        } else {
            let slot = self.first_free;
            self.first_free = self.next[slot as usize];
            self.vectors[slot as usize * self.words..][..self.words].copy_from_slice(vector);
            slot
        };
        self.own(slot, id);
        Ok(slot)
    }

    /// Makes room for an id.
    pub(super) fn admit(&mut self, id: u32) -> io::Result<()> {
        self.first.resize(self.first.len().max(id as usize + 1), NONE)
    }

    /// Adds a slot that is neither owned nor free.
    pub(super) fn append(&mut self, vector: &[u64]) -> io::Result<u32> {
        let slot = self.count();
        if slot == NONE {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.owners.reserve(1)?;
        self.next.reserve(1)?;
        self.vectors.extend_from_slice(vector)?;
        self.owners.push(NONE)?;
        self.next.push(NONE)?;
        Ok(slot)
    }

    /// Gives a slot to an id that is admitted.
    pub(super) fn own(&mut self, slot: u32, id: u32) {
        self.owners[slot as usize] = id;
        self.next[slot as usize] = std::mem::replace(&mut self.first[id as usize], slot);
        self.owned += 1;
    }

    /// Takes one of its slots from an id. The slot keeps its vector until it is freed.
    pub(super) fn disown_one(&mut self, id: u32) -> Option<u32> {
        let slot = self.of(id).next()?;
        self.first[id as usize] = self.next[slot as usize];
        self.owners[slot as usize] = NONE;
        self.owned -= 1;
        Some(slot)
    }

    pub(super) fn free(&mut self, slot: u32) {
        self.next[slot as usize] = std::mem::replace(&mut self.first_free, slot);
    }

    pub(super) fn rebalance(&mut self) -> io::Result<()> {
        self.vectors.rebalance()?;
        [&mut self.owners, &mut self.next, &mut self.first]
            .into_iter()
            .try_for_each(Array::rebalance)
    }
}

#[inline]
fn present(number: Option<&u32>) -> Option<u32> {
    number.copied().filter(|&number| number != NONE)
}
