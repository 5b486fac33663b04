//! [`LoadMeter`] measures the [`Load`] of a worker.

use std::cell::Cell;
use std::time::Duration;

use super::placement::Seat;
use super::scaling::Load;

/// A load covers at least this time. A worker whose round takes as long is blocked.
pub(crate) const WINDOW: Duration = Duration::from_millis(25);

/// A batch is long if its commands take more than this on average.
const QUICK_COMMAND_TIME: Duration = Duration::from_micros(50);

/// The batches of a worker in the current window.
#[derive(Default)]
pub(crate) struct Work {
    commands: Cell<u64>,
    /// The time of the long batches.
    long: Cell<Duration>,
    has_newcomers: Cell<bool>,
}

impl Work {
    #[inline]
    pub(crate) fn count_batch(&self, commands: u64, time: Duration, seat: Seat) {
        if matches!(seat, Seat::Unassigned { .. }) {
            self.has_newcomers.set(true);
        }
        self.commands.set(self.commands.get() + commands);
        if time > QUICK_COMMAND_TIME.saturating_mul(commands as u32) {
            self.long.set(self.long.get() + time);
        }
    }
}

/// The rounds of this thread in the current window.
pub(crate) struct LoadMeter {
    since: Duration,
    busy: Duration,
    /// The [`run_queue_time`] at the start of the window.
    waited: Option<Duration>,
}

impl LoadMeter {
    pub(crate) fn new(now: Duration) -> Self {
        Self { since: now, busy: Duration::ZERO, waited: None }
    }

    /// Counts work that follows a round.
    #[inline]
    pub(crate) fn add(&mut self, busy: Duration) {
        self.busy += busy;
    }

    /// Counts a round. Returns the load if the round ends a window.
    ///
    /// Waits for a processor take system calls to measure. They matter only if the connections are
    /// spread.
    pub(crate) fn count(
        &mut self,
        began: Duration,
        now: Duration,
        work: &Work,
        is_spread: bool,
    ) -> Option<Load> {
        let round = now.saturating_sub(began);
        let window = now.saturating_sub(self.since);
        self.busy += round;
        if window < WINDOW {
            return None;
        }
        let busy = self.busy.div_duration_f32(window);
        let waited = if is_spread { run_queue_time() } else { None };
        let waiting = self
            .waited
            .zip(waited)
            .map_or(0.0, |(before, after)| after.saturating_sub(before).div_duration_f32(window));
        *self = Self { waited, ..Self::new(now) };
        Some(Load {
            busy,
            waiting,
            long: work.long.take().div_duration_f32(window),
            commands_per_second: work.commands.take() as f32 / window.as_secs_f32(),
            has_newcomers: work.has_newcomers.take(),
            is_blocked: round >= WINDOW,
        })
    }
}

/// How long this thread has waited for a processor. If the system does not tell, workers never
/// count as starved.
fn run_queue_time() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}
