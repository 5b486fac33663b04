//! [`TestClock`]: lets a test pass time without waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Clock, Env, UnixMillis};

/// The system's clock, plus the time that the test has skipped.
pub(crate) struct TestClock {
    system: Arc<dyn Clock>,
    stopped_at: Option<UnixMillis>,
    skipped_millis: AtomicU64,
}

impl TestClock {
    pub(crate) fn running() -> Self {
        Self { system: Env::system().clock, stopped_at: None, skipped_millis: AtomicU64::new(0) }
    }

    /// Its wall time moves only by [`skip`](Self::skip), so no key expires because a test is slow.
    pub(crate) fn stopped() -> Self {
        let running = Self::running();
        Self { stopped_at: Some(running.now()), ..running }
    }

    pub(crate) fn skip(&self, millis: u64) {
        self.skipped_millis.fetch_add(millis, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> UnixMillis {
        let unskipped = self.stopped_at.unwrap_or_else(|| self.system.now());
        unskipped.plus(self.skipped_millis.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_millis(self.skipped_millis.load(Ordering::SeqCst))
    }
}
