//! [`Backlog`]: bounds the log that the store keeps for the archive.

use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_primitives::lock;

use super::runner::Steps;
use super::shared::{Shared, Task, stopped};

const PERIOD: Duration = Duration::from_millis(100);
/// So much is kept even on a full device.
const KEPT_BYTES_MIN: u64 = 1 << 20;

/// The task that never talks to the destination.
pub(super) struct Backlog;

impl Steps for Backlog {
    const TASK: Task = Task::Backlog;
    const NAME: &'static str = "archive-backlog";
    const FIRST_RETRY: Duration = PERIOD;

    fn step(&mut self, shared: &Shared) -> Result<Duration> {
        let state = shared.state();
        let options = state.options;
        let is_failing = state.error_of(Task::Log).is_some();
        drop(state);
        let mut feed = lock(&shared.feed);
        let feed = feed.as_mut().ok_or_else(stopped)?;
        let held_bytes = shared.log_end()?.saturating_sub(feed.position().0);
        // The archive takes at most half of the space that writes have left.
        let free_bytes = shared.host.fs.free_bytes(&shared.files.directory).unwrap_or(u64::MAX);
        if held_bytes > options.backlog_bytes.min(free_bytes.max(KEPT_BYTES_MIN)) {
            // The engine may trim from now on. Until it does, the upload can still go on.
            *feed = shared.with_changes(|it| shared.host.wait(it.subscribe_deltas(None)))?;
        }
        if held_bytes >= options.segment_bytes as u64 && !is_failing {
            shared.wake(Task::Log);
        }
        Ok(PERIOD)
    }
}
