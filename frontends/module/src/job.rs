//! [`Job`]: the work of a module beside its commands, and [`Jobs`]: the threads that do it.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Error, block_on};
use ferrokit_redis::Store;

/// The code of a job.
pub type JobBody =
    Box<dyn for<'j> FnOnce(Job<'j>) -> Pin<Box<dyn Future<Output = ()> + 'j>> + Send>;

/// What a job gets. It has a thread of its own, so it may block.
pub struct Job<'j> {
    /// The store. It is closed after the job has returned.
    pub store: &'j Store,
    is_stopping: &'j AtomicBool,
    wake_ups: u64,
}

impl Job<'_> {
    /// Whether the job should save its state and return.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Waits for a [wake-up](Store::wake_jobs) since the last call, for the stop, or for a timeout.
    pub async fn idle(&mut self, timeout: Option<Duration>) {
        if self.is_stopping() {
            return;
        }
        let mut sleep = timeout.map(|timeout| self.store.env().timer.sleep(timeout));
        let mut woken = pin!(self.store.woken(self.wake_ups));
        poll_fn(|cx| {
            if let Poll::Ready(wake_ups) = woken.as_mut().poll(cx) {
                self.wake_ups = wake_ups;
                return Poll::Ready(());
            }
            sleep.as_mut().map_or(Poll::Pending, |sleep| sleep.as_mut().poll(cx))
        })
        .await;
    }
}

/// The running jobs of a store. Dropping this stops them, and waits for them.
pub struct Jobs {
    owner: Arc<dyn AsRef<Store> + Send + Sync>,
    is_stopping: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Jobs {
    /// Starts a thread for each job, with the name beside it.
    ///
    /// # Errors
    /// `Io` if a thread cannot be started.
    pub fn start(
        owner: Arc<dyn AsRef<Store> + Send + Sync>,
        bodies: Vec<(&'static str, JobBody)>,
    ) -> ferrokit_engine::Result<Self> {
        let mut jobs = Self { owner, is_stopping: Arc::default(), threads: Vec::new() };
        for (name, body) in bodies {
            let owner = Arc::clone(&jobs.owner);
            let is_stopping = Arc::clone(&jobs.is_stopping);
            let run = move || {
                let store = (*owner).as_ref();
                block_on(body(Job { store, is_stopping: &is_stopping, wake_ups: 0 }));
            };
            let thread = jobs.store().env().spawner.spawn(name, Box::new(run));
            jobs.threads.push(thread.map_err(|error| Error::io("modules", error))?);
        }
        Ok(jobs)
    }

    fn store(&self) -> &Store {
        (*self.owner).as_ref()
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.store().wake_jobs();
        // A panic has been printed by its thread.
        self.threads.drain(..).for_each(|thread| _ = thread.join());
    }
}
