//! [`KeyList`]: the hashes of all keys of a keyspace that is small, or small beside the others.
//!
//! All keyspaces share one index. The list lets a sweep go straight to the entries of its own
//! keyspace. It also tells a blind write whether its key exists, which keeps the count exact.
//!
//! A writer changes the list while it holds the latch of the key's newest record, just as it
//! appends to the journal. So the list has each key's changes in order. Its lock is innermost.
//!
//! A list that grows too long is dropped. A later sweep *learns* it again, bucket by bucket.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::index::entry::KeyHash;

/// The bytes of a key in a checkpoint. In memory it takes about 28.
pub(crate) const LISTED_KEY_BYTES: u64 = 16;
/// The memory of a key in its list, and in the facts of the current checkpoint.
pub(crate) const LISTED_KEY_MEMORY_BYTES: u64 = 28 + LISTED_KEY_BYTES;
/// A list is reviewed whenever it has grown by so many keys.
const REVIEW_KEYS: u64 = 64;
/// A list is worth its upkeep while the store has so many times its keys.
const MINORITY_PARTS: u64 = 4;

/// Two hashes of a key, which no two keys share in practice. The order is that of a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ListedKey(pub(crate) [u64; 2]);

/// How long lists may become. The limits follow from the configured memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ListLimits {
    /// The keys of a keyspace that is listed however small the store is.
    small: u64,
    /// The keys of all lists outside the partitions.
    total: u64,
    /// The keys of all lists in partitions.
    partitions_total: u64,
}

/// The keys of all keyspaces, and those that the other lists have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreKeys {
    pub(crate) all: u64,
    pub(crate) listed_elsewhere: u64,
}

/// The sum of the sizes of lists that are too many to add up each time.
#[derive(Clone, Default)]
pub(crate) struct ListTotal(Arc<AtomicU64>);

impl ListTotal {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The keys of a list at one moment. While it exists, the next writer copies the list.
pub(crate) type ListSnapshot = Arc<BTreeSet<ListedKey>>;

/// The list of one physical keyspace. The default is a dropped list.
#[derive(Default)]
pub(crate) struct KeyList {
    /// Whether writers must report to the list. It is set only while operations are paused.
    is_on: AtomicBool,
    wants_review: AtomicBool,
    /// The keys that the list holds in memory.
    size: AtomicU64,
    total: Option<ListTotal>,
    keys: Mutex<Option<Keys>>,
}

#[derive(Default)]
struct Keys {
    present: ListSnapshot,
    /// `None` if the list is complete.
    learning: Option<Learning>,
    reviewed_size: u64,
}

#[derive(Default)]
struct Learning {
    /// Sweeps have added the keys before this position.
    position: u64,
    /// The keys that were removed meanwhile. A sweep may have seen them before that.
    removed: BTreeSet<ListedKey>,
}

/// What a list knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListState {
    Dropped,
    /// It lacks the keys from this cursor on.
    Learning(u32),
    /// It has all keys, and awaits [`complete`](KeyList::complete).
    Learned,
    Complete,
}

impl ListedKey {
    pub(crate) fn new(hash: KeyHash, key: &[u8]) -> Self {
        let position = u64::from(hash.low().reverse_bits());
        Self([position << 32 | hash.0 >> 32, xxh3_64_with_seed(key, hash.0)])
    }

    fn hash(self) -> KeyHash {
        let position = (self.0[0] >> 32) as u32;
        KeyHash(self.0[0] << 32 | u64::from(position.reverse_bits()))
    }

    /// All keys whose positions in a sweep lie in a range.
    fn at(positions: RangeInclusive<u32>) -> RangeInclusive<Self> {
        let first = Self([u64::from(*positions.start()) << 32, 0]);
        first..=Self([u64::from(*positions.end()) << 32 | u64::from(u32::MAX), u64::MAX])
    }
}

