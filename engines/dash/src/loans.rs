//! [`Loans`]: counts the readers that borrow an editable value, so that no edit changes it.
//!
//! A reader takes a loan and then validates its bucket. A writer latches the bucket and then looks
//! for loans. Both modify the same counter, so the later one sees what the earlier one did before:
//! the writer sees the loan, or the reader sees the latch.

use std::sync::atomic::{AtomicU32, Ordering};

use crate::table::lock::pause;

/// Records share this many counters. A shared counter only costs a wait or a copy.
const COUNTERS: usize = 256;

pub(crate) struct Loans([AtomicU32; COUNTERS]);

/// While it exists, the record's value is not edited in place.
pub(crate) struct Loan<'a>(&'a AtomicU32);

impl Loans {
    pub(crate) fn new() -> Self {
        Self([const { AtomicU32::new(0) }; COUNTERS])
    }

    pub(crate) fn take(&self, record: u64) -> Loan<'_> {
        let counter = self.counter(record);
        counter.fetch_add(1, Ordering::AcqRel);
        Loan(counter)
    }

    /// Whether no reader borrows the record, whose bucket the caller has latched. The wait is
    /// limited, because a reader of several keys may itself wait for that latch.
    pub(crate) fn are_returned(&self, record: u64, attempts: u32) -> bool {
        (0..=attempts).any(|attempt| {
            if attempt > 0 {
                pause(attempt);
            }
            self.counter(record).fetch_add(0, Ordering::AcqRel) == 0
        })
    }

    fn counter(&self, record: u64) -> &AtomicU32 {
        &self.0[(record.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as usize % COUNTERS]
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}
