//! [`RateLimiter`]: limits the write rate of flushes and compactions, similar to SILK (Balmau et
//! al., USENIX ATC 2019). Writers wait for flushes and for compactions of level 0, so these are not
//! held back. They still count, and other compactions slow down for them.

use std::time::Duration;

use ferrokit_engine::block_on;

use super::Tree;
use super::leaky_bucket::LeakyBucket;

/// A job is held back only if it is ahead of the limit by more than this, so that it sleeps rarely.
const AHEAD_MAX: Duration = Duration::from_millis(50);
/// The longest sleep, because closing the engine has to wait for it.
const SLEEP_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// 0 means no limit.
    bytes_per_s: u64,
    bucket: LeakyBucket,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, bucket: LeakyBucket::default() }
    }

    /// Counts bytes that a job has written. Returns how far all jobs together are ahead of the
    /// limit.
    pub(crate) fn count(&self, tree: &Tree, bytes: u64) -> Duration {
        if self.bytes_per_s == 0 {
            return Duration::ZERO;
        }
        self.bucket.add(tree.host.env.clock.monotonic(), bytes, self.bytes_per_s as f64)
    }

    /// As [`count`](Self::count), and sleeps while the jobs are ahead of the limit, unless
    /// `is_urgent`.
    pub(crate) fn hold_back(&self, tree: &Tree, bytes: u64, is_urgent: impl Fn() -> bool) {
        let mut ahead = self.count(tree, bytes);
        while ahead > AHEAD_MAX && !tree.core.is_closing() && !is_urgent() {
            block_on(tree.host.env.timer.sleep(ahead.min(SLEEP_MAX)));
            ahead = self.count(tree, 0);
        }
    }
}
