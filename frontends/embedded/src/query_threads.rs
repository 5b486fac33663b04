//! [`QueryThreads`]: run the queries of graphs, whose futures must stay on one thread.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::task::Poll;

use async_lock::Semaphore;
use ferrokit_engine::{Env, block_on};
use ferrokit_primitives::lock;

use crate::oneshot::{Sender, oneshot};
use crate::{Error, Reason, Result};

const RUNNING_MAX: usize = 64;
const IDLE_MAX: usize = 8;
/// Dropping a query unwinds its stack. In a program that cannot unwind, it must run to its end.
const CAN_CANCEL: bool = cfg!(panic = "unwind");

type Job = Box<dyn FnOnce() + Send>;

pub(crate) struct QueryThreads {
    /// A thread ends when its sender is dropped.
    idle: Mutex<Vec<mpsc::Sender<Job>>>,
    permits: Arc<Semaphore>,
}

/// Dropping it drops the future on the thread, and waits for that. So a cancelled query cannot commit
/// after the caller's next operation.
struct Canceller<S> {
    signal: Option<Sender<()>>,
    /// What makes the future. The thread holds this lock as long as the future exists.
    start: Arc<Mutex<Option<S>>>,
}

impl QueryThreads {
    pub(crate) fn new() -> Self {
        Self { idle: Mutex::default(), permits: Arc::new(Semaphore::new(RUNNING_MAX)) }
    }

    /// Makes a future on another thread, and runs it there.
    pub(crate) async fn run<T, F, S>(&self, env: &Env, start: S) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + 'static,
        S: FnOnce() -> F + Send + 'static,
    {
        let permit = self.permits.acquire_arc().await;
        let thread = self.thread(env)?;
        let (answer, answered) = oneshot::<Result<T>>();
        let (signal, cancelled) = oneshot::<()>();
        let start = Arc::new(Mutex::new(Some(start)));
        let _canceller = Canceller { signal: Some(signal), start: Arc::clone(&start) };
        let job = move || {
            let mut running = lock(&start);
            let outcome = running.take().and_then(|start| run_until(cancelled, start()));
            drop((running, permit));
            if let Some(outcome) = outcome {
                answer.send(outcome);
            }
        };
        // If the thread has ended, the answer's sender is dropped with the job.
        _ = thread.send(Box::new(job));
        let Some(outcome) = answered.await else {
            return Err(Error::refused(Reason::Other, "the thread of the query has panicked"));
        };
        self.keep(thread);
        outcome
    }

    fn thread(&self, env: &Env) -> Result<mpsc::Sender<Job>> {
        if let Some(thread) = lock(&self.idle).pop() {
            return Ok(thread);
        }
        let (thread, jobs) = mpsc::channel::<Job>();
        let serve = move || jobs.into_iter().for_each(|job| job());
        env.spawner.spawn("ferrokit-graph", Box::new(serve)).map_err(|error| {
            Error::refused(Reason::LimitExceeded, format!("no thread for the query: {error}"))
        })?;
        Ok(thread)
    }

    fn keep(&self, thread: mpsc::Sender<Job>) {
        let mut idle = lock(&self.idle);
        idle.push(thread);
        idle.truncate(IDLE_MAX);
    }
}

impl<S> Drop for Canceller<S> {
    fn drop(&mut self) {
        self.signal = None;
        if CAN_CANCEL {
            *lock(&self.start) = None;
        }
    }
}

/// `None` if it was cancelled.
fn run_until<T>(cancelled: impl Future, future: impl Future<Output = T>) -> Option<T> {
    let mut cancelled = pin!(cancelled);
    let mut future = pin!(future);
    block_on(poll_fn(|context| {
        if CAN_CANCEL && cancelled.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        future.as_mut().poll(context).map(Some)
    }))
}
