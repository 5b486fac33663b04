//! [`Name`]: a key with its inner keyspace, and ranges of such names.

use std::collections::BTreeMap;
use std::ops::Range;

use ferrokit_engine::{KeyRange, KeyspaceId};
use smallvec::SmallVec;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: SmallVec<[u8; 32]>,
}

impl Name {
    #[inline]
    pub(crate) fn new(keyspace: KeyspaceId, key: &[u8]) -> Self {
        Self { keyspace, key: SmallVec::from_slice(key) }
    }

    /// The names of a range. One without an end reaches to the start of the next keyspace.
    pub(crate) fn range(keyspace: KeyspaceId, range: &KeyRange) -> Range<Self> {
        let (from, to) = range.to_half_open();
        let end = match to {
            Some(to) => Self::new(keyspace, (&to).max(&from)),
            None => Self::new(KeyspaceId(keyspace.0 + 1), &[]),
        };
        Self::new(keyspace, &from)..end
    }
}

impl Clone for Name {
    /// A `SmallVec` would clone byte by byte.
    #[inline]
    fn clone(&self) -> Self {
        Self::new(self.keyspace, &self.key)
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.keyspace, &self.key[..]).cmp(&(other.keyspace, &other.key[..]))
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Keys and ranges. Queries need it [sorted](Self::sort).
#[derive(Debug, Clone, Default)]
pub(crate) struct NameSet {
    pub(crate) keys: SmallVec<[Name; 1]>,
    /// Each lies within one keyspace.
    pub(crate) ranges: Vec<Range<Name>>,
}

impl NameSet {
    pub(crate) fn len(&self) -> usize {
        self.keys.len() + self.ranges.len()
    }

    /// Sorts the set, removes repeated keys, and joins ranges that touch.
    pub(crate) fn sort(&mut self) {
        self.keys.sort_unstable();
        self.keys.dedup();
        self.ranges.retain(|range| !range.is_empty());
        self.ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        self.ranges.dedup_by(|next, kept| {
            let touches = next.start.keyspace == kept.start.keyspace && next.start <= kept.end;
            if touches && next.end > kept.end {
                std::mem::swap(&mut kept.end, &mut next.end);
            }
            touches
        });
    }

    /// Sorts the set. While it has more than `max` members, the keyspace with the most of them
    /// takes their place.
    pub(crate) fn shrink_to(&mut self, max: usize) {
        if self.keys.len() > 1 || !self.ranges.is_empty() {
            self.sort();
        }
        if self.len() > max {
            self.widen(max);
        }
    }

    #[cold]
    fn widen(&mut self, max: usize) {
        self.remove_covered_keys();
        let mut counts = BTreeMap::<KeyspaceId, usize>::new();
        for name in self.keys.iter().chain(self.ranges.iter().map(|range| &range.start)) {
            *counts.entry(name.keyspace).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts);
        let mut len = self.len();
        counts.sort_unstable_by_key(|(_, count)| *count);
        while len > max
            && let Some((keyspace, count)) = counts.pop()
        {
            self.ranges.push(Name::range(keyspace, &KeyRange::ALL));
            len -= count - 1;
        }
        self.sort();
        self.remove_covered_keys();
    }

    fn remove_covered_keys(&mut self) {
        let mut keys = std::mem::take(&mut self.keys);
        keys.retain(|name| !self.contains(name));
        self.keys = keys;
    }

    pub(crate) fn contains(&self, name: &Name) -> bool {
        self.keys.binary_search(name).is_ok()
            || self.first_range_beyond(name).is_some_and(|range| range.start <= *name)
    }

    pub(crate) fn overlaps(&self, range: &Range<Name>) -> bool {
        let key = self.keys.get(self.keys.partition_point(|key| *key < range.start));
        let start = self.first_range_beyond(&range.start).map(|range| &range.start);
        !range.is_empty() && key.into_iter().chain(start).any(|first| *first < range.end)
    }

    pub(crate) fn intersects(&self, other: &Self) -> bool {
        other.keys.iter().any(|name| self.contains(name))
            || other.ranges.iter().any(|range| self.overlaps(range))
    }

    fn first_range_beyond(&self, name: &Name) -> Option<&Range<Name>> {
        self.ranges.get(self.ranges.partition_point(|range| range.end <= *name))
    }
}
