//! What a store has done for regions since it became a primary.

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Raises the number.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// Returns the number.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of `INFO regions`.
#[derive(Debug, Default)]
pub struct Counters {
    /// Joins that met a concurrent change of the same element.
    pub conflicts: Counter,
    /// Writes that this store made to complete a merge.
    pub repairs: Counter,
    /// Merges that this store has sent to their end.
    pub merges: Counter,
    /// Copies that this store has received to their end.
    pub copies: Counter,
    /// Bytes sent on links, after compression.
    pub sent_bytes: Counter,
    /// Bytes received on links.
    pub received_bytes: Counter,
}
