//! [`Job`]: the work of a module beside its commands, and [`Jobs`]: the threads that do it.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Error, block_on};
use ferrokit_redis::Store;

/// The code of a job.
pub type JobBody =
    Box<dyn for<'j> FnOnce(Job<'j>) -> Pin<Box<dyn Future<Output = ()> + 'j>> + Send>;

/// Says whether a job may write now: a key, or with `None` any at all.
pub type WriteGate = Arc<dyn Fn(Option<&[u8]>) -> bool + Send + Sync>;

/// What a job gets. It has a thread of its own, so it may block.
pub struct Job<'j> {
    /// The store. It is closed after the job has returned.
    pub store: &'j Store,
    is_stopping: &'j AtomicBool,
    on_stop: &'j Mutex<Waker>,
    gate: &'j WriteGate,
    wake_ups: u64,
}

impl Job<'_> {
    /// Whether the job should save its state and return.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Whether the server would take a client's write of this key, or with `None` of any key. It
    /// does not on a replica, during a pause or at `maxmemory`. Ask within the key's transaction.
    pub fn may_write(&self, key: Option<&[u8]>) -> bool {
        !self.store.is_replica() && (self.gate)(key)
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

    /// Waits for a future, or returns `None` at the stop. Unlike [`idle`](Self::idle), this sleeps
    /// through the wake-ups that are meant for other jobs.
    pub async fn wait_for<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        poll_fn(|cx| {
            self.on_stop.lock().unwrap_or_else(PoisonError::into_inner).clone_from(cx.waker());
            if self.is_stopping() { Poll::Ready(None) } else { future.as_mut().poll(cx).map(Some) }
        })
        .await
    }
}

/// The running jobs of a store. Dropping this stops them, and waits for them.
pub struct Jobs {
    owner: Arc<dyn AsRef<Store> + Send + Sync>,
    is_stopping: Arc<AtomicBool>,
    /// Each with the waker of its [`Job::wait_for`].
    threads: Vec<(JoinHandle<()>, Arc<Mutex<Waker>>)>,
}

impl Jobs {
    /// Starts a thread for each job, with the name beside it. A simulated machine that has no threads
    /// runs no jobs, so commands must not depend on them.
    ///
    /// # Errors
    /// `Io` if a thread cannot be started.
    pub fn start(
        owner: Arc<dyn AsRef<Store> + Send + Sync>,
        bodies: Vec<(&'static str, JobBody)>,
    ) -> ferrokit_engine::Result<Self> {
        Self::start_behind(Arc::new(|_| true), owner, bodies)
    }

    /// Like [`start`](Self::start), for a program that does not always take writes.
    ///
    /// # Errors
    /// `Io` if a thread cannot be started.
    pub fn start_behind(
        gate: WriteGate,
        owner: Arc<dyn AsRef<Store> + Send + Sync>,
        bodies: Vec<(&'static str, JobBody)>,
    ) -> ferrokit_engine::Result<Self> {
        let mut jobs = Self { owner, is_stopping: Arc::default(), threads: Vec::new() };
        for (name, body) in bodies {
            let owner = Arc::clone(&jobs.owner);
            let is_stopping = Arc::clone(&jobs.is_stopping);
            let waker = Arc::new(Mutex::new(Waker::noop().clone()));
            let on_stop = Arc::clone(&waker);
            let gate = Arc::clone(&gate);
            let run = move || {
                let store = (*owner).as_ref();
                let is_stopping = &*is_stopping;
                let job = Job { store, is_stopping, on_stop: &on_stop, gate: &gate, wake_ups: 0 };
                block_on(body(job));
            };
            match jobs.store().env().spawner.spawn(name, Box::new(run)) {
                Ok(thread) => jobs.threads.push((thread, waker)),
                Err(error) if error.kind() == ErrorKind::Unsupported => break,
                Err(error) => return Err(Error::io("modules", error)),
            }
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
        for (_, waker) in &self.threads {
            waker.lock().unwrap_or_else(PoisonError::into_inner).wake_by_ref();
        }
        // A panic has been printed by its thread.
        self.threads.drain(..).for_each(|(thread, _)| _ = thread.join());
    }
}
