//! [`MicrosClock`]: Unix time in microseconds, computed from a clock of milliseconds and the
//! monotonic clock.
//!
//! The millisecond clock is never ahead of the true time, and less than a millisecond behind. So
//! the largest difference seen between the two clocks is at most a millisecond too small. A
//! difference outside of that range means that the system's clock was set.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ferrokit_engine::UnixMillis;

const MICROS_PER_MILLI: i64 = 1000;

/// Remembers the difference between the two clocks.
#[derive(Debug, Default)]
pub(crate) struct MicrosClock {
    /// Unix time less the monotonic clock, in microseconds.
    difference: AtomicI64,
}

impl MicrosClock {
    /// The time when the clocks show `unix` and `monotonic`.
    pub(crate) fn now(&self, unix: UnixMillis, monotonic: Duration) -> u64 {
        let monotonic = i64::try_from(monotonic.as_micros()).unwrap_or(i64::MAX);
        let unix = i64::try_from(unix.0).unwrap_or(i64::MAX).saturating_mul(MICROS_PER_MILLI);
        let seen = unix.saturating_sub(monotonic);
        let known = self.difference.load(Ordering::Relaxed);
        let holds = (seen..=seen.saturating_add(MICROS_PER_MILLI)).contains(&known);
        if !holds {
            self.difference.store(seen, Ordering::Relaxed);
        }
        let difference = if holds { known } else { seen };
        u64::try_from(monotonic.saturating_add(difference)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(clock: &MicrosClock, unix_micros: u64, monotonic_micros: u64) -> u64 {
        clock.now(UnixMillis(unix_micros / 1000), Duration::from_micros(monotonic_micros))
    }

    #[test]
    fn the_time_has_microsecond_precision_after_calibration() {
        let clock = MicrosClock::default();
        let start = 1_700_000_000_123_456;
        let mut last = 0;
        for passed in (0..100_000).step_by(37) {
            let now = at(&clock, start + passed, 5000 + passed);
            assert!(now <= start + passed && now + 1000 > start + passed, "{now} at {passed}");
            assert!(now > last);
            last = now;
        }
        assert!(start + 100_000 - at(&clock, start + 100_000, 105_000) < 40);
    }

    #[test]
    fn the_time_follows_the_system_clock_when_it_is_set() {
        let clock = MicrosClock::default();
        assert_eq!(at(&clock, 9_000_000, 1000), 9_000_000);
        assert_eq!(at(&clock, 3_000_000, 2000), 3_000_000);
        assert_eq!(at(&clock, 7_000_000, 3000), 7_000_000);
    }
}
