//! [`Pool`]: the threads for all work beside the workers.
//!
//! Each kind of work has a [`Lane`] with a bounded number of threads, which start at its first use.
//! So a thousand tasks need no more threads than one, and a full lane holds up no other.
//!
//! | work | started by | in a full lane |
//! |---|---|---|
//! | a future, which must not block | [`Pool::spawn`] | it shares the thread that has the fewest tasks |
//! | a function that blocks | [`Pool::spawn_blocking`] | it waits for its turn |

mod task;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};

pub use self::task::{Stop, Task, retry};
use super::lock;

/// For each runtime, the calls of libraries that block: resolving names, and requests over HTTP.
const LIBRARY_THREADS_MAX: usize = 128;

/// A kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Lane {
    /// Also the name of its threads.
    name: &'static str,
    threads_max: usize,
    spreads: bool,
}

impl Lane {
    /// The periodic work of all stores.
    pub const UPKEEP: Self = Self::new("ferrokit-upkeep", 4);

    pub const fn new(name: &'static str, threads_max: usize) -> Self {
        assert!(threads_max > 0);
        Self { name, threads_max, spreads: false }
    }

    /// For futures that may block after all. They share a thread only when the lane is full.
    #[must_use]
    pub const fn spreading(self) -> Self {
        Self { spreads: true, ..self }
    }

    fn log_panic(self) {
        tracing::error!(lane = self.name, "a task has panicked");
    }
}

/// Makes a future on the thread that runs it, so that the future need not be `Send`.
type MakeFuture = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;
type Call = Box<dyn FnOnce() + Send>;

pub struct Pool {
    env: Env,
    /// Futures gain nothing from more threads than these.
    cores: usize,
    /// `None` after the shutdown.
    executors: Mutex<Option<HashMap<Lane, Vec<Executor>>>>,
    queues: Mutex<HashMap<Lane, Arc<Mutex<Queue>>>>,
}

impl Pool {
    pub fn new(env: &Env, cores: usize) -> Self {
        let executors = Mutex::new(Some(HashMap::new()));
        Self { env: env.clone(), cores, executors, queues: Mutex::default() }
    }

    /// Runs a future, which may use tokio's timers and sockets.
    ///
    /// # Errors
    /// `Io` if the lane's threads cannot be started, or after the shutdown.
    pub fn spawn<T: Send + 'static>(
        &self,
        lane: Lane,
        work: impl AsyncFnOnce(Stop) -> T + Send + 'static,
    ) -> Result<Task<T>> {
        let (task, stop, report) = Task::new(lane);
        let make: MakeFuture = Box::new(|| Box::pin(async { _ = report.send(work(stop).await) }));
        self.send(lane, make).map_err(|error| Error::io(lane.name, error))?;
        Ok(task)
    }

    /// Runs a function, unless its task is stopped before its turn.
    ///
    /// # Errors
    /// `Io` if a thread cannot be started.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        lane: Lane,
        work: impl FnOnce(Stop) -> T + Send + 'static,
    ) -> Result<Task<T>> {
        let (task, stop, report) = Task::new(lane);
        let call = move || {
            if !stop.is_requested() {
                _ = report.send(work(stop));
            }
        };
        self.enqueue(lane, Box::new(call)).map_err(|error| Error::io(lane.name, error))?;
        Ok(task)
    }

    /// Drops the futures that are left, and waits for their threads. Only its owner waits for a
    /// blocking function, because some cannot be interrupted.
    pub(crate) fn shut_down(&self) {
        let lanes = lock(&self.executors).take().unwrap_or_default();
        let threads = Vec::from_iter(lanes.into_values().flatten().map(|it| it.thread));
        // A panic has been printed by its thread.
        threads.into_iter().for_each(|thread| _ = thread.join());
    }

    /// Blocks until a lane has no blocking function, for at most `patience`.
    pub(crate) fn drain(&self, lane: Lane, patience: Duration) {
        let Some(queue) = lock(&self.queues).get(&lane).cloned() else { return };
        let queue = lock(&queue);
        let has_ended = Arc::clone(&queue.has_ended);
        drop(has_ended.wait_timeout_while(queue, patience, |queue| queue.threads > 0));
    }

    fn send(&self, lane: Lane, make: MakeFuture) -> io::Result<()> {
        let stopping = || io::Error::other("the server is shutting down");
        let mut lanes = lock(&self.executors);
        let executors = lanes.as_mut().ok_or_else(stopping)?.entry(lane).or_default();
        let taken = executors.iter().filter(|it| Arc::strong_count(&it.tasks) > 1).count();
        let wanted = if lane.spreads { taken + 1 } else { self.cores };
        while executors.len() < wanted.clamp(1, lane.threads_max) {
            executors.push(Executor::start(&self.env, lane)?);
        }
        let idlest = executors.iter().min_by_key(|it| Arc::strong_count(&it.tasks));
        let idlest = idlest.expect("a lane has a thread");
        idlest.arrivals.send((make, Arc::clone(&idlest.tasks))).map_err(|_| stopping())
    }

    fn enqueue(&self, lane: Lane, call: Call) -> io::Result<()> {
        let shared = Arc::clone(lock(&self.queues).entry(lane).or_default());
        let mut queue = lock(&shared);
        if queue.threads < lane.threads_max {
            let served = Arc::clone(&shared);
            self.env.spawner.spawn(lane.name, Box::new(move || Queue::serve(&served, lane)))?;
            queue.threads += 1;
        }
        queue.calls.push_back(call);
        Ok(())
    }
}

