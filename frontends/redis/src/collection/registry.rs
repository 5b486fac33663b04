//! [`Registry`]: the collections that have pages, by id, by the key of their head and by expiry.
//!
//! It only tells the [reclaimer](super::reclaim) where to look. So it may be out of date: the
//! stored heads and owner records decide.
//!
//! Lock order: `entries` is a leaf.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use ferrokit_engine::UnixMillis;

use super::header::CollectionId;
use crate::key_name::KeyHash;
use crate::keyspaces::OWNERS;

const OWNER_COUNTS: usize = 1 << 16;

/// The collections that have pages.
#[derive(Default)]
pub(super) struct Registry {
    entries: Mutex<Entries>,
    /// The owners, counted by the low bits of their hashes. This keeps most writers of other keys
    /// away from the mutex.
    owner_counts: OnceLock<Box<[AtomicU32]>>,
}

#[derive(Default)]
struct Entries {
    by_id: BTreeMap<CollectionId, Head>,
    by_owner: BTreeSet<(KeyHash, CollectionId)>,
    by_expiry: BTreeSet<(UnixMillis, CollectionId)>,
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

impl Registry {
    /// Whether no collection has had pages since the store was opened, as far as is known.
    #[inline]
    pub(super) fn is_unused(&self) -> bool {
        self.owner_counts.get().is_none()
    }

    pub(super) fn len(&self) -> usize {
        self.entries().by_id.len()
    }

    /// Adds a collection, and returns whether it is new.
    pub(super) fn add(&self, id: CollectionId) -> bool {
        self.owner_counts.get_or_init(|| (0..OWNER_COUNTS).map(|_| AtomicU32::new(0)).collect());
        let mut entries = self.entries();
        let len = entries.by_id.len();
        entries.by_id.entry(id).or_default();
        entries.by_id.len() > len
    }

    pub(super) fn remove(&self, id: CollectionId) {
        let mut entries = self.entries();
        self.replace_owner(&mut entries, id, None);
        entries.replace_expiry(id, None);
        entries.by_id.remove(&id);
    }

    pub(super) fn set_owner(&self, id: CollectionId, key: &[u8]) {
        self.replace_owner(&mut self.entries(), id, Some(hash_of(key)));
    }

    pub(super) fn set_expiry(&self, id: CollectionId, expire_at: Option<UnixMillis>) {
        self.entries().replace_expiry(id, expire_at);
    }

    /// Returns the first collection from an id on, or else the first of all.
    pub(super) fn next_from(&self, id: CollectionId) -> Option<CollectionId> {
        let by_id = &self.entries().by_id;
        by_id.range(id..).next().or(by_id.first_key_value()).map(|(id, _)| *id)
    }

    /// Returns the collections whose heads were last seen under this key, in any database.
    pub(super) fn owned_by(&self, key: &[u8]) -> Vec<CollectionId> {
        let hash = hash_of(key);
        if self.owner_count(hash).is_none_or(|count| count.load(Ordering::SeqCst) == 0) {
            return Vec::new();
        }
        let owned = (hash, CollectionId::MIN)..=(hash, CollectionId::MAX);
        self.entries().by_owner.range(owned).map(|(_, id)| *id).collect()
    }

    /// Returns up to `count` collections whose heads have expired, and forgets their expiries.
    pub(super) fn take_expired(&self, now: UnixMillis, count: usize) -> Vec<CollectionId> {
        let mut entries = self.entries();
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
            self.owner_count(old).inspect(|count| _ = count.fetch_sub(1, Ordering::SeqCst));
        }
        if let Some(new) = owner {
            entries.by_owner.insert((new, id));
            self.owner_count(new).inspect(|count| _ = count.fetch_add(1, Ordering::SeqCst));
        }
    }

    fn owner_count(&self, hash: KeyHash) -> Option<&AtomicU32> {
        self.owner_counts.get().map(|counts| &counts[hash.0 as usize % OWNER_COUNTS])
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
