//! [`KeySet`]: the keys of some prefixes, as sorted intervals.

use std::collections::BTreeMap;

use ferrokit_engine::KeyRange;
use ferrokit_proto::RangeSet;
use ferrokit_proto::v1::Range;

use super::Prefix;

/// The ranges of each namespace. They do not touch, so a range is covered only if one covers it.
pub(super) struct KeySet(BTreeMap<i32, RangeSet>);

impl KeySet {
    pub(super) fn new(prefixes: &[Prefix]) -> Self {
        let mut sets = BTreeMap::<i32, RangeSet>::new();
        for prefix in prefixes {
            let range = Range::from(&KeyRange::prefix(&prefix.bytes));
            sets.entry(prefix.namespace.into()).or_default().insert(range);
        }
        Self(sets)
    }

    pub(super) fn contains(&self, namespace: i32, key: &[u8]) -> bool {
        self.0.get(&namespace).is_some_and(|set| set.contains(key))
    }

    /// An empty range is covered if it begins in the set or at an end of it, as after a last page.
    pub(super) fn covers(&self, namespace: i32, begin: &[u8], end: Option<&[u8]>) -> bool {
        let range = self.0.get(&namespace).and_then(|set| set.last_up_to(Some(begin)));
        let is_before = |limit: &[u8]| begin <= limit && end.is_some_and(|end| end <= limit);
        range.is_some_and(|range| range.end.as_deref().is_none_or(is_before))
    }

    /// The first start of a range at or after a key, in the order of all keys.
    pub(super) fn next_start(&self, namespace: i32, key: &[u8]) -> Option<(i32, &[u8])> {
        self.0.range(namespace..).find_map(|(&own, set)| {
            let from = if own == namespace { key } else { &[] };
            Some((own, &set.first_from(from)?.begin[..]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All strings of up to two of these bytes, in order.
    fn strings(bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut all = vec![Vec::new()];
        for first in bytes {
            all.push(vec![*first]);
            all.extend(bytes.iter().map(|second| vec![*first, *second]));
        }
        all
    }

    #[test]
    fn a_range_is_covered_exactly_if_each_of_its_keys_has_a_prefix() {
        let prefixes = strings(&[0, 1, 255]);
        // The byte 2 stands for the gap between 1 and 255.
        let keys = strings(&[0, 1, 2, 255]);
        for pair in prefixes.iter().flat_map(|first| prefixes.iter().map(move |it| [first, it])) {
            let set = KeySet::new(&pair.map(|bytes| Prefix::user(bytes.clone())));
            let has_prefix = |key: &Vec<u8>| pair.iter().any(|prefix| key.starts_with(prefix));
            for (first, begin) in keys.iter().enumerate() {
                assert_eq!(set.contains(0, begin), has_prefix(begin), "{pair:?} {begin:?}");
                assert!(!set.contains(1, begin) && !set.covers(1, begin, None));
                for after in first + 1..=keys.len() {
                    let end = keys.get(after).map(Vec::as_slice);
                    let expected = keys[first..after].iter().all(has_prefix);
                    assert_eq!(set.covers(0, begin, end), expected, "{pair:?} {begin:?} {end:?}");
                }
            }
        }
    }
}
