//! Keys as the tree stores them.
//!
//! A *stored key* is the physical keyspace (4 bytes, big-endian, so that the keys of a keyspace lie
//! together) and the user's key. A *version* of a stored key has a sequence. Versions sort by
//! stored key, and the versions of one key from newest to oldest, so that a search meets the newest
//! first.

use std::cmp::Ordering;
use std::ops::Bound;

use ferrokit_engine::KeyRange;
use smallvec::SmallVec;

/// The keyspace that entries are stored under. Clearing a keyspace gives it a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PhysicalKeyspace(pub(crate) u32);

/// The length of the keyspace in a stored key.
pub(crate) const KEYSPACE_BYTES: usize = 4;

/// A stored key; short ones live on the stack.
pub(crate) type StoredKey = SmallVec<[u8; INLINE_BYTES]>;
const INLINE_BYTES: usize = 64;

/// The stored key of `key` in `keyspace`.
#[inline]
pub(crate) fn stored_key(keyspace: PhysicalKeyspace, key: &[u8]) -> StoredKey {
    let prefix = keyspace.0.to_be_bytes();
    let len = KEYSPACE_BYTES + key.len();
    let mut bytes = [0; INLINE_BYTES];
    match bytes.get_mut(..len).and_then(<[u8]>::split_first_chunk_mut) {
        Some((of_keyspace, of_key)) => {
            *of_keyspace = prefix;
            of_key.copy_from_slice(key);
            StoredKey::from_buf_and_len(bytes, len)
        }
        None => StoredKey::from_vec([&prefix, key].concat()),
    }
}

/// The hash of a stored key. Filters, blocks and the pending commits are looked up by it.
#[inline]
pub(crate) fn key_hash(stored: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(stored)
}

/// A stored key and its hash, for lookups.
#[derive(Debug, Clone)]
pub(crate) struct HashedKey {
    pub(crate) key: StoredKey,
    pub(crate) hash: u64,
}

impl HashedKey {
    /// The stored key of `key` in `keyspace`, with its hash.
    #[inline]
    pub(crate) fn new(keyspace: PhysicalKeyspace, key: &[u8]) -> Self {
        stored_key(keyspace, key).into()
    }
}

impl From<StoredKey> for HashedKey {
    fn from(key: StoredKey) -> Self {
        Self { hash: key_hash(&key), key }
    }
}

/// The keyspace and the user's key in a stored key.
pub(crate) fn split_stored_key(stored: &[u8]) -> Option<(PhysicalKeyspace, &[u8])> {
    let (keyspace, key) = stored.split_first_chunk::<KEYSPACE_BYTES>()?;
    Some((PhysicalKeyspace(u32::from_be_bytes(*keyspace)), key))
}

/// The user's key in a stored key.
pub(crate) fn user_key(stored: &[u8]) -> &[u8] {
    stored.get(KEYSPACE_BYTES..).unwrap_or_default()
}

