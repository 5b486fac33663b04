//! Keeps the keys that a transaction has used from expiring while its time is frozen.
//!
//! The engine's clock goes on, so the transaction needs a copy of a value before that expires. It
//! puts off the copy of a long value until the last second, and most transactions end before then.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use ferrokit_engine::{Entry, KeyspaceId, ReadOptions, UnixMillis};
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::Overlay;
use crate::concurrency::key_name::KeyName;
use crate::store::Store;

/// So many keys are searched one by one.
const SEARCHED_KEYS: usize = 2;

/// The keys with an expiry that were read in frozen time, and not copied.
#[derive(Debug, Default)]
pub(crate) struct Uncopied {
    /// Most transactions have no more.
    first: SmallVec<[KeyName; SEARCHED_KEYS]>,
    further: BTreeSet<KeyName>,
    by_expiry: BinaryHeap<Reverse<(UnixMillis, KeyName)>>,
}

impl Uncopied {
    /// A value is copied this long before it expires, at the latest.
    pub(crate) const MARGIN_MILLIS: u64 = 1000;

    pub(crate) fn insert(&mut self, keyspace: KeyspaceId, key: &[u8], expire_at: UnixMillis) {
        if self.contains(keyspace, key) {
            return;
        }
        let name = KeyName::new(keyspace, key);
        self.by_expiry.push(Reverse((expire_at, name.clone())));
        if self.first.len() < SEARCHED_KEYS {
            self.first.push(name);
        } else {
            self.further.insert(name);
        }
    }

    #[inline]
    pub(crate) fn contains(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.first.iter().any(|name| name.is(keyspace, key))
            || !self.further.is_empty() && self.further.contains(&KeyName::new(keyspace, key))
    }

    pub(super) fn is_due(&self, store: &Store) -> bool {
        let first = self.by_expiry.peek();
        first.is_some_and(|Reverse((at, _))| *at <= store.now().plus(Self::MARGIN_MILLIS))
    }
}

impl Overlay {
    /// Makes the transaction independent of the stored values that are about to expire.
    pub(super) async fn copy_expiring(&mut self, store: &Store) -> Result<()> {
        while self.uncopied.is_due(store)
            && let Some(Reverse((_, name))) = self.uncopied.by_expiry.pop()
        {
            self.copy_stored(store, &name).await?;
        }
        Ok(())
    }

    async fn copy_stored(&mut self, store: &Store, name: &KeyName) -> Result<()> {
        let KeyName { keyspace, ref key, .. } = *name;
        let engine = store.engine();
        let Some(index) = self.index_of(keyspace, key) else {
            if self.has_room_for_copies() {
                let mut keep = |entry: Entry<'_>| self.keep_copy(keyspace, key, entry);
                engine.get_with(keyspace, key, &ReadOptions::APPLIED, &mut keep).await?;
            }
            return Ok(());
        };
        let pending = &mut self.entries[index];
        if let (None, Some(edited)) = (&pending.value, &pending.edit) {
            let mut value = None;
            let mut copy =
                |entry: Entry<'_>| edited.edit.splices().apply(value.insert(entry.value.to_vec()));
            engine.get_with(keyspace, key, &ReadOptions::APPLIED, &mut copy).await?;
            pending.value = value.map(Into::into);
        }
        if pending.value.is_some() {
            pending.edit = None;
        }
        Ok(())
    }
}
