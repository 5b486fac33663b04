//! [`RangeSet`]: the union of some ranges of keys.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::v1::Range;

/// Ranges that neither overlap nor touch, by their first keys.
#[derive(Debug, Default)]
pub struct RangeSet {
    ranges: BTreeMap<Bytes, Range>,
    bytes: usize,
}

impl RangeSet {
    /// The sum of the [bytes](Range::bytes) of the ranges.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The ranges, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Range> {
        self.ranges.values().cloned()
    }

    /// Whether one of the ranges has the key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last_up_to(Some(key)).is_some_and(|range| range.contains(key))
    }

    /// Adds a range, and joins it with those that it overlaps or touches.
    pub fn insert(&mut self, mut new: Range) {
        if new.is_empty() {
            return;
        }
        while let Some(old) = self.last_up_to(new.end.as_deref()).cloned()
            && old.end.as_ref().is_none_or(|end| *end >= new.begin)
        {
            self.ranges.remove(&old.begin);
            self.bytes -= old.bytes();
            let end = new.end.zip(old.end).map(|(a, b)| a.max(b));
            new = Range { begin: new.begin.min(old.begin), end };
        }
        self.bytes += new.bytes();
        self.ranges.insert(new.begin.clone(), new);
    }

    /// The first range that begins at or after the key.
    pub fn first_from(&self, key: &[u8]) -> Option<&Range> {
        self.ranges.range::<[u8], _>((Included(key), Unbounded)).next().map(|(_, range)| range)
    }

    /// The last range that begins at or before the key. `None` lies after all keys.
    pub fn last_up_to(&self, key: Option<&[u8]>) -> Option<&Range> {
        let mut before = self.ranges.range::<[u8], _>((Unbounded, key.map_or(Unbounded, Included)));
        before.next_back().map(|(_, range)| range)
    }
}
