//! When the index doubles, and which thread begins that.
//!
//! Without a data directory, the writer that finds the index crowded begins at once. With a data
//! directory the index shares the memory with the pages. The writer then asks the upkeep job, which
//! evicts pages first. Writers and the upkeep job migrate the buckets together: see
//! [`index`](crate::index).

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::Progress;

use super::more_if;
use crate::config::BUCKET_BYTES;
use crate::epoch::Guard;
use crate::index::table::Table;
use crate::index::{Growth, GrowthPause};
use crate::primitive::{Backoff, Ordering};
use crate::store::Store;
use crate::store::tiers::Tiers;

/// The buckets that one step migrates.
const BUCKETS_PER_STEP: u64 = 1024;

/// The task that finishes a growth, and warns when the index cannot grow any further.
#[derive(Default)]
pub(super) struct IndexGrowth {
    has_warned: bool,
}

impl IndexGrowth {
    pub(super) fn step(&mut self, store: &Store) -> Progress {
        let guard = store.epochs.enter();
        // Otherwise the cold index makes room.
        let is_resident = store.log.begin_page() == store.log.head_page();
        if !self.has_warned && is_resident && store.index.is_nearly_full(&guard) {
            self.has_warned = true;
            tracing::warn!(
                index_max = store.index.primaries_max() * BUCKET_BYTES,
                "the index is nearly full: it goes on taking keys, but reads of them will look at more \
                 records; give the engine more memory, or a larger index_max"
            );
        }
        more_if(store.index.help_grow(BUCKETS_PER_STEP, store, &guard))
    }
}

impl Store {
    /// Begins to double the index. With a directory, asks the upkeep job to do so.
    #[cold]
    pub(crate) fn want_growth(&self, guard: &Guard<'_>) {
        if !self.ask_for_growth()
            && self.index.start_growth(guard).is_ok_and(|growth| growth == Growth::Begun)
        {
            self.want_upkeep();
        }
    }

    /// Asks the upkeep job to free memory and double the index. Returns `false` without a
    /// directory, and during recovery.
    pub(crate) fn ask_for_growth(&self) -> bool {
        match &self.tiers {
            Some(tiers) if tiers.journal.get().is_some() => {
                if !tiers.job.wants_growth.load(Ordering::Relaxed)
                    && !tiers.job.wants_growth.swap(true, Ordering::AcqRel)
                {
                    tiers.job.wake();
                }
                true
            }
            _ => false,
        }
    }

    /// Waits until the index has begun to grow.
    ///
    /// # Errors
    /// A failure of the upkeep job; `Poisoned`, `Closed`.
    pub(crate) async fn wait_for_growth(&self) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let before = tiers.job.failure_count();
        // The job may have gone to sleep on a failure since the growth was requested.
        tiers.job.wake();
        let look = || match tiers.job.wants_growth.load(Ordering::Acquire) {
            true => tiers.job.check_failure_since(before).map(|()| None),
            false => Ok(Some(())),
        };
        tiers.wait_until(look).await
    }

    /// Doubles the index, if that is wanted and no checkpoint needs it as it is.
    pub(crate) fn grow_if_wanted(&self, tiers: &Tiers) -> Result<()> {
        if tiers.job.wants_growth.load(Ordering::Acquire)
            && self.index.start_growth(&self.epochs.enter())? != Growth::Paused
        {
            tiers.job.wants_growth.store(false, Ordering::Release);
            self.want_upkeep();
        }
        Ok(())
    }

    /// Returns the index's table, and a guard that keeps it from growing. If the index is growing,
    /// migrates some buckets and returns `None`.
    pub(crate) fn try_pause_growth(&self) -> Option<(Arc<Table>, GrowthPause)> {
        let guard = self.epochs.enter();
        let paused = self.index.pause_growth(&guard);
        if paused.is_none() {
            self.index.help_grow(BUCKETS_PER_STEP, self, &guard);
        }
        paused
    }

    /// Makes room in the index: finishes a growth under way, or begins one. Returns `false` if the
    /// caller must wait for the upkeep job to begin it. The caller is in no epoch.
    ///
    /// # Errors
    /// `OutOfSpace` if the system does not have the memory.
    pub(crate) fn grow_index(&self) -> Result<bool> {
        {
            let guard = self.epochs.enter();
            if !self.index.is_growing(&guard) {
                if self.ask_for_growth() {
                    return Ok(false);
                }
                if self.index.start_growth(&guard)? == Growth::Begun {
                    self.want_upkeep();
                }
                return Ok(true);
            }
        }
        let mut backoff = Backoff::default();
        loop {
            let guard = self.epochs.enter();
            if !self.index.help_grow(BUCKETS_PER_STEP, self, &guard) {
                return Ok(true);
            }
            drop(guard);
            // A bucket that is left may be latched by a batch.
            backoff.wait();
        }
    }
}
