//! [`ChangeCounts`]: tells a stream that the rows which it has read ahead may be out of date.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use ferrokit_primitives::lock;

/// How often a transaction has changed each of its tables.
#[derive(Default)]
pub(crate) struct ChangeCounts(Mutex<BTreeMap<Bytes, usize>>);

impl ChangeCounts {
    pub(crate) fn note_change(&self, table: &Bytes) {
        *lock(&self.0).entry(table.clone()).or_default() += 1;
    }

    /// A rollback may change every table that was changed before.
    pub(crate) fn note_rollback(&self) {
        lock(&self.0).values_mut().for_each(|count| *count += 1);
    }

    pub(crate) fn of(&self, table: &[u8]) -> usize {
        lock(&self.0).get(table).copied().unwrap_or_default()
    }
}
