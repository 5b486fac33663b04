//! [`KeySet`]: the keys of some prefixes, as sorted intervals.

use ferrokit_engine::KeyRange;

use super::Prefix;

/// Intervals neither overlap nor touch. So a range is covered only if one interval covers it.
pub(super) struct KeySet(Vec<Interval>);

struct Interval {
    namespace: i32,
    begin: Vec<u8>,
    /// `None` is the end of the namespace.
    end: Option<Vec<u8>>,
}

impl KeySet {
    pub(super) fn new(prefixes: &[Prefix]) -> Self {
        let mut sorted: Vec<_> = prefixes.iter().map(Interval::of).collect();
        sorted.sort_by(|left, right| left.start().cmp(&right.start()));
        let mut merged: Vec<Interval> = Vec::new();
        for next in sorted {
            match merged.last_mut() {
                Some(last)
                    if last.namespace == next.namespace && last.reaches(Some(&next.begin)) =>
                {
                    if !last.reaches(next.end.as_deref()) {
                        last.end = next.end;
                    }
                }
                _ => merged.push(next),
            }
        }
        Self(merged)
    }

    pub(super) fn contains(&self, namespace: i32, key: &[u8]) -> bool {
        let interval = self.last_begun(namespace, key);
        interval.is_some_and(|it| it.end.as_deref().is_none_or(|end| key < end))
    }

    /// An empty range is covered if it begins in the set or at an end of it, as after a last page.
    pub(super) fn covers(&self, namespace: i32, begin: &[u8], end: Option<&[u8]>) -> bool {
        let interval = self.last_begun(namespace, begin);
        interval.is_some_and(|it| it.reaches(Some(begin)) && it.reaches(end))
    }

    /// The first start of an interval at or after a key, in the order of all keys.
    pub(super) fn next_start(&self, namespace: i32, key: &[u8]) -> Option<(i32, &[u8])> {
        let index = self.0.partition_point(|it| it.start() < (namespace, key));
        self.0.get(index).map(Interval::start)
    }

    fn last_begun(&self, namespace: i32, key: &[u8]) -> Option<&Interval> {
        let begun = self.0.partition_point(|it| it.start() <= (namespace, key));
        self.0.get(begun.checked_sub(1)?).filter(|it| it.namespace == namespace)
    }
}

impl Interval {
    fn of(prefix: &Prefix) -> Self {
        let (begin, end) = KeyRange::prefix(&prefix.bytes).to_half_open();
        Self { namespace: prefix.namespace.into(), begin, end }
    }

    fn start(&self) -> (i32, &[u8]) {
        (self.namespace, &self.begin)
    }

    fn reaches(&self, bound: Option<&[u8]>) -> bool {
        self.end.as_deref().is_none_or(|end| bound.is_some_and(|bound| bound <= end))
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
