//! [`Usage`]: what a tenant has used since it was created.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::system::lock;

/// The name of each counter, which is also that of its stored field, and what it counts.
pub const COUNTERS: [(&str, &str); 5] = [
    ("commands", "Commands that its clients have sent"),
    ("request_bytes", "Bytes of those commands"),
    ("reply_bytes", "Bytes of their replies"),
    ("busy_nanoseconds", "Time that workers have spent on them"),
    ("throttled", "Times that a client had to wait for MAXOPS"),
];

/// In the order of [`COUNTERS`].
pub(crate) type Counts = [u64; COUNTERS.len()];

/// What one batch of a client's requests has used.
pub struct Work {
    pub commands: u64,
    pub request_bytes: u64,
    pub reply_bytes: u64,
    pub time: Duration,
}

#[derive(Default)]
pub struct Usage {
    stored: Mutex<Counts>,
    unstored: [AtomicU64; COUNTERS.len()],
}

impl Usage {
    #[inline]
    pub fn add(&self, work: &Work, is_throttled: bool) {
        let nanos = work.time.as_nanos() as u64;
        let counts: Counts =
            [work.commands, work.request_bytes, work.reply_bytes, nanos, is_throttled.into()];
        for (counter, count) in self.unstored.iter().zip(counts).filter(|(_, count)| *count > 0) {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }

    pub fn totals(&self) -> Counts {
        let stored = lock(&self.stored);
        std::array::from_fn(|index| {
            stored[index].wrapping_add(self.unstored[index].load(Ordering::Relaxed))
        })
    }

    pub(super) fn has_unstored(&self) -> bool {
        self.unstored.iter().any(|counter| counter.load(Ordering::Relaxed) > 0)
    }

    /// Notes that this server has stored what [`totals`](Self::totals) returned.
    pub(super) fn note_stored(&self, totals: Counts) {
        let mut stored = lock(&self.stored);
        for (index, counter) in self.unstored.iter().enumerate() {
            counter.fetch_sub(totals[index].wrapping_sub(stored[index]), Ordering::Relaxed);
        }
        *stored = totals;
    }

    /// Takes the totals that an earlier run, or the primary, has stored.
    pub fn load(&self, totals: Counts) {
        *lock(&self.stored) = totals;
    }
}
