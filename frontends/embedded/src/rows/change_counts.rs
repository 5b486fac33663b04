//! [`ChangeCounts`]: tells a stream that the rows which it has read ahead may be out of date.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// How often a transaction has changed each of its tables.
#[derive(Default)]
pub(crate) struct ChangeCounts(Mutex<BTreeMap<Bytes, usize>>);

impl ChangeCounts {
    pub(crate) fn note_change(&self, table: &Bytes) {
        *self.lock().entry(table.clone()).or_default() += 1;
    }

    /// A rollback may change every table that was changed before.
    pub(crate) fn note_rollback(&self) {
        self.lock().values_mut().for_each(|count| *count += 1);
    }

    pub(crate) fn of(&self, table: &[u8]) -> usize {
        self.lock().get(table).copied().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Bytes, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
