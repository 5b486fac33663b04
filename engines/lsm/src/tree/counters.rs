//! Counters of events. The engine's statistics report them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::config::LEVELS;

/// What compactions wrote into a level. Flushes are counted apart.
#[derive(Debug, Default)]
pub(crate) struct LevelCounters {
    /// Bytes of the inputs of these compactions.
    pub(crate) read_bytes: AtomicU64,
    /// Bytes of their outputs.
    pub(crate) written_bytes: AtomicU64,
    /// Tables that were moved into the level without being rewritten.
    pub(crate) moved_tables: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) levels: [LevelCounters; LEVELS],
    pub(crate) flushes: AtomicU64,
    pub(crate) flushed_bytes: AtomicU64,
    pub(crate) compactions: AtomicU64,
    pub(crate) slowed_writes: AtomicU64,
    pub(crate) slowed_micros: AtomicU64,
    pub(crate) stopped_writes: AtomicU64,
    pub(crate) expired_keys: AtomicU64,
    pub(crate) cold_reads: AtomicU64,
}

/// Adds one.
pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
