//! [`Handover`]: switches to a new log segment before the previous segment is synced.
//!
//! A segment's final name, `log-<start>`, proves that everything before it is synced. Until then
//! the successor is named `next-<start>`, which proves nothing. Writers at
//! [`Os`](ferrokit_engine::Durability) do not wait for the rename. Only the last segment can be in
//! this state.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, Result};
use ferrokit_primitives::lock;

use super::store::Store;
use crate::fs::File;

/// The work that remains before a successor gets its final name.
struct Due {
    /// The previous segment, unless it is already synced.
    unsynced: Option<Arc<dyn File>>,
    successor: Arc<dyn File>,
    start: u64,
    /// A failed sync is never retried, because a retry might succeed without writing anything.
    failure: Option<Error>,
}

pub(super) struct Handover {
    store: Arc<Store>,
    due: Mutex<Option<Due>>,
    /// Whether a successor still lacks its final name.
    is_due: AtomicBool,
}

impl Handover {
    pub(super) fn new(store: Arc<Store>) -> Self {
        Self { store, due: Mutex::new(None), is_due: AtomicBool::new(false) }
    }

    /// Begins the handover to a successor. The previous handover must be finished.
    pub(super) fn begin(
        &self,
        unsynced: Option<Arc<dyn File>>,
        successor: Arc<dyn File>,
        start: u64,
    ) {
        *lock(&self.due) = Some(Due { unsynced, successor, start, failure: None });
        self.is_due.store(true, Ordering::Release);
    }

    /// Returns whether the last segment lacks its final name. If so, its predecessor must not be
    /// trimmed.
    pub(super) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Acquire)
    }

    /// Syncs everything before a pending successor, and gives the successor its final name. Waits
    /// if another thread is already doing so. Returns the successor's start, or `None` if no
    /// handover was pending.
    ///
    /// # Errors
    /// `Io`, for this caller and all later ones.
    pub(super) fn finish(&self) -> Result<Option<u64>> {
        let mut guard = lock(&self.due);
        let Some(due) = &mut *guard else { return Ok(None) };
        if let Some(failure) = &due.failure {
            return Err(failure.clone());
        }
        let start = due.start;
        let synced = match &due.unsynced {
            Some(file) => file.sync_data().wait(),
            None => Ok(()),
        };
        match synced.and_then(|()| self.store.name_successor(&due.successor, start)) {
            Ok(()) => {
                *guard = None;
                self.is_due.store(false, Ordering::Release);
            }
            Err(error) => {
                due.failure = Some(error.clone());
                return Err(error);
            }
        }
        Ok(Some(start))
    }
}
