//! [`Runner`]: runs the steps of a task, and retries those that fail.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};

use super::shared::{Shared, Task, is_refusal};

/// A task, as a sequence of steps that may block.
pub(super) trait Steps: Send {
    const TASK: Task;
    /// The name of its thread.
    const NAME: &'static str;
    /// The pause after a first failure. It doubles with each further one, up to 64 times this.
    const FIRST_RETRY: Duration;

    /// Does some work. Returns the pause before the next step.
    fn step(&mut self, shared: &Shared) -> Result<Duration>;
}

pub(super) struct Runner<S> {
    steps: S,
    failures_in_a_row: u32,
}

impl<S: Steps + 'static> Runner<S> {
    pub(super) fn new(steps: S) -> Self {
        Self { steps, failures_in_a_row: 0 }
    }

    /// Does a step and publishes its outcome. Returns the pause before the next one.
    pub(super) fn step(&mut self, shared: &Shared) -> Duration {
        let outcome = self.steps.step(shared);
        let mut state = shared.state();
        if state.is_stopped {
            return Duration::ZERO;
        }
        state.errors[S::TASK as usize] = outcome.as_ref().err().cloned();
        state.failures += u64::from(outcome.is_err());
        let has_started = state.has_started;
        drop(state);
        shared.changed.notify_all();
        let failures = self.failures_in_a_row;
        self.failures_in_a_row = if outcome.is_ok() { 0 } else { failures.saturating_add(1) };
        match outcome {
            Ok(pause) => {
                if failures > 0 {
                    tracing::info!(task = S::NAME, failures, "archiving works again");
                }
                pause
            }
            Err(error) => {
                if self.failures_in_a_row.is_power_of_two() && (has_started || !is_refusal(&error))
                {
                    tracing::error!(task = S::NAME, %error, "archiving fails, and is tried again");
                }
                S::FIRST_RETRY * (1 << failures.min(6))
            }
        }
    }

    /// Runs steps on a thread of their own, until the archiver stops.
    pub(super) fn spawn(mut self, shared: &Arc<Shared>) -> Result<()> {
        let running = Running::new(shared);
        let body = Box::new(move || {
            let shared = running.shared();
            let mut pause = Duration::ZERO;
            loop {
                let index = S::TASK as usize;
                let mut state =
                    shared.wait_while(pause, |it| !it.is_stopped && !it.is_woken[index]);
                if state.is_stopped {
                    return;
                }
                state.is_woken[index] = false;
                drop(state);
                pause = self.step(shared);
            }
        });
        let spawned = shared.host.env.spawner.spawn(S::NAME, body);
        spawned.map(drop).map_err(|error| Error::io("archive", error))
    }
}

/// Counts a thread while it runs.
struct Running(Arc<Shared>);

impl Running {
    fn new(shared: &Arc<Shared>) -> Self {
        shared.state().threads += 1;
        Self(Arc::clone(shared))
    }

    fn shared(&self) -> &Shared {
        &self.0
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.threads -= 1;
        if std::thread::panicking() {
            let panicked = Error::io("archive", std::io::Error::other("a thread has panicked"));
            state.errors.fill(Some(panicked));
            state.failures += 1;
            state.is_stopped = true;
        }
        self.0.changed.notify_all();
    }
}
