//! [`Retention`]: decides when the records of old transaction ids are removed.
//!
//! A clock that has just jumped may jump back. So nothing is removed until it has run steadily for
//! as long as a record is kept, and a copy of a commit still finds its outcome meanwhile.

use std::time::Duration;

use ferrokit_engine::{Clock, UnixMillis};

use super::ID_RETENTION_MS;

/// A smaller step of the clock is no jump. A record outlives its id by as much.
const STEP_MS_MAX: u64 = 60_000;
const KEPT_MS: u64 = ID_RETENTION_MS + STEP_MS_MAX;
/// A machine may start with a wrong clock, and correct it soon.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// A removal reads all records, so it is rare.
const PERIOD: Duration = Duration::from_secs(300);

pub(super) struct Retention {
    /// The wall clock minus the monotonic one, at the start or after the last jump.
    offset_ms: i128,
    /// On the monotonic clock.
    next_removal: Duration,
}

impl Retention {
    pub(super) fn new(clock: &dyn Clock) -> Self {
        let monotonic = clock.monotonic();
        Self { offset_ms: offset_ms(clock.now(), monotonic), next_removal: monotonic + FIRST_PAUSE }
    }

    /// If a removal is due, the time of the oldest id to keep.
    pub(super) fn due(&mut self, clock: &dyn Clock) -> Option<UnixMillis> {
        let now = clock.now();
        let monotonic = clock.monotonic();
        if offset_ms(now, monotonic).abs_diff(self.offset_ms) > STEP_MS_MAX.into() {
            self.offset_ms = offset_ms(now, monotonic);
            self.next_removal = monotonic + Duration::from_millis(KEPT_MS);
        }
        if monotonic < self.next_removal {
            return None;
        }
        self.next_removal = monotonic + PERIOD;
        Some(UnixMillis(now.0.saturating_sub(KEPT_MS)))
    }
}

fn offset_ms(now: UnixMillis, monotonic: Duration) -> i128 {
    i128::from(now.0) - monotonic.as_millis() as i128
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::SimClock;

    use super::*;

    #[test]
    fn a_jump_of_the_clock_puts_off_the_removal() {
        let clock = SimClock::new(UnixMillis(1 << 40));
        let mut retention = Retention::new(&clock);
        clock.advance(FIRST_PAUSE);
        clock.set_wall(UnixMillis(1 << 41));
        assert_eq!(retention.due(&clock), None);
        clock.advance(Duration::from_millis(KEPT_MS));
        assert_eq!(
            [retention.due(&clock), retention.due(&clock)],
            [Some(UnixMillis(1 << 41)), None]
        );
    }
}