/// The key that directly follows: `key` and a zero byte.
pub(crate) fn after(key: &[u8]) -> StoredKey {
    let mut next = StoredKey::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

/// Compares as `a.cmp(b)` does. Most keys differ in their first sixteen bytes, which this compares
/// without a call.
#[inline]
pub(crate) fn compare_keys(a: &[u8], b: &[u8]) -> Ordering {
    match (a.first_chunk(), b.first_chunk()) {
        (Some(of_a), Some(of_b)) if of_a != of_b => {
            u128::from_be_bytes(*of_a).cmp(&u128::from_be_bytes(*of_b))
        }
        _ => match (a.first_chunk(), b.first_chunk()) {
            (Some(of_a), Some(of_b)) if of_a != of_b => {
                u64::from_be_bytes(*of_a).cmp(&u64::from_be_bytes(*of_b))
            }
            _ => a.cmp(b),
        },
    }
}

/// Compares two versions by key, then by sequence, the newest first.
#[inline]
pub(crate) fn compare_versions(a: (&[u8], u64), b: (&[u8], u64)) -> Ordering {
    compare_keys(a.0, b.0).then_with(|| b.1.cmp(&a.1))
}

/// A range of stored keys.
#[derive(Debug)]
pub(crate) struct StoredRange {
    pub(crate) start: Bound<StoredKey>,
    pub(crate) end: Bound<StoredKey>,
}

impl Clone for StoredRange {
    /// A `SmallVec` would clone byte by byte.
    fn clone(&self) -> Self {
        let copy = |bound: &Bound<StoredKey>| bound.as_ref().map(|key| StoredKey::from_slice(key));
        Self { start: copy(&self.start), end: copy(&self.end) }
    }
}

impl StoredRange {
    /// The range of stored keys for a range of user keys in `keyspace`.
    pub(crate) fn new(keyspace: PhysicalKeyspace, range: &KeyRange) -> Self {
        let start = match &range.start {
            Bound::Included(key) => Bound::Included(stored_key(keyspace, key)),
            Bound::Excluded(key) => Bound::Excluded(stored_key(keyspace, key)),
            Bound::Unbounded => Bound::Included(stored_key(keyspace, &[])),
        };
        let end = match &range.end {
            Bound::Included(key) => Bound::Included(stored_key(keyspace, key)),
            Bound::Excluded(key) => Bound::Excluded(stored_key(keyspace, key)),
            Bound::Unbounded => match keyspace.0.checked_add(1) {
                Some(next) => Bound::Excluded(stored_key(PhysicalKeyspace(next), &[])),
                None => Bound::Unbounded,
            },
        };
        Self { start, end }
    }

    /// The range of all stored keys.
    pub(crate) fn all() -> Self {
        Self { start: Bound::Unbounded, end: Bound::Unbounded }
    }

    /// The length of the prefix that all keys of the range share.
    pub(crate) fn shared_bytes(&self) -> usize {
        match (&self.start, &self.end) {
            (
                Bound::Included(start) | Bound::Excluded(start),
                Bound::Included(end) | Bound::Excluded(end),
            ) => start.iter().zip(end).take_while(|(a, b)| a == b).count(),
            _ => 0,
        }
    }

    /// The keys that are in both ranges.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let starts_later = matches!(&self.start, Bound::Included(key) | Bound::Excluded(key) if !other.is_before(key));
        let ends_earlier = matches!(&self.end, Bound::Included(key) | Bound::Excluded(key) if !other.is_after(key));
        let start = if starts_later { &self.start } else { &other.start };
        let end = if ends_earlier { &self.end } else { &other.end };
        Self { start: start.clone(), end: end.clone() }
    }

    /// Whether the range is empty.
    pub(crate) fn is_nothing(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start), Bound::Excluded(end))
            | (Bound::Excluded(start), Bound::Included(end)) => start >= end,
            (Bound::Excluded(start), Bound::Excluded(end)) => after(start) >= *end,
            _ => false,
        }
    }

    /// Whether `key` lies before the range.
    pub(crate) fn is_before(&self, key: &[u8]) -> bool {
        match &self.start {
            Bound::Included(start) => compare_keys(key, start).is_lt(),
            Bound::Excluded(start) => compare_keys(key, start).is_le(),
            Bound::Unbounded => false,
        }
    }

    /// Whether `key` lies after the range.
    pub(crate) fn is_after(&self, key: &[u8]) -> bool {
        match &self.end {
            Bound::Included(end) => compare_keys(key, end).is_gt(),
            Bound::Excluded(end) => compare_keys(key, end).is_ge(),
            Bound::Unbounded => false,
        }
    }

    /// Whether keys from `smallest` to `largest` can lie in the range.
    pub(crate) fn overlaps(&self, smallest: &[u8], largest: &[u8]) -> bool {
        !self.is_before(largest) && !self.is_after(smallest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_sorts_first_and_keys_sort_as_bytes() {
        assert_eq!(compare_versions((b"a", 9), (b"a", 3)), Ordering::Less);
        assert_eq!(compare_versions((b"a", 3), (b"a\0", 9)), Ordering::Less);
        assert_eq!(compare_versions((b"b", 1), (b"a", 1)), Ordering::Greater);
    }

    proptest::proptest! {
        #[test]
        fn keys_compare_as_their_bytes(shared in 0..20_usize, a: Vec<u8>, b: Vec<u8>) {
            let [a, b] = [a, b].map(|rest| [vec![7; shared], rest].concat());
            assert_eq!(compare_keys(&a, &b), a.cmp(&b));
        }
    }

    #[test]
    fn a_range_does_not_leave_its_keyspace() {
        let range = StoredRange::new(PhysicalKeyspace(7), &KeyRange::ALL);
        assert!(range.is_before(&stored_key(PhysicalKeyspace(6), b"\xff")));
        assert!(!range.is_before(&stored_key(PhysicalKeyspace(7), b"")));
        assert!(!range.is_after(&stored_key(PhysicalKeyspace(7), b"\xff\xff")));
        assert!(range.is_after(&stored_key(PhysicalKeyspace(8), b"")));
    }
}
