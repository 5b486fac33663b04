//! [`RangeSet`]: a union of key ranges.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use bytes::Bytes;
use ferrokit_proto::v1::Range;

/// Ranges that neither overlap nor touch, by their first keys.
#[derive(Default)]
pub(super) struct RangeSet {
    ranges: BTreeMap<Bytes, Range>,
    pub(super) bytes: usize,
}

impl RangeSet {
    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Range> {
        self.ranges.values().cloned()
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        self.last_up_to(Some(key)).is_some_and(|it| it.end.as_ref().is_none_or(|end| key < end))
    }

    pub(super) fn insert(&mut self, mut new: Range) {
        if new.is_empty() {
            return;
        }
        while let Some(old) = self.last_up_to(new.end.as_ref()).cloned()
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

    fn last_up_to(&self, key: Option<&Bytes>) -> Option<&Range> {
        let mut before =
            self.ranges.range::<Bytes, _>((Unbounded, key.map_or(Unbounded, Included)));
        before.next_back().map(|(_, range)| range)
    }
}

/// The bounds of a range for a `BTreeMap`, which panics if they are inverted.
pub(super) fn bounds(range: &Range) -> (Bound<Bytes>, Bound<Bytes>) {
    let end = range.end.as_ref().map(|end| end.max(&range.begin).clone());
    (Included(range.begin.clone()), end.map_or(Unbounded, Excluded))
}
