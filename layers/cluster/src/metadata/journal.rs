//! [`Journal`]: the keys of a catalog's recent changes. With it, comparing two states of a map costs
//! what has changed between them.

use std::sync::Arc;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync;

/// The oldest steps are dropped beyond so many keys.
pub(super) const KEYS_MAX: usize = 8192;

#[derive(Debug, Clone, Default)]
pub(super) struct Journal {
    /// Clones number their further steps alike, so only its address identifies a step.
    steps: RedBlackTreeMapSync<u64, Arc<Vec<Bytes>>>,
    keys: usize,
}

impl Journal {
    pub(super) fn record(&mut self, keys: Vec<Bytes>) {
        if keys.is_empty() {
            return;
        }
        if keys.len() > KEYS_MAX {
            // An empty step, which later states can continue.
            *self = Self::default();
            self.steps.insert_mut(0, Arc::new(Vec::new()));
            return;
        }
        while self.keys > KEYS_MAX
            && let Some((&oldest, step)) = self.steps.first()
        {
            self.keys -= step.len();
            self.steps.remove_mut(&oldest);
        }
        let number = self.steps.last().map_or(0, |(last, _)| last + 1);
        self.keys += keys.len();
        self.steps.insert_mut(number, keys.into());
    }

    /// The keys written since `earlier`, in order. `None` unless this journal continues that one.
    pub(super) fn keys_since(&self, earlier: &Self) -> Option<Vec<&Bytes>> {
        let (number, step) = earlier.steps.last()?;
        if !Arc::ptr_eq(self.steps.get(number)?, step) {
            return None;
        }
        let later = self.steps.range(number + 1..);
        let mut keys: Vec<_> = later.flat_map(|(_, step)| step.iter()).collect();
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}
