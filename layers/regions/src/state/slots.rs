//! Sets of the slots of a cluster.

use std::ops::RangeInclusive;

use ferrokit_primitives::sort;

use super::wire::Wire;

const SLOTS: u64 = 16_384;

/// Some of the 16,384 slots. A server without a cluster has them all, and the default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Slots {
    /// The starts and the exclusive ends of the ranges, in turn. They rise strictly.
    bounds: Vec<u64>,
}

impl Slots {
    /// Returns all slots.
    pub fn all() -> Self {
        Self { bounds: vec![0, SLOTS] }
    }

    /// Returns the slots of some ranges.
    pub fn from_ranges(ranges: &[RangeInclusive<u16>]) -> Self {
        let mut ranges = ranges.to_vec();
        sort::by_key(&mut ranges, |range| *range.start());
        let mut bounds: Vec<u64> = Vec::new();
        for range in ranges {
            let start = u64::from(*range.start());
            let end = SLOTS.min(u64::from(*range.end()) + 1);
            match bounds.last_mut() {
                _ if start >= end => {}
                Some(last) if start <= *last => *last = end.max(*last),
                _ => bounds.extend([start, end]),
            }
        }
        Self { bounds }
    }

    /// Returns whether the set has a slot.
    pub fn contains(&self, slot: u16) -> bool {
        self.has(slot.into())
    }

    /// Returns whether the set has no slot.
    pub fn is_empty(&self) -> bool {
        self.bounds.is_empty()
    }

    /// Returns whether the set has every slot.
    pub fn is_all(&self) -> bool {
        self.bounds == [0, SLOTS]
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        self.combine(other, |own, others| own || others)
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        self.combine(other, |own, others| own && others)
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        self.combine(other, |own, others| own && !others)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        !self.intersection(other).is_empty()
    }

    fn has(&self, slot: u64) -> bool {
        self.bounds.partition_point(|bound| *bound <= slot) % 2 == 1
    }

    fn combine(&self, other: &Self, keeps: fn(bool, bool) -> bool) -> Self {
        let mut bounds = [self.bounds.as_slice(), &other.bounds].concat();
        sort::ascending(&mut bounds);
        let mut was_inside = false;
        bounds.retain(|bound| {
            let is_inside = keeps(self.has(*bound), other.has(*bound));
            std::mem::replace(&mut was_inside, is_inside) != is_inside
        });
        Self { bounds }
    }
}

impl Wire for Slots {
    fn put(&self, out: &mut Vec<u8>) {
        self.bounds.put(out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let bounds: Vec<u64> = Wire::take(rest)?;
        let rises = bounds.is_sorted_by(|earlier, later| earlier < later && *later <= SLOTS);
        (rises && bounds.len().is_multiple_of(2)).then_some(Self { bounds })
    }
}