impl ListLimits {
    /// Beside the shortest ones, ordinary lists take at most about 3 percent of the memory, and
    /// those of partitions a sixth.
    pub(crate) fn of_memory(bytes: u64) -> Self {
        let small = (bytes / 2048).clamp(256, 8192);
        Self { small, total: (bytes / 1024).max(2 * small), partitions_total: bytes / 256 }
    }

    /// Whether a keyspace may have a list of so many keys.
    pub(crate) fn allow(self, keys: u64, store: StoreKeys) -> bool {
        keys <= self.small / 16
            || (self.is_minor(keys, store) && store.listed_elsewhere + keys <= self.total)
    }

    /// The same in a partition. Long lists leave a quarter of the room to short ones.
    pub(crate) fn allow_in_partition(self, keys: u64, store: StoreKeys) -> bool {
        let quarters = if keys <= self.small / 16 { 4 } else { 3 };
        let has_room = store.listed_elsewhere + keys <= self.partitions_total / 4 * quarters;
        keys <= REVIEW_KEYS || (self.is_minor(keys, store) && has_room)
    }

    fn is_minor(self, keys: u64, store: StoreKeys) -> bool {
        keys <= self.small || keys <= store.all / MINORITY_PARTS
    }
}

impl KeyList {
    /// Returns a dropped list whose size counts in `total`.
    pub(crate) fn counted_in(total: Option<ListTotal>) -> Self {
        Self { total, ..Self::default() }
    }

    /// Makes this the complete list of these keys. No operation runs.
    pub(crate) fn restore(&self, keys: &[ListedKey]) {
        self.begin(Keys { present: Arc::new(keys.iter().copied().collect()), ..Keys::default() });
        // The store may have been opened with less memory.
        self.wants_review.store(!keys.is_empty(), Ordering::Relaxed);
    }

    /// Lets sweeps learn a dropped list. Operations are paused.
    pub(crate) fn begin_learning(&self) {
        self.begin(Keys { learning: Some(Learning::default()), ..Keys::default() });
    }

    /// Ends the learning, and returns the number of keys. Returns `None` unless the state is
    /// `Learned`.
    pub(crate) fn complete(&self) -> Option<u64> {
        let mut keys = lock(&self.keys);
        let keys = keys.as_mut().filter(|keys| keys.state() == ListState::Learned)?;
        keys.learning = None;
        self.note_size(keys);
        Some(keys.present.len() as u64)
    }

