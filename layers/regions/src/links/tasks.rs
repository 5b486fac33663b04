//! Runs the links, the jobs and the operator's commands on one runtime, and ends them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::Primary;
use crate::Result;
use crate::state::failure;

const QUEUED_MAX: usize = 1024;
/// How long a job rests after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(250);

type Task = BoxFuture<'static, ()>;
type Job = fn(&Arc<Primary>) -> BoxFuture<'_, Result<()>>;

/// A static is compiled in this crate, and not in the one that awaits [`Primary::run`].
static JOBS: [Job; 6] = [
    |primary| Box::pin(primary.keep_dialing()),
    |primary| Box::pin(primary.keep_advancing()),
    |primary| Box::pin(primary.keep_copying()),
    |primary| Box::pin(primary.keep_settling()),
    |primary| Box::pin(primary.keep_trimming()),
    |primary| Box::pin(primary.keep_recording()),
];

/// Hands futures from any thread to [`Primary::run`].
pub(crate) struct Tasks {
    queue: mpsc::Sender<Task>,
    /// Locked while tasks run.
    queued: Mutex<mpsc::Receiver<Task>>,
    is_closed: watch::Sender<bool>,
}

impl Tasks {
    pub(super) fn new() -> Self {
        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        Self { queue, queued: Mutex::new(queued), is_closed: watch::Sender::new(false) }
    }

    /// Starts a task. It is dropped if the queue is full or closed.
    pub(crate) fn spawn(&self, task: Task) {
        drop(self.queue.try_send(task));
    }

    /// Runs a command to its end, even if the caller stops waiting.
    pub(crate) async fn call(&self, command: BoxFuture<'static, Result<()>>) -> Result<()> {
        let (answer, answered) = oneshot::channel();
        self.spawn(Box::pin(async { drop(answer.send(command.await)) }));
        answered.await.map_err(|_| failure("the region is closed or overloaded"))?
    }

    /// Ends all tasks, and waits for that.
    pub(crate) async fn close(&self) {
        self.is_closed.send_replace(true);
        let mut queued = self.queued.lock().await;
        queued.close();
        while queued.try_recv().is_ok() {}
    }

    pub(super) async fn closed(&self) {
        drop(self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await);
    }
}

impl Primary {
    /// Runs all tasks until they are closed.
    pub(crate) async fn run(self: &Arc<Self>) {
        let mut queued = self.tasks.queued.lock().await;
        if queued.is_closed() {
            return;
        }
        let mut running: JoinSet<()> =
            JOBS.into_iter().map(|job| Arc::clone(self).repeat(job)).collect();
        loop {
            tokio::select! {
                biased;
                () = self.tasks.closed() => break,
                Some(ended) = running.join_next() => {
                    ended.unwrap_or_else(|error| self.report(None, &failure(error)));
                }
                Some(task) = queued.recv() => drop(running.spawn(task)),
            }
        }
        // Then no task is in the middle of a write.
        let _saving = self.saving.lock().await;
        let _gate = self.gate.write().await;
        running.shutdown().await;
    }

    async fn repeat(self: Arc<Self>, job: Job) {
        while let Err(error) = job(&self).await {
            self.report(None, &error);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
