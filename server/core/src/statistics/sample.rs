//! [`Sample`]: the time of one call of a command, which stands for the next few.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use super::TimedCalls;

/// The calls between two that are timed. The period is a prime, so that a script with a few calls
/// of one command has each of them timed in turn.
const UNTIMED_CALLS: u32 = 16;
/// A longer call has waited for something, and says little about the next ones.
const TIME_MAX: Duration = Duration::from_micros(50);

/// Only one worker counts its calls here.
#[derive(Default)]
pub(crate) struct Sample {
    nanos: AtomicU64,
    calls_left: AtomicU32,
}

impl Sample {
    /// Counts a call. Returns whether the sample stands for it, so that it need not be timed.
    #[inline]
    pub(crate) fn try_use(&self) -> bool {
        let left = self.calls_left.load(Ordering::Relaxed).checked_sub(1);
        self.calls_left.store(left.unwrap_or(UNTIMED_CALLS), Ordering::Relaxed);
        left.is_some()
    }

    pub(crate) fn time(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    pub(crate) fn set(&self, taken: TimedCalls) {
        self.nanos.store(taken.nanos(), Ordering::Relaxed);
        if taken.time > TIME_MAX {
            self.reset();
        }
    }

    pub(crate) fn reset(&self) {
        self.calls_left.store(0, Ordering::Relaxed);
    }
}
