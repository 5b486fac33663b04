//! When and how often keys were accessed. OBJECT IDLETIME, OBJECT FREQ and the eviction policies
//! use it.
//!
//! The store's [`AccessTable`] holds up to 32,768 keys until it is told to
//! [reserve](Store::reserve_accesses) more.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_engine::eviction::{AccessTable, FrequencyOptions, VictimSearch};
use smallvec::SmallVec;

use super::Store;
use crate::concurrency::key_name::KeyHash;

/// The accesses of keys, and the search for the keys to evict.
pub(super) struct Accesses {
    table: Option<AccessTable>,
    victims: VictimSearch,
    /// The packed [`FrequencyOptions`], or 0.
    counts_frequencies: AtomicU32,
    opened_at: Duration,
}

impl Accesses {
    pub(super) fn new(table: Option<AccessTable>, opened_at: Duration) -> Self {
        Self {
            table,
            victims: VictimSearch::default(),
            counts_frequencies: AtomicU32::new(0),
            opened_at,
        }
    }
}

impl Store {
    /// Makes room for the accesses of so many keys.
    #[inline]
    pub fn reserve_accesses(&self, keys: u64) {
        if let Some(accesses) = &self.accesses.table {
            accesses.reserve(keys);
        }
    }

    /// Loads what the store keeps about these keys into the processor's cache, so that the misses of
    /// the commands that follow overlap.
    pub fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) {
        let hashes = self.prefetch_accesses(keyspace, keys);
        self.stripes().prefetch(&hashes);
    }

    /// Loads the last accesses of these keys into the processor's cache. Returns their hashes.
    pub(crate) fn prefetch_accesses(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
    ) -> SmallVec<[KeyHash; 32]> {
        let hashes: SmallVec<_> = keys.iter().map(|key| KeyHash::of(keyspace, key)).collect();
        if let Some(accesses) = &self.accesses.table {
            accesses.prefetch(hashes.iter().map(|hash: &KeyHash| hash.0));
        }
        hashes
    }

    /// Records an access of a key that is present.
    #[inline]
    pub(crate) fn note_access(&self, hash: KeyHash) {
        let Some(accesses) = &self.accesses.table else { return };
        match self.frequency_counting() {
            None => accesses.note(hash.0),
            Some(options) => accesses.count(hash.0, options, &*self.env().random),
        }
    }

    /// Forgets the accesses of a key that a command has deleted.
    #[inline]
    pub(crate) fn forget_accesses(&self, hash: KeyHash) {
        if let Some(accesses) = &self.accesses.table {
            accesses.forget(hash.0);
        }
    }

    /// Updates the time of accesses, and drops idle resident pages. Call it at least once a second.
    /// Eviction cannot tell the accesses between two calls apart.
    pub fn tick(&self) {
        self.drop_idle_pages();
        if let Some(accesses) = &self.accesses.table {
            accesses.tick(self.env().clock.monotonic().saturating_sub(self.accesses.opened_at));
        }
    }

    /// Turns the counting of accesses on or off, for the LFU policies.
    pub fn set_frequency_counting(&self, options: Option<FrequencyOptions>) {
        let bits = options.map_or(0, |options| {
            1 << 31 | options.log_factor.min(0x7FFF) << 16 | options.decay_minutes.min(0xFFFF)
        });
        self.accesses.counts_frequencies.store(bits, Ordering::Relaxed);
    }

    /// The options of the counting, if it is on.
    pub fn frequency_counting(&self) -> Option<FrequencyOptions> {
        match self.accesses.counts_frequencies.load(Ordering::Relaxed) {
            0 => None,
            bits => Some(FrequencyOptions {
                log_factor: bits >> 16 & 0x7FFF,
                decay_minutes: bits & 0xFFFF,
            }),
        }
    }

    #[inline]
    pub(crate) fn access_table(&self) -> Option<&AccessTable> {
        self.accesses.table.as_ref()
    }

    #[inline]
    pub(crate) fn victims(&self) -> &VictimSearch {
        &self.accesses.victims
    }
}
