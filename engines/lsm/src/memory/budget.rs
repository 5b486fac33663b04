//! [`Budget`]: the limit on all memory that the engine uses.
//!
//! Memtables, the resident parts of tables and the buffers of maintenance jobs take what they need;
//! other options limit them. Cached blocks get the rest, and are evicted when the others grow.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Cached blocks always get this part of the budget: without any, every read would wait for the
/// device.
const BLOCKS_SHARE_MIN: u64 = 16;

/// Memory that is not counted: short-lived buffers, and what the allocator retains. This much of
/// the configured memory is set aside for it, but at most a quarter.
const UNCOUNTED_BYTES: u64 = 24 << 20;
const UNCOUNTED_SHARE_MAX: u64 = 4;

/// What memory is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    Memtables,
    /// The resident parts of open tables: filters and the top levels of their indexes. Also the
    /// [cached values](crate::cache::ValueCache).
    Tables,
    /// Buffers of flushes and compactions.
    Jobs,
    Blocks,
}

#[derive(Debug)]
pub(crate) struct Budget {
    bytes: u64,
    used: [AtomicU64; 4],
    used_in_all: AtomicU64,
}

impl Budget {
    /// A budget for an engine that is to use `bytes` of memory in all.
    pub(crate) fn of_memory(bytes: u64) -> Self {
        Self::new(bytes - UNCOUNTED_BYTES.min(bytes / UNCOUNTED_SHARE_MAX))
    }

    pub(crate) fn new(bytes: u64) -> Self {
        Self { bytes, used: Default::default(), used_in_all: AtomicU64::new(0) }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    fn counter(&self, of: Use) -> &AtomicU64 {
        let [memtables, tables, jobs, blocks] = &self.used;
        match of {
            Use::Memtables => memtables,
            Use::Tables => tables,
            Use::Jobs => jobs,
            Use::Blocks => blocks,
        }
    }

    pub(crate) fn used(&self, of: Use) -> u64 {
        self.counter(of).load(Ordering::Relaxed)
    }

    pub(crate) fn used_in_all(&self) -> u64 {
        self.used_in_all.load(Ordering::Relaxed)
    }

    /// Whether another `bytes` of blocks may be cached.
    #[inline]
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.used_in_all() + bytes <= self.bytes
            || self.used(Use::Blocks) + bytes <= self.bytes / BLOCKS_SHARE_MIN
    }

    /// Counts these bytes as used until the charge is dropped.
    pub(crate) fn charge(self: &Arc<Self>, to: Use, bytes: u64) -> Charge {
        let mut charge = Charge { budget: Arc::clone(self), to, bytes: 0 };
        charge.set(bytes);
        charge
    }
}

/// Bytes that are counted as used.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: Arc<Budget>,
    to: Use,
    bytes: u64,
}

impl Charge {
    /// Changes the number of bytes.
    pub(crate) fn set(&mut self, bytes: u64) {
        let change = bytes.wrapping_sub(self.bytes);
        self.bytes = bytes;
        // A decrease wraps around.
        self.budget.counter(self.to).fetch_add(change, Ordering::Relaxed);
        self.budget.used_in_all.fetch_add(change, Ordering::Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_blocks_get_the_rest_but_always_a_minimum() {
        let budget = Arc::new(Budget::new(1600));
        let mut memtable = budget.charge(Use::Memtables, 600);
        let blocks = budget.charge(Use::Blocks, 900);
        assert!(budget.has_room(100) && !budget.has_room(101));
        memtable.set(2000);
        drop(blocks);
        assert_eq!((budget.used(Use::Memtables), budget.used(Use::Blocks)), (2000, 0));
        assert!(budget.has_room(100) && !budget.has_room(101));
        drop(memtable);
        assert!(budget.has_room(1600));
    }
}
