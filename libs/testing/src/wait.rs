//! Waits for events of other threads and processes.

#![expect(clippy::disallowed_methods, reason = "a hang is found by the real clock")]

use std::time::{Duration, Instant};

/// How long a test waits for an event before it reports a hang. It is no bound on speed.
pub const PATIENCE: Duration = Duration::from_secs(120);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Polls until `is_so`.
///
/// # Panics
/// After [`PATIENCE`], with `what` in the message.
#[track_caller]
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    assert!(Deadline::start().wait(&mut is_so), "waited in vain: {what}");
}

/// Polls until `look` finds something, and returns that.
///
/// # Panics
/// After [`PATIENCE`].
#[track_caller]
pub fn eventually<T>(mut look: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    Deadline::start().wait(&mut || {
        found = look();
        found.is_some()
    });
    found.expect("waited in vain")
}

/// The end of a test's [`PATIENCE`], for a wait that is async or has a message of its own.
#[derive(Debug, Clone, Copy)]
pub struct Deadline {
    start: Instant,
}

impl Deadline {
    /// Begins a wait.
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// Returns the pause before the next poll, or `None` after the deadline. Pauses grow with the
    /// wait, so that a short wait ends promptly and a long one costs little.
    pub fn next_pause(self) -> Option<Duration> {
        let waited = self.start.elapsed();
        (waited < PATIENCE).then(|| (waited / 4).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    /// Polls until `is_so`. Returns whether that came before the deadline.
    pub fn wait(self, is_so: &mut dyn FnMut() -> bool) -> bool {
        while !is_so() {
            let Some(pause) = self.next_pause() else { return false };
            std::thread::sleep(pause);
        }
        true
    }
}
