//! [`SpareThread`]: the fallback thread for jobs whose own thread could not be spawned.

use std::io;
use std::sync::Weak;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use ferrokit_engine::Spawner;

use super::threads::ThreadControl;

/// The thread shared by all jobs that have none of their own. It runs them round-robin, one step
/// each, and sleeps while its queue is empty.
pub(super) struct SpareThread {
    /// Dropped to end the thread. Each job is in the queue at most once.
    queue: Option<Sender<Weak<ThreadControl>>>,
    thread: Option<JoinHandle<()>>,
}

impl SpareThread {
    pub(super) const NAME: &str = "ferrokit-spare";

    pub(super) fn start(spawner: &dyn Spawner) -> io::Result<Self> {
        let (queue, jobs) = channel::<Weak<ThreadControl>>();
        let run = move || {
            for job in jobs {
                if let Some(job) = job.upgrade() {
                    job.step_on_spare_thread();
                }
            }
        };
        let thread = spawner.spawn(Self::NAME, Box::new(run))?;
        Ok(Self { queue: Some(queue), thread: Some(thread) })
    }

    /// Queues the next step of a job.
    pub(super) fn run(&self, job: Weak<ThreadControl>) {
        // The send cannot fail: the thread receives jobs as long as `self` lives.
        let _ = self.queue.as_ref().map(|queue| queue.send(job));
    }

    /// Returns whether the caller runs on this thread.
    pub(super) fn is_current(&self) -> bool {
        let current = std::thread::current().id();
        self.thread.as_ref().is_some_and(|thread| thread.thread().id() == current)
    }
}

impl Drop for SpareThread {
    fn drop(&mut self) {
        drop(self.queue.take());
        // The last job may drop `self` on the spare thread, which cannot join itself.
        if !self.is_current()
            && let Some(thread) = self.thread.take()
        {
            let _ = thread.join();
        }
    }
}
