//! [`Extents`]: the free ranges of the heap. Neighbours are merged.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::pool::layout::BLOCK_BYTES;

#[derive(Default)]
pub(super) struct Extents {
    /// The end of each range, by its start.
    ends: BTreeMap<u64, u64>,
    /// The length and the start of each range.
    by_len: BTreeSet<(u64, u64)>,
    /// The starts of the ranges that contain a whole block.
    with_block: BTreeSet<u64>,
    free_bytes: u64,
}

impl Extents {
    pub(super) fn free_bytes(&self) -> u64 {
        self.free_bytes
    }

    /// Takes the start of the shortest range that is long enough.
    pub(super) fn take(&mut self, bytes: u64) -> Option<u64> {
        let (_, start) = *self.by_len.range((bytes, 0)..).next()?;
        self.cut(start, start..start + bytes);
        Some(start)
    }

    /// Takes the first free block.
    pub(super) fn take_block(&mut self) -> Option<u64> {
        let start = *self.with_block.first()?;
        let block = start.next_multiple_of(BLOCK_BYTES);
        self.cut(start, block..block + BLOCK_BYTES);
        Some(block)
    }

    /// Adds a range, and returns the free range that it is now a part of. Only a damaged pool frees
    /// space twice; that is ignored.
    pub(super) fn give(&mut self, mut range: Range<u64>) -> Option<Range<u64>> {
        if let Some((&start, &end)) = self.ends.range(..range.end).next_back() {
            if end > range.start {
                return None;
            }
            if end == range.start {
                range.start = self.remove(start).start;
            }
        }
        if self.ends.contains_key(&range.end) {
            range.end = self.remove(range.end).end;
        }
        self.insert(range.clone());
        Some(range)
    }

    pub(super) fn longest_first(&self) -> impl Iterator<Item = Range<u64>> {
        self.by_len.iter().rev().map(|(len, start)| *start..start + len)
    }

    fn cut(&mut self, start: u64, part: Range<u64>) {
        let whole = self.remove(start);
        self.insert(whole.start..part.start);
        self.insert(part.end..whole.end);
    }

    fn insert(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        self.ends.insert(range.start, range.end);
        self.by_len.insert((range.end - range.start, range.start));
        if range.start.next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES <= range.end {
            self.with_block.insert(range.start);
        }
        self.free_bytes += range.end - range.start;
    }

    fn remove(&mut self, start: u64) -> Range<u64> {
        let end = self.ends.remove(&start).unwrap_or(start);
        self.by_len.remove(&(end - start, start));
        self.with_block.remove(&start);
        self.free_bytes -= end - start;
        start..end
    }
}
