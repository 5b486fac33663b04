//! [`Throttle`]: spaces the commands of a tenant, by the generic cell rate algorithm.
//!
//! A batch is charged after it has run, and its client waits until that is paid. So the clients go on
//! in the order in which they have run, and only one is woken at a time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A tenant that was quiet may run the commands of so much time at once.
const BURST: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Throttle {
    /// 0 is no limit.
    per_second: AtomicU64,
    /// When the commands so far would end at the allowed rate, in nanoseconds of the monotonic clock.
    paid_at: AtomicU64,
}

impl Throttle {
    /// A new rate forgives the debt.
    pub(super) fn set_rate(&self, per_second: u64) {
        if self.per_second.swap(per_second, Ordering::Relaxed) != per_second {
            self.paid_at.store(0, Ordering::Relaxed);
        }
    }

    /// Returns the time from which the client may go on.
    #[inline]
    pub(crate) fn charge(&self, commands: u64, now: Duration) -> Duration {
        let rate = self.per_second.load(Ordering::Relaxed);
        let Some(cost) = commands.saturating_mul(1_000_000_000).checked_div(rate) else {
            return Duration::ZERO;
        };
        let later = |paid_at: u64| paid_at.max(now.as_nanos() as u64).saturating_add(cost);
        let (Ok(earlier) | Err(earlier)) =
            self.paid_at.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(later(it)));
        Duration::from_nanos(later(earlier)).saturating_sub(BURST)
    }

    /// The time from which all clients may go on.
    pub(crate) fn free_at(&self) -> Duration {
        Duration::from_nanos(self.paid_at.load(Ordering::Relaxed)).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_free_and_the_rest_is_spaced() {
        let throttle = Throttle::default();
        let now = Duration::from_secs(50);
        assert_eq!(throttle.charge(1000, now), Duration::ZERO);
        throttle.set_rate(100);
        assert_eq!(throttle.charge(100, now), now);
        assert_eq!(throttle.charge(50, now), now + Duration::from_millis(500));
        let later = 2 * now;
        assert_eq!(throttle.charge(200, later), later + Duration::from_secs(1));
        throttle.set_rate(1000);
        assert_eq!(throttle.free_at(), Duration::ZERO);
    }
}
