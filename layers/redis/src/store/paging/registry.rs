//! [`Registry`]: the collections that have pages, by id, by the key of their head and by expiry.
//!
//! It only tells the [reclaimer](super::reclaimer) where to look. So it may be out of date: the
//! stored heads and owner records decide.
//!
//! Lock order: `entries` is a leaf.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::lock;

use crate::concurrency::key_name::KeyHash;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::OWNERS;

/// The filter has a bit for each value of so many high bits of a hash.
const FILTER_BITS_LOG2: u32 = 16;

/// The collections that have pages.
#[derive(Default)]
pub(crate) struct Registry {
    entries: Mutex<Entries>,
    /// The hashes that owners may have. This keeps most writers of other keys away from the mutex.
    /// Every write looks here, so it is small enough to stay in the processor's cache.
    owner_filter: OnceLock<Box<[AtomicU64]>>,
}

impl Registry {
    /// Whether no collection has had pages since the store was opened, as far as is known.
    #[inline]
    pub(super) fn is_unused(&self) -> bool {
        self.owner_filter.get().is_none()
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.entries).by_id.len()
    }

    /// Adds a collection, and returns whether it is new.
    pub(crate) fn add(&self, id: CollectionId) -> bool {
        let words = (1 << FILTER_BITS_LOG2) / u64::BITS;
        self.owner_filter.get_or_init(|| (0..words).map(|_| AtomicU64::new(0)).collect());
        let mut entries = lock(&self.entries);
        let len = entries.by_id.len();
        entries.by_id.entry(id).or_default();
        entries.by_id.len() > len
    }

    pub(crate) fn remove(&self, id: CollectionId) {
        let mut entries = lock(&self.entries);
        self.replace_owner(&mut entries, id, None);
        entries.replace_expiry(id, None);
        entries.by_id.remove(&id);
    }

    pub(crate) fn set_owner(&self, id: CollectionId, key: &[u8]) {
        self.replace_owner(&mut lock(&self.entries), id, Some(hash_of(key)));
    }

    pub(crate) fn set_expiry(&self, id: CollectionId, expire_at: Option<UnixMillis>) {
        lock(&self.entries).replace_expiry(id, expire_at);
    }

    /// Returns the first collection from an id on, or else the first of all.
    pub(super) fn next_from(&self, id: CollectionId) -> Option<CollectionId> {
        let by_id = &lock(&self.entries).by_id;
        by_id.range(id..).next().or(by_id.first_key_value()).map(|(id, _)| *id)
    }

    /// Returns the collections whose heads were last seen under this key, in any database.
    pub(super) fn owned_by(&self, key: &[u8]) -> Vec<CollectionId> {
        let hash = hash_of(key);
        if self.bit_of(hash).is_none_or(|(word, bit)| word.load(Ordering::SeqCst) & bit == 0) {
            return Vec::new();
        }
        let owned = (hash, CollectionId::MIN)..=(hash, CollectionId::MAX);
        lock(&self.entries).by_owner.range(owned).map(|(_, id)| *id).collect()
    }

    /// Returns up to `count` collections whose heads have expired, and forgets their expiries.
    pub(super) fn take_expired(&self, now: UnixMillis, count: usize) -> Vec<CollectionId> {
        let mut entries = lock(&self.entries);
        let expired = entries.by_expiry.range(..=(now, CollectionId::MAX));
        let expired: Vec<_> = expired.take(count).map(|(_, id)| *id).collect();
        expired.iter().for_each(|id| entries.replace_expiry(*id, None));
        expired
    }

    fn replace_owner(&self, entries: &mut Entries, id: CollectionId, owner: Option<KeyHash>) {
        let Some(head) = entries.by_id.get_mut(&id).filter(|head| head.owner != owner) else {
            return;
        };
        if let Some(old) = std::mem::replace(&mut head.owner, owner) {
            entries.by_owner.remove(&(old, id));
            self.update_filter(entries, old);
        }
        if let Some(new) = owner {
            entries.by_owner.insert((new, id));
            self.update_filter(entries, new);
        }
    }

    /// Makes the bit of a hash say whether any owner has it.
    fn update_filter(&self, entries: &Entries, hash: KeyHash) {
        let Some((word, bit)) = self.bit_of(hash) else { return };
        let low_bits = u64::MAX >> FILTER_BITS_LOG2;
        let first = (KeyHash(hash.0 & !low_bits), CollectionId::MIN);
        let last = (KeyHash(hash.0 | low_bits), CollectionId::MAX);
        match entries.by_owner.range(first..=last).next() {
            Some(_) => word.fetch_or(bit, Ordering::SeqCst),
            None => word.fetch_and(!bit, Ordering::SeqCst),
        };
    }

    #[inline]
    fn bit_of(&self, hash: KeyHash) -> Option<(&AtomicU64, u64)> {
        let index = (hash.0 >> (u64::BITS - FILTER_BITS_LOG2)) as usize;
        Some((&self.owner_filter.get()?[index / 64], 1 << (index % 64)))
    }
}

#[derive(Default)]
struct Entries {
    by_id: BTreeMap<CollectionId, Head>,
    by_owner: BTreeSet<(KeyHash, CollectionId)>,
    by_expiry: BTreeSet<(UnixMillis, CollectionId)>,
}

impl Entries {
    fn replace_expiry(&mut self, id: CollectionId, expire_at: Option<UnixMillis>) {
        let Some(head) = self.by_id.get_mut(&id) else { return };
        if let Some(old) = std::mem::replace(&mut head.expire_at, expire_at) {
            self.by_expiry.remove(&(old, id));
        }
        self.by_expiry.extend(expire_at.map(|at| (at, id)));
    }
}

/// What was last seen of a collection's head.
#[derive(Default)]
struct Head {
    owner: Option<KeyHash>,
    expire_at: Option<UnixMillis>,
}

/// An owner record names no database, so the hash depends on none.
fn hash_of(owner: &[u8]) -> KeyHash {
    KeyHash::of(OWNERS, owner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_found_after_another_one_of_its_bit_has_gone() {
        let bit = |key: &[u8]| hash_of(key).0 >> (u64::BITS - FILTER_BITS_LOG2);
        let other = (0_u32..).map(u32::to_le_bytes).find(|it| bit(it) == bit(b"owner")).unwrap();
        let registry = Registry::default();
        for (id, key) in [(1, b"owner".as_slice()), (2, &other)] {
            registry.add(id);
            registry.set_owner(id, key);
        }
        registry.remove(2);
        assert_eq!(registry.owned_by(b"owner"), [1]);
        registry.remove(1);
        let (word, _) = registry.bit_of(hash_of(b"owner")).unwrap();
        assert_eq!(word.load(Ordering::SeqCst), 0);
    }
}
