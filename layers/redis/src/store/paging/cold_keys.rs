//! [`ColdKeys`]: the collections whose writers should [read ahead](crate::read_ahead).

use std::sync::atomic::{AtomicU8, Ordering};

use ferrokit_engine::KeyspaceId;

use crate::concurrency::key_name::KeyHash;
use crate::store::Store;

/// Keys that share a counter make each other read ahead for nothing.
const COUNTERS: usize = 256;
/// So many writes read ahead after a page has come from a device.
const WRITES_AFTER_WAIT: u8 = 32;

/// The collections whose pages have lately come from a device.
pub(crate) struct ColdKeys(Box<[AtomicU8]>);

impl ColdKeys {
    #[inline]
    fn counter(&self, hash: KeyHash) -> &AtomicU8 {
        &self.0[hash.0 as usize % COUNTERS]
    }
}

impl Default for ColdKeys {
    fn default() -> Self {
        Self((0..COUNTERS).map(|_| AtomicU8::new(0)).collect())
    }
}

impl Store {
    /// Whether the next write of a collection should [read ahead](Self::read_ahead). Call it once
    /// for each write.
    #[inline]
    pub fn should_read_ahead(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let counter = self.paging.cold_keys.counter(KeyHash::of(keyspace, key));
        let Some(left) = counter.load(Ordering::Relaxed).checked_sub(1) else { return false };
        counter.store(left, Ordering::Relaxed);
        true
    }

    /// Records that a page of a collection has come from a device.
    pub(crate) fn note_cold_page(&self, key: KeyHash) {
        self.paging.cold_keys.counter(key).store(WRITES_AFTER_WAIT, Ordering::Relaxed);
    }
}
