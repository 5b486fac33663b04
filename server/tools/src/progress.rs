//! What the tools write to standard error.

use std::io::Write;
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_redis::rdb::Progress;

const SHOW_EVERY: Duration = Duration::from_secs(1);

/// Writes a line. If standard error is closed, the exit code still tells.
pub(crate) fn tell(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Tells once a second how far a job is.
pub(crate) struct Ticker<'c> {
    clock: &'c dyn Clock,
    began_at: Duration,
    shown_at: Duration,
}

impl<'c> Ticker<'c> {
    pub(crate) fn new(clock: &'c dyn Clock) -> Self {
        let began_at = clock.monotonic();
        Self { clock, began_at, shown_at: began_at }
    }

    pub(crate) fn tell_if_due(&mut self, line: impl FnOnce() -> String) {
        let now = self.clock.monotonic();
        if now >= self.shown_at + SHOW_EVERY {
            self.shown_at = now;
            tell(&line());
        }
    }

    /// For a file whose length may be known.
    pub(crate) fn tell_of_file(&mut self, done: &Progress, file_bytes: Option<u64>) {
        self.tell_if_due(|| {
            let percent = file_bytes.map(|all| format!(" ({} %)", done.bytes * 100 / all.max(1)));
            format!("{} keys, {} MiB{}", done.keys, done.bytes >> 20, percent.unwrap_or_default())
        });
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.clock.monotonic().saturating_sub(self.began_at).as_secs_f64()
    }
}