/// A runtime for the calling thread: for a program, or for work that both blocks and needs tokio.
pub fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().max_blocking_threads(LIBRARY_THREADS_MAX).build()
}

/// A thread that runs futures until `arrivals` is dropped.
struct Executor {
    arrivals: mpsc::UnboundedSender<(MakeFuture, Arc<()>)>,
    /// Each task holds a reference.
    tasks: Arc<()>,
    thread: JoinHandle<()>,
}

impl Executor {
    fn start(env: &Env, lane: Lane) -> io::Result<Self> {
        let (arrivals, mut arrived) = mpsc::unbounded_channel::<(MakeFuture, Arc<()>)>();
        let serve = async move {
            while let Some((make, counted)) = arrived.recv().await {
                spawn_local(async move {
                    if spawn_local(make()).await.is_err_and(|error| error.is_panic()) {
                        lane.log_panic();
                    }
                    drop(counted);
                });
            }
        };
        // The thread builds the runtime, because a worker could not drop one after a failure.
        let (report, built) = std::sync::mpsc::channel();
        let body = move || match runtime() {
            Ok(runtime) => {
                _ = report.send(Ok(()));
                let inside = runtime.enter();
                LocalSet::new().block_on(&runtime, serve);
                drop(inside);
                // Resolving a name cannot be interrupted.
                runtime.shutdown_background();
            }
            Err(error) => _ = report.send(Err(error)),
        };
        let thread = env.spawner.spawn(lane.name, Box::new(body))?;
        built.recv().map_err(io::Error::other)??;
        Ok(Self { arrivals, tasks: Arc::default(), thread })
    }
}

/// The blocking functions of a lane. A thread ends when it finds none.
#[derive(Default)]
struct Queue {
    calls: VecDeque<Call>,
    threads: usize,
    has_ended: Arc<Condvar>,
}

impl Queue {
    fn serve(shared: &Mutex<Self>, lane: Lane) {
        loop {
            let mut queue = lock(shared);
            let Some(call) = queue.calls.pop_front() else {
                queue.threads -= 1;
                queue.has_ended.notify_all();
                return;
            };
            drop(queue);
            if catch_unwind(AssertUnwindSafe(call)).is_err() {
                lane.log_panic();
            }
        }
    }
}
