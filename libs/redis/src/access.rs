//! When and how often keys were accessed. OBJECT IDLETIME, OBJECT FREQ and the eviction policies
//! use it.
//!
//! The store's [`AccessTable`] holds up to 32,768 keys until it is told to
//! [reserve](Store::reserve_accesses) more.

use ferrokit_engine::KeyspaceId;
#[cfg(doc)]
use ferrokit_engine::eviction::AccessTable;
pub use ferrokit_engine::eviction::FrequencyOptions;
use smallvec::SmallVec;

use crate::store::Store;
use crate::stripes::KeyHash;

impl Store {
    /// Makes room for the accesses of so many keys.
    #[inline]
    pub fn reserve_accesses(&self, keys: u64) {
        if let Some(accesses) = &self.accesses {
            accesses.reserve(keys);
        }
    }

    /// Loads what the store keeps about these keys into the processor's cache, so that the misses of
    /// the commands that follow overlap.
    pub fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) {
        let hashes = self.prefetch_accesses(keyspace, keys);
        self.stripes.prefetch(&hashes);
    }

    /// Loads the last accesses of these keys into the processor's cache. Returns their hashes.
    pub(crate) fn prefetch_accesses(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
    ) -> SmallVec<[KeyHash; 32]> {
        let hashes: SmallVec<_> = keys.iter().map(|key| KeyHash::of(keyspace, key)).collect();
        if let Some(accesses) = &self.accesses {
            accesses.prefetch(hashes.iter().map(|hash: &KeyHash| hash.0));
        }
        hashes
    }

    /// Records an access of a key that is present.
    #[inline]
    pub(crate) fn note_access(&self, hash: KeyHash) {
        let Some(accesses) = &self.accesses else { return };
        match self.frequency_counting() {
            None => accesses.note(hash.0),
            Some(options) => accesses.count(hash.0, options, &*self.env().random),
        }
    }

    /// Forgets the accesses of a key that a command has deleted.
    #[inline]
    pub(crate) fn forget_accesses(&self, hash: KeyHash) {
        if let Some(accesses) = &self.accesses {
            accesses.forget(hash.0);
        }
    }
}
