//! The links of an index's nodes, in blocks of fixed sizes.
//!
//! ```text
//! block = count, block of the next level, links up to the capacity
//! ```
//!
//! The block of level 0 has the number of its node. Its count is `NONE` if that is not in the graph.

use std::io;

use ferrokit_spill::{Array, Budget};

use super::NONE;
use crate::graph::{Shape, prefetch};

const COUNT: usize = 0;
const ABOVE: usize = 1;
const LINKS: usize = 2;

#[derive(Debug)]
pub(super) struct Lists {
    ground: Blocks,
    upper: Blocks,
    /// Free upper blocks are chained by `ABOVE`.
    first_free: u32,
}

#[derive(Debug)]
struct Blocks {
    size: usize,
    numbers: Array<u32>,
}

impl Blocks {
    fn new(capacity: usize, budget: &Budget) -> Self {
        Self { size: LINKS + capacity, numbers: Array::new(budget) }
    }

    #[inline]
    fn get(&self, block: u32) -> Option<&[u32]> {
        let start = block as usize * self.size;
        self.numbers.get(start..start + self.size)
    }

    fn at(&mut self, block: u32) -> &mut [u32] {
        &mut self.numbers[block as usize * self.size..][..self.size]
    }

    fn extend_to(&mut self, block: u32) -> io::Result<()> {
        self.numbers.resize(self.numbers.len().max((block as usize + 1) * self.size), NONE)
    }
}

impl Lists {
    pub(super) fn new(shape: Shape, budget: &Budget) -> Self {
        Self {
            ground: Blocks::new(shape.capacity(0), budget),
            upper: Blocks::new(shape.capacity(1), budget),
            first_free: NONE,
        }
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.ground.numbers.allocated_bytes() + self.upper.numbers.allocated_bytes()
    }

    #[inline]
    pub(super) fn get(&self, node: u32, level: usize) -> Option<&[u32]> {
        let block = self.blocks(level).get(self.locate(node, level)?)?;
        block[LINKS..].get(..block[COUNT] as usize)
    }

    /// The way to all lists of a node begins with its block of level 0.
    #[inline]
    pub(super) fn prefetch(&self, node: u32) {
        prefetch(self.ground.get(node).unwrap_or_default());
    }

    /// The number of levels that a node is on.
    pub(super) fn levels(&self, node: u32) -> usize {
        (0..).take_while(|&level| self.get(node, level).is_some()).count()
    }

    /// Replaces the links of a node on one of its levels.
    pub(super) fn set(&mut self, node: u32, level: usize, links: &[u32]) {
        let Some(block) = self.locate(node, level) else { return };
        let block = if level == 0 { self.ground.at(block) } else { self.upper.at(block) };
        block[COUNT] = links.len() as u32;
        block[LINKS..][..links.len()].copy_from_slice(links);
    }

    /// Gives a node empty lists up to a level. After an error it has none.
    pub(super) fn add(&mut self, node: u32, level: usize) -> io::Result<()> {
        self.ground.extend_to(node)?;
        self.upper.numbers.reserve(level * self.upper.size)?;
        let mut above = NONE;
        for _ in 0..level {
            let block = self.take_upper()?;
            self.upper.at(block)[..LINKS].copy_from_slice(&[0, above]);
            above = block;
        }
        self.ground.at(node)[..LINKS].copy_from_slice(&[0, above]);
        Ok(())
    }

    pub(super) fn remove(&mut self, node: u32) {
        let ground = self.ground.at(node);
        ground[COUNT] = NONE;
        let mut block = std::mem::replace(&mut ground[ABOVE], NONE);
        while block != NONE {
            let above = std::mem::replace(&mut self.upper.at(block)[ABOVE], self.first_free);
            self.first_free = block;
            block = above;
        }
    }

    pub(super) fn rebalance(&mut self) -> io::Result<()> {
        self.ground.numbers.rebalance()?;
        self.upper.numbers.rebalance()
    }

    #[inline]
    fn blocks(&self, level: usize) -> &Blocks {
        if level == 0 { &self.ground } else { &self.upper }
    }

    #[inline]
    fn locate(&self, node: u32, level: usize) -> Option<u32> {
        (0..level).try_fold(node, |block, below| {
            Some(self.blocks(below).get(block)?[ABOVE]).filter(|&above| above != NONE)
        })
    }

    fn take_upper(&mut self) -> io::Result<u32> {
        if self.first_free == NONE {
            let block = (self.upper.numbers.len() / self.upper.size) as u32;
            self.upper.extend_to(block)?;
            return Ok(block);
        }
        let block = self.first_free;
        self.first_free = self.upper.at(block)[ABOVE];
        Ok(block)
    }
}
