//! [`Slots`]: the cache slots of a table, one for each block that its index points to.

use std::sync::OnceLock;

use super::raw::Slot;

/// The position of a block in the index of its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockPosition {
    /// The index partition that points to it; [`BlockPosition::TOP`] if the top of the index does.
    partition: u32,
    index: u32,
}

impl BlockPosition {
    const TOP: u32 = u32::MAX;

    /// A block that the top of the index points to.
    #[inline]
    pub(crate) fn below_top(index: usize) -> Self {
        Self { partition: Self::TOP, index: index as u32 }
    }

    /// A block that an index partition points to.
    #[inline]
    pub(crate) fn below(partition: usize, index: usize) -> Self {
        Self { partition: partition as u32, index: index as u32 }
    }

    /// The partition, unless the top of the index points to the block, and the record in it.
    pub(crate) fn partition_and_index(self) -> (Option<u32>, u32) {
        ((self.partition != Self::TOP).then_some(self.partition), self.index)
    }
}

/// The slots of a table. They exist while the table is open or has cached blocks, also below an
/// index partition that is not cached. They take 8 bytes per block.
#[derive(Debug)]
pub(crate) struct Slots {
    top: Box<[Slot]>,
    /// The slots below each partition of a two-level index. They are created when the partition is
    /// first used.
    below: Box<[OnceLock<Box<[Slot]>>]>,
}

fn row(len: usize) -> Box<[Slot]> {
    (0..len).map(|_| Slot::new()).collect()
}

impl Slots {
    /// Slots for an index with this many records at its top.
    pub(crate) fn new(top: usize, has_partitions: bool) -> Self {
        let partitions = if has_partitions { top } else { 0 };
        Self { top: row(top), below: (0..partitions).map(|_| OnceLock::new()).collect() }
    }

    /// The slots for the top of the index.
    #[inline]
    pub(crate) fn top(&self) -> &[Slot] {
        &self.top
    }

    /// The slots for an index partition, which has `len` records.
    #[inline]
    pub(crate) fn below(&self, partition: usize, len: usize) -> &[Slot] {
        self.below.get(partition).map_or(&[], |below| below.get_or_init(|| row(len)))
    }

    #[inline]
    pub(crate) fn slot(&self, position: BlockPosition) -> Option<&Slot> {
        let row = match position.partition {
            BlockPosition::TOP => &self.top,
            partition => self.below.get(partition as usize)?.get()?,
        };
        row.get(position.index as usize)
    }
}
