//! [`LeakyBucket`]: measures how far writers are ahead of a rate.

use std::sync::Mutex;
use std::time::Duration;

use ferrokit_primitives::lock;

/// A writer is never counted as further ahead than this: the rate may have been much lower for a
/// moment.
const AHEAD_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LeakyBucket {
    /// When the bytes counted so far would have been written at the allowed rate.
    done_at: Mutex<Duration>,
}

impl LeakyBucket {
    /// Adds bytes that are written at `now`, when this rate is allowed. Returns how far ahead of
    /// the rate all bytes counted so far are.
    pub(crate) fn add(&self, now: Duration, bytes: u64, bytes_per_s: f64) -> Duration {
        let takes = bytes as f64 / bytes_per_s.max(1.0);
        let takes = Duration::try_from_secs_f64(takes).unwrap_or(AHEAD_MAX);
        let mut done_at = lock(&self.done_at);
        *done_at = (*done_at).max(now).saturating_add(takes).min(now.saturating_add(AHEAD_MAX));
        done_at.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_rate_is_not_saved_up() {
        let bucket = LeakyBucket::default();
        let second = Duration::from_secs(1);
        assert_eq!(bucket.add(second, 500, 1000.0), second / 2);
        assert_eq!(bucket.add(second, 1000, 1000.0), second * 3 / 2);
        assert_eq!(bucket.add(second * 2, 0, 1000.0), second / 2);
        assert_eq!(bucket.add(second * 100, 100, 1000.0), second / 10, "nothing was saved up");
        assert_eq!(bucket.add(second * 100, 100, f64::INFINITY), second / 10);
        assert_eq!(bucket.add(second * 200, u64::MAX, 0.0), AHEAD_MAX);
    }
}
