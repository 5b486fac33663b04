//! A stable sort that is compiled once, for code that runs rarely.
//!
//! The standard sorts are compiled anew for each type and each closure, and each copy is several
//! kilobytes of code. This one sorts the items' indexes through a trait object, and then moves the
//! items. That costs a word per item and a call per comparison, so hot paths use the standard sorts.

use std::cmp::Ordering;

/// Like [`slice::sort`].
pub fn ascending<T: Ord>(items: &mut [T]) {
    by(items, T::cmp);
}

/// Like [`slice::sort_by_key`].
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, |left, right| key(left).cmp(&key(right)));
}

/// Like [`slice::sort_by`].
pub fn by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if items.len() > 1 {
        let sources = order(items.len(), &|left, right| compare(&items[left], &items[right]));
        permute(sources, &mut |left, right| items.swap(left, right));
    }
}

/// Returns for each place the index of the item that belongs there.
fn order(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|&left, &right| compare(left, right));
    sources
}

/// Follows each cycle of the permutation. A finished place becomes its own source.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_short_list_is_sorted_like_the_standard_stable_sort() {
        for len in 0..=6_u32 {
            for digits in 0..len.pow(len) {
                let mut items: Vec<_> =
                    (0..len).map(|place| (digits / len.pow(place) % len, place)).collect();
                let mut expected = items.clone();
                expected.sort_by_key(|(key, _)| *key);
                super::by_key(&mut items, |(key, _)| *key);
                assert_eq!(items, expected);
            }
        }
    }
}
