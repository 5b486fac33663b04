//! [`ValueCache`]: the long values of which parts were read last.
//!
//! A value in the value log is one compressed block with one checksum. Without this cache, each
//! read of a few bytes would decode all of it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;

use crate::memory::budget::{Budget, Charge, Use};

const VALUES_MAX: usize = 64;
/// The values may take this part of the budget together.
const SHARE: u64 = 8;
/// A single value may take this part.
const SINGLE_SHARE: u64 = 2;

#[derive(Default)]
pub(crate) struct ValueCache {
    /// The most recently used first.
    values: Mutex<VecDeque<Cached>>,
}

struct Cached {
    /// The number of the value file, and the offset in it.
    place: (u64, u64),
    value: Arc<[u8]>,
    is_used: bool,
    _charge: Charge,
}

impl ValueCache {
    /// Whether a value of this length may be cached.
    pub(crate) fn admits(len: usize, budget: &Budget) -> bool {
        len as u64 <= budget.bytes() / SINGLE_SHARE
    }

    /// Drops the values that were not read since the previous call.
    pub(crate) fn drop_unused(&self) {
        lock(&self.values).retain_mut(|cached| std::mem::take(&mut cached.is_used));
    }

    pub(crate) fn get(&self, place: (u64, u64)) -> Option<Arc<[u8]>> {
        let mut values = lock(&self.values);
        let index = values.iter().position(|cached| cached.place == place)?;
        let cached = values.remove(index)?;
        let value = Arc::clone(&cached.value);
        values.push_front(Cached { is_used: true, ..cached });
        Some(value)
    }

    pub(crate) fn insert(
        &self,
        place: (u64, u64),
        value: Arc<[u8]>,
        budget: &Arc<Budget>,
    ) -> Arc<[u8]> {
        let _charge = budget.charge(Use::Tables, value.len() as u64);
        let mut values = lock(&self.values);
        values.push_front(Cached { place, value: Arc::clone(&value), is_used: true, _charge });
        let mut bytes = 0;
        let fitting = values.iter().take_while(|cached| {
            bytes += cached.value.len() as u64;
            bytes <= budget.bytes() / SHARE
        });
        let kept = fitting.count().clamp(1, VALUES_MAX);
        values.truncate(kept);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::{BlockCache, BlockPosition, Slots};

    #[test]
    fn an_unused_value_gives_way_to_blocks_without_a_flush() {
        let budget = Arc::new(Budget::new(16 << 10));
        let cache = BlockCache::new(Arc::clone(&budget));
        let slots = Arc::new(Slots::new(200, false));
        for file in [1, 2] {
            cache.values.insert((file, 0), [0; 1000].into(), &budget);
        }
        for index in 0..200 {
            cache.insert(&slots, BlockPosition::below_top(index), &[0; 400]);
            assert!(cache.values.get((1, 0)).is_some());
        }
        assert!(cache.values.get((2, 0)).is_none());
    }
}
