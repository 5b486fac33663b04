//! [`Worker`]: a thread with a runtime of its own, so that a call never changes threads.
//!
//! Its tasks run in a `LocalSet`. The end of a sync wakes many calls from another thread. A set then
//! takes one system call for all of them, where the runtime takes one for each.

use std::thread::JoinHandle;

use ferrokit_engine::{Env, Error, Result, block_on};
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};

/// The threads of a worker for long commits. They bound the memory of clearing ranges.
const LONG_COMMITS_MAX: usize = 4;

enum Order {
    Run(BoxFuture<'static, ()>),
    Stop,
}

#[derive(Clone)]
pub(crate) struct Worker {
    /// The limit of connections bounds this queue.
    orders: mpsc::UnboundedSender<Order>,
    pub(crate) runtime: Handle,
}

impl Worker {
    pub(crate) fn start(env: &Env, name: &str) -> Result<(Self, JoinHandle<()>)> {
        let mut builder = Builder::new_current_thread();
        Self::start_with(
            env,
            name,
            builder.max_blocking_threads(LONG_COMMITS_MAX).thread_name("node-commit"),
        )
    }

    /// A worker whose runtime spreads its own tasks over `threads`.
    pub(crate) fn start_pool(
        env: &Env,
        name: &str,
        threads: usize,
    ) -> Result<(Self, JoinHandle<()>)> {
        let mut builder =
            if threads > 1 { Builder::new_multi_thread() } else { Builder::new_current_thread() };
        Self::start_with(env, name, builder.worker_threads(threads.max(1)).thread_name(name))
    }

    fn start_with(env: &Env, name: &str, builder: &mut Builder) -> Result<(Self, JoinHandle<()>)> {
        let failed = |error| Error::io("node.start", error);
        let runtime = builder.enable_all().build().map_err(failed)?;
        let (orders, mut received) = mpsc::unbounded_channel();
        let worker = Self { orders, runtime: runtime.handle().clone() };
        let serve = async move {
            while let Some(Order::Run(task)) = received.recv().await {
                spawn_local(task);
            }
        };
        let run = Box::new(move || {
            // Unfinished tasks are dropped with the set, and may use the runtime then.
            let _context = runtime.enter();
            LocalSet::new().block_on(&runtime, serve);
        });
        Ok((worker, env.spawner.spawn(name, run).map_err(failed)?))
    }

    /// A worker that has stopped drops the task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        _ = self.orders.send(Order::Run(Box::pin(task)));
    }

    /// Runs a task on the runtime, and blocks until it ends.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        block_on(self.runtime.spawn(task)).map_err(|error| Error::io("node", error.into()))?
    }

    /// Ends the thread, and drops its tasks.
    pub(crate) fn stop(&self) {
        _ = self.orders.send(Order::Stop);
    }
}
