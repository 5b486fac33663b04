//! Named maintenance jobs: log commits, flushes, compactions, expiry.
//!
//! A job is woken, runs until it is idle, and sleeps until it is woken again. On a real machine
//! each job has a thread of its own; a test steps the same jobs one at a time on its own thread.
//!
//! Rule: a job may wait for I/O, never for another job; a stepped machine runs one at a time.

mod primitive;
mod spare_thread;
mod threads;
mod wake_signal;

use std::sync::Arc;
use std::task::{Wake, Waker};

use ferrokit_engine::Result;

pub use self::threads::ThreadBackground;

/// Whether a job has work left after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// More work is left: run the job again.
    More,
    /// Nothing to do until the next wake.
    Idle,
    /// Done for good: never run again.
    Finished,
}

/// A unit of maintenance. Each `run` does one bounded step.
pub trait Job: Send {
    /// Does one step.
    fn run(&mut self) -> Progress;
}

impl<F: FnMut() -> Progress + Send> Job for F {
    fn run(&mut self) -> Progress {
        self()
    }
}

/// The scheduler's interface to a registered job.
pub trait JobControl: Send + Sync {
    /// Makes the job run (again). Cheap when it is already awake.
    fn wake(&self);

    /// Makes the job run within a few milliseconds; repeated calls cause a single run. Use it for
    /// work that no caller waits for.
    fn wake_soon(&self) {
        self.wake();
    }

    /// Waits for the running step to finish, and never runs the job again. If the job itself calls
    /// this, the call returns at once and the running step is the last.
    fn stop(&self);

    /// Returns whether the job panicked, which has stopped it.
    fn has_failed(&self) -> bool {
        false
    }
}

/// A handle that wakes a registered job. Dropping the last handle stops the job.
pub struct JobHandle {
    control: Arc<dyn JobControl>,
}

impl JobHandle {
    /// Returns a handle for a job kept by `control`.
    pub fn new(control: Arc<dyn JobControl>) -> Self {
        Self { control }
    }

    /// Makes the job run (again).
    pub fn wake(&self) {
        self.control.wake();
    }

    /// Makes the job run within some milliseconds.
    pub fn wake_soon(&self) {
        self.control.wake_soon();
    }

    /// Returns a waker for futures that the job polls, so that the job runs again when they are
    /// ready.
    pub fn waker(self: &Arc<Self>) -> Waker {
        Waker::from(Arc::new(WakeJob(Arc::clone(self))))
    }

    /// Stops the job: a step in progress finishes, none follows.
    pub fn stop(&self) {
        self.control.stop();
    }

    /// Returns whether the job panicked, which has stopped it.
    pub fn has_failed(&self) -> bool {
        self.control.has_failed()
    }
}

struct WakeJob(Arc<JobHandle>);

impl Wake for WakeJob {
    fn wake(self: Arc<Self>) {
        self.0.wake();
    }
}

impl Drop for JobHandle {
    fn drop(&mut self) {
        self.control.stop();
    }
}

/// Runs jobs.
pub trait Background: Send + Sync {
    /// Registers a sleeping job. If jobs run on threads, the first wake starts the job's thread.
    ///
    /// # Errors
    /// `Io` if the machine cannot run another job.
    fn register(&self, name: &str, job: Box<dyn Job>) -> Result<JobHandle>;

    /// Returns whether jobs run only inside [`step`](Self::step).
    fn is_stepped(&self) -> bool;

    /// On a stepped machine, runs one step of one awake job on this thread. Returns `false` if no
    /// job is awake, or if jobs have their own threads.
    fn step(&self) -> bool;
}
