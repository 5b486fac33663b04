//! Which tenants are *heavy*: they have lately taken much of a worker's time. The others are *light*.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A light tenant takes at most one part in so many of a worker's time.
const PARTS: u32 = 5;
/// It may take this much beyond that.
const BURST: Duration = Duration::from_millis(5);
/// A worker may lose its processor in any piece of work. So one piece counts as at most the first
/// time, unless it reaches the second.
const COUNTED_MAX: Duration = Duration::from_millis(1);
const SURELY_LONG: Duration = Duration::from_millis(25);
/// A long command may come again, so a tenant stays heavy for this long.
pub(crate) const HEAVY_TIME: Duration = Duration::from_secs(10);

/// Whether a tenant is heavy, or any tenant of a server.
#[derive(Debug, Default)]
pub(crate) struct Heaviness {
    until_micros: AtomicU64,
}

impl Heaviness {
    pub(crate) fn note(&self, now: Duration) {
        self.until_micros.fetch_max((now + HEAVY_TIME).as_micros() as u64, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn lasts(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.until_micros.load(Ordering::Relaxed)
    }
}

/// A tenant's time on one worker, as a leaky bucket.
#[derive(Debug, Default)]
pub(crate) struct TimeTaken {
    level: Cell<Duration>,
    leaked_until: Cell<Duration>,
}

impl TimeTaken {
    /// Counts work that has just ended. Returns whether the tenant proves heavy by it.
    #[inline]
    pub(crate) fn add(&self, time: Duration, now: Duration) -> bool {
        let passed = now.saturating_sub(self.leaked_until.replace(now));
        let counted = if time < SURELY_LONG { time.min(COUNTED_MAX) } else { time };
        let level = self.level.get().saturating_sub(passed / PARTS) + counted;
        let overflows = level > BURST;
        self.level.set(if overflows { Duration::ZERO } else { level });
        overflows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether so much work in each millisecond makes a tenant heavy within ten seconds.
    fn proves_heavy(micros: u64) -> bool {
        let taken = TimeTaken::default();
        (1..10_000).any(|ms| taken.add(Duration::from_micros(micros), Duration::from_millis(ms)))
    }

    #[test]
    fn a_steady_load_or_one_long_command_makes_a_tenant_heavy() {
        assert!(!proves_heavy(195));
        assert!(proves_heavy(205));
        assert!(!TimeTaken::default().add(2 * BURST, HEAVY_TIME));
        assert!(TimeTaken::default().add(SURELY_LONG, HEAVY_TIME));
    }
}
