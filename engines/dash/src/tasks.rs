//! [`Tasks`]: a background job that runs futures, one after the other.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use ferrokit_engine::Result;
use ferrokit_storage::completion::completion;
use ferrokit_storage::{Host, JobHandle, Progress};

use crate::store::closed;
use crate::wait::locked;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default)]
struct Queue {
    tasks: VecDeque<Task>,
    job: Weak<JobHandle>,
    is_stopped: bool,
}

pub(crate) struct Tasks {
    queue: Arc<Mutex<Queue>>,
    job: Arc<JobHandle>,
}

impl Tasks {
    pub(crate) fn register(host: &Host, name: &str) -> Result<Self> {
        let queue = Arc::new(Mutex::new(Queue::default()));
        let shared = Arc::clone(&queue);
        let job = Arc::new(host.background.register(name, Box::new(move || step(&shared)))?);
        locked(&queue).job = Arc::downgrade(&job);
        Ok(Self { queue, job })
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut queue = locked(&self.queue);
        if !queue.is_stopped {
            queue.tasks.push_back(Box::pin(task));
            drop(queue);
            self.job.wake();
        }
    }

    /// Spawns a task, and returns its result: `Closed` if the job is stopped first. The task goes on
    /// if the result is dropped.
    pub(crate) fn run<T, F>(&self, task: F) -> impl Future<Output = Result<T>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (completer, ended) = completion();
        self.spawn(async move { completer.complete(Ok(task.await)) });
        async move { ended.await.map_err(|_| closed("dash.wait"))? }
    }

    /// As [`run`](Self::run), but the task is dropped at its next step if the result is.
    pub(crate) async fn run_while_awaited<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let awaited = Arc::new(());
        let waiter = Arc::downgrade(&awaited);
        let mut task = Box::pin(task);
        self.run(std::future::poll_fn(move |context| match waiter.strong_count() {
            0 => Poll::Ready(Err(closed("dash.wait"))),
            _ => task.as_mut().poll(context),
        }))
        .await
    }

    /// Lets the running step end, and drops all tasks.
    pub(crate) fn stop(&self) {
        self.job.stop();
        let mut queue = locked(&self.queue);
        queue.is_stopped = true;
        let dropped = std::mem::take(&mut queue.tasks);
        drop(queue);
        drop(dropped);
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Polls the first task once.
fn step(queue: &Mutex<Queue>) -> Progress {
    let Some(job) = locked(queue).job.upgrade() else { return Progress::Idle };
    let Some(mut task) = locked(queue).tasks.pop_front() else { return Progress::Idle };
    if task.as_mut().poll(&mut Context::from_waker(&job.waker())).is_ready() {
        return Progress::More;
    }
    locked(queue).tasks.push_front(task);
    Progress::Idle
}