    /// Drops the list. Returns the number of keys that it had.
    pub(crate) fn drop_keys(&self) -> u64 {
        let mut keys = lock(&self.keys);
        self.is_on.store(false, Ordering::Relaxed);
        self.set_size(0);
        let dropped = keys.take();
        // Writers need not wait while the memory is freed.
        drop(keys);
        dropped.map_or(0, |keys| keys.present.len() as u64)
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(crate) fn state(&self) -> ListState {
        lock(&self.keys).as_ref().map_or(ListState::Dropped, Keys::state)
    }

    /// The keys that the list holds in memory.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Whether the list has grown since this last returned `true`.
    #[inline]
    pub(crate) fn take_review(&self) -> bool {
        self.wants_review.load(Ordering::Relaxed)
            && self.wants_review.swap(false, Ordering::Relaxed)
    }

    /// Records that a key is present or absent from now on.
    pub(crate) fn set(&self, key: ListedKey, is_present: bool) {
        let mut keys = lock(&self.keys);
        let Some(keys) = keys.as_mut() else { return };
        if is_present {
            Arc::make_mut(&mut keys.present).insert(key);
        } else {
            Arc::make_mut(&mut keys.present).remove(&key);
            if let Some(learning) = &mut keys.learning {
                learning.removed.insert(key);
            }
        }
        self.note_size(keys);
    }

    /// Adds the keys that a sweep has found at these positions, if no earlier position is missing.
    pub(crate) fn learn(
        &self,
        positions: RangeInclusive<u32>,
        found: impl Iterator<Item = ListedKey>,
    ) {
        let mut keys = lock(&self.keys);
        let Some(keys) = keys.as_mut() else { return };
        let Some(learning) = &mut keys.learning else { return };
        if u32::try_from(learning.position).is_ok_and(|position| positions.contains(&position)) {
            Arc::make_mut(&mut keys.present)
                .extend(found.filter(|key| !learning.removed.contains(key)));
            learning.position = u64::from(*positions.end()) + 1;
            self.note_size(keys);
        }
    }

    /// Whether a key is present. Like the following methods, it returns `None` unless the list is
    /// complete.
    pub(crate) fn contains(&self, key: ListedKey) -> Option<bool> {
        self.with_complete(|keys| keys.contains(&key))
    }

    /// The hash of the first key from a position on, if there is one.
    pub(crate) fn first_from(&self, position: u32) -> Option<Option<KeyHash>> {
        let rest = ListedKey::at(position..=u32::MAX);
        self.with_complete(|keys| keys.range(rest).next().map(|key| key.hash()))
    }

    /// The hashes of the keys at these positions.
    pub(crate) fn hashes_at(&self, positions: RangeInclusive<u32>) -> Option<Vec<KeyHash>> {
        let range = ListedKey::at(positions);
        self.with_complete(|keys| keys.range(range).map(|key| key.hash()).collect())
    }

    /// All keys, for a checkpoint.
    pub(crate) fn snapshot(&self) -> Option<ListSnapshot> {
        self.with_complete(Arc::clone)
    }

    fn with_complete<T>(&self, look: impl FnOnce(&ListSnapshot) -> T) -> Option<T> {
        let keys = self.is_on().then(|| lock(&self.keys))?;
        keys.as_ref().filter(|keys| keys.learning.is_none()).map(|keys| look(&keys.present))
    }

    fn begin(&self, mut keys: Keys) {
        self.note_size(&mut keys);
        *lock(&self.keys) = Some(keys);
        self.is_on.store(true, Ordering::Relaxed);
    }

    fn note_size(&self, keys: &mut Keys) {
        let removed = keys.learning.as_ref().map_or(0, |learning| learning.removed.len());
        let size = (keys.present.len() + removed) as u64;
        self.set_size(size);
        keys.reviewed_size = keys.reviewed_size.min(size);
        if size >= keys.reviewed_size + REVIEW_KEYS {
            keys.reviewed_size = size;
            self.wants_review.store(true, Ordering::Relaxed);
        }
    }

    /// The caller holds the lock, or no operation runs.
    fn set_size(&self, size: u64) {
        if let Some(total) = &self.total {
            total.0.fetch_add(size.wrapping_sub(self.size()), Ordering::Relaxed);
        }
        self.size.store(size, Ordering::Relaxed);
    }
}

impl Keys {
    fn state(&self) -> ListState {
        match self.learning.as_ref().map(|learning| u32::try_from(learning.position)) {
            None => ListState::Complete,
            Some(Ok(position)) => ListState::Learning(position.reverse_bits()),
            Some(Err(_)) => ListState::Learned,
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_does_not_teach_a_key_that_was_removed_after_it_looked() {
        let [kept, removed, added] =
            [1, 2, 3].map(|n: u64| ListedKey::new(KeyHash(n << 50 | n), b"key"));
        let list = KeyList::default();
        list.begin_learning();
        list.set(removed, false);
        list.set(added, true);
        list.learn(1 << 31..=u32::MAX, std::iter::empty());
        assert_eq!(list.state(), ListState::Learning(0), "the first half is missing");
        assert_eq!(list.contains(added), None);
        list.learn(0..=u32::MAX, [kept, removed].into_iter());
        assert_eq!(list.complete(), Some(2));
        assert_eq!(list.contains(removed), Some(false));
        assert_eq!(list.first_from(0), Some(Some(KeyHash(1 << 50 | 1))));
    }
}
