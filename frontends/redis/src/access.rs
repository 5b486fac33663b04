//! When and how often keys were accessed. OBJECT IDLETIME, OBJECT FREQ and the eviction policies
//! use it.
//!
//! The store's [`AccessTable`] holds the 32,768 latest keys until it is told to
//! [reserve](Store::reserve_accesses) more.

#[cfg(doc)]
use ferrokit_engine::eviction::AccessTable;
pub use ferrokit_engine::eviction::FrequencyOptions;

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
