//! [`Meter`] measures how long the commands of a session take.
//!
//! Reading the clock costs a few percent of a short command. So consecutive commands of one kind in
//! a batch are timed together, a few at a time. That is done for commands that are usually quick,
//! while no exact times are needed: the latency monitor is off, and the threshold of the slow log
//! is well above their time.

use std::time::Duration;

/// The most commands that are timed together.
const TOGETHER_MAX: u32 = 16;

/// The time of consecutive commands of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedCalls {
    /// The number of the command in the registry.
    pub number: u16,
    pub(crate) calls: u32,
    /// The time of all calls together.
    pub time: Duration,
}

impl TimedCalls {
    pub(super) fn nanos(self) -> u64 {
        u64::try_from(self.time.as_nanos()).unwrap_or(u64::MAX)
    }
}

/// The time measurement of a session.
#[derive(Debug, Default)]
pub struct Meter {
    /// When the clock was last read.
    since: Duration,
    /// The command that ran since then.
    number: u16,
    calls: u32,
}

impl Meter {
    /// Begins a batch.
    pub fn start(&mut self, now: Duration) {
        *self = Self { since: now, ..Self::default() };
    }

    /// When the clock was last read.
    #[inline]
    pub fn seen(&self) -> Duration {
        self.since
    }

    /// Whether another command ran since the clock was last read. Then the clock must be read
    /// before this one starts.
    #[inline]
    pub(crate) fn must_close_before(&self, number: u16) -> bool {
        self.calls > 0 && self.number != number
    }

    /// Counts calls of a command. Returns whether no more may be timed with them.
    #[inline]
    pub fn count(&mut self, number: u16, calls: u32) -> bool {
        self.number = number;
        self.calls += calls;
        self.calls >= TOGETHER_MAX
    }

    /// Returns the time of the commands since the clock was last read, and continues from `now`.
    pub fn close(&mut self, now: Duration) -> Option<TimedCalls> {
        let time = now.saturating_sub(self.since);
        self.since = now;
        let calls = std::mem::take(&mut self.calls);
        (calls > 0).then_some(TimedCalls { number: self.number, calls, time })
    }

    /// Whether there are calls whose time was not taken yet.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.calls > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_one_kind_are_timed_together_and_others_apart() {
        let at = Duration::from_micros;
        let mut meter = Meter::default();
        meter.start(at(10));
        for _ in 1..TOGETHER_MAX {
            assert!(!meter.must_close_before(1));
            assert!(!meter.count(1, 1));
        }
        assert!(meter.count(1, 1));
        let taken = meter.close(at(42)).unwrap();
        assert_eq!(taken, TimedCalls { number: 1, calls: TOGETHER_MAX, time: at(32) });
        assert!(!meter.count(1, 1) && meter.must_close_before(2));
        assert_eq!(meter.close(at(50)).unwrap().time, at(8));
        meter.count(2, 1);
        assert_eq!(meter.close(at(51)).unwrap().number, 2);
        assert_eq!(meter.close(at(52)), None);
    }
}
