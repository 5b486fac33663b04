//! [`Loans`]: counts the readers that borrow a long value, so that it is neither edited nor freed.
//!
//! A reader takes a loan and then validates its bucket. A writer latches the bucket and then looks
//! for loans. Both modify the same counter, so the later one sees what the earlier one did before:
//! the writer sees the loan, or the reader sees the latch.

use std::sync::atomic::{AtomicU32, Ordering};

use crate::wait::{Backoff, schedule_point};

/// Records share 2 to this power of counters. A shared one only costs a copy, or a later free.
const COUNTER_BITS: u32 = 12;

pub(crate) struct Loans(Box<[AtomicU32]>);

/// While it exists, the record's value stays as it is.
pub(crate) struct Loan<'a>(&'a AtomicU32);

impl Loans {
    pub(crate) fn new() -> Self {
        Self((0..1 << COUNTER_BITS).map(|_| AtomicU32::new(0)).collect())
    }

    pub(crate) fn take(&self, record: u64) -> Loan<'_> {
        let counter = self.counter(record);
        counter.fetch_add(1, Ordering::AcqRel);
        Loan(counter)
    }

    /// Whether no reader borrows a record that is latched or unreachable.
    pub(crate) fn are_returned(&self, record: u64) -> bool {
        self.counter(record).fetch_add(0, Ordering::AcqRel) == 0
    }

    /// As [`are_returned`](Self::are_returned), after a wait. The wait is limited, because a reader
    /// of several keys may itself wait for the caller's latch.
    pub(crate) fn are_returned_within(&self, record: u64, pauses: usize) -> bool {
        let mut backoff = Backoff::default();
        for _ in 0..pauses {
            if self.are_returned(record) {
                return true;
            }
            backoff.pause();
        }
        self.are_returned(record)
    }

    fn counter(&self, record: u64) -> &AtomicU32 {
        schedule_point();
        &self.0[(record.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - COUNTER_BITS)) as usize]
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}
