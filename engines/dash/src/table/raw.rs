//! Borrows the value of a record without a copy.
//!
//! This module has unsafe code: it makes a plain slice of words that all other code accesses as
//! atomics. A published value changes, or is freed, only under the latch of its home bucket, or
//! after its keyspace was cleared. A long one does so only while it has no [loan](super::loans).

use super::loans::Loan;
use super::lock::Latch;
use super::record::Record;
use crate::pool::Pool;

impl Record {
    /// The value of an entry that was found under `latch`, that of its home bucket. The caller
    /// must be done with it before it commits an edit of this record.
    #[inline]
    pub(crate) fn latched_value<'a>(&self, pool: &'a Pool, _latch: &'a Latch<'_>) -> &'a [u8] {
        // SAFETY: only the holder of the latch stores to the value or frees it, and a clear waits
        // for that writer. Without the latch the space could hold another record: a data race.
        unsafe { pool.region().bytes(self.value_at(), self.value_len()) }
    }

    /// The long value of an entry whose bucket and keyspace were validated after `loan` was taken.
    #[inline]
    pub(crate) fn lent_value<'a>(&self, pool: &'a Pool, _loan: &'a Loan<'_>) -> &'a [u8] {
        assert!(self.is_long(), "writers do not look for loans of a short value");
        // SAFETY: the record was an entry after the loan was taken, so a writer that edits or frees
        // it sees the loan. Before the validation it could be free space that is being written.
        unsafe { pool.region().bytes(self.value_at(), self.value_len()) }
    }
}
