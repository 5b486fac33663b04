//! [`Pool`]: threads that run blocking tasks from a bounded queue. They are started as tasks need
//! them, up to a fixed number.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use ferrokit_engine::{Env, Error, Op, Result, Spawner};
use ferrokit_primitives::lock;

use crate::bounded_queue::BoundedQueue;
use crate::completion::completion;

type Task = Box<dyn FnOnce() + Send>;

/// Threads and their queue. Dropping it lets the queue run empty and joins the threads.
pub(crate) struct Pool {
    queue: Arc<BoundedQueue<Task>>,
    spawner: Arc<dyn Spawner>,
    name: String,
    threads_max: usize,
    /// How many tasks are queued or run.
    tasks: Arc<AtomicUsize>,
    /// How many threads there are; changed with the lock on `threads`.
    started: AtomicUsize,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// A guard that counts a task while it is queued or running.
struct Counted(Arc<AtomicUsize>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Pool {
    /// Creates a pool. Its threads are started on demand.
    pub(crate) fn start(
        env: &Env,
        name: &str,
        threads: usize,
        queue_len: usize,
    ) -> Result<Arc<Self>> {
        if threads == 0 || queue_len == 0 {
            return Err(Error::invalid(
                "io.start",
                format!("{threads} I/O threads with a queue of {queue_len}: at least 1 of each"),
            ));
        }
        let queue = Arc::new(BoundedQueue::new(queue_len, Box::new(|| {})));
        Ok(Arc::new(Self {
            queue,
            spawner: Arc::clone(&env.spawner),
            name: name.to_owned(),
            threads_max: threads,
            tasks: Arc::default(),
            started: AtomicUsize::new(0),
            threads: Mutex::default(),
        }))
    }

    /// Starts threads until there is one for each of `tasks`, up to the limit. The order of
    /// concurrent callers does not matter: the caller with the highest count starts all missing
    /// threads.
    fn start_threads(&self, tasks: usize) -> Result<()> {
        let wanted = tasks.min(self.threads_max);
        if self.started.load(Ordering::Relaxed) >= wanted {
            return Ok(());
        }
        let mut threads = lock(&self.threads);
        while threads.len() < wanted {
            let queue = Arc::clone(&self.queue);
            let name = format!("{}-{}", self.name, threads.len());
            match self.spawner.spawn(&name, Box::new(move || work(&queue))) {
                Ok(thread) => threads.push(thread),
                Err(error) if threads.is_empty() => return Err(Error::io("io.start", error)),
                Err(error) => {
                    tracing::debug!(%error, "no further I/O thread is to be had");
                    break;
                }
            }
        }
        self.started.store(threads.len(), Ordering::Relaxed);
        Ok(())
    }

    /// Runs `work` on one of the threads.
    pub(crate) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Op<'static, T> {
        let tasks = self.tasks.fetch_add(1, Ordering::Relaxed) + 1;
        let counted = Counted(Arc::clone(&self.tasks));
        if let Err(error) = self.start_threads(tasks) {
            return Op::err(error);
        }
        let (completer, completion) = completion();
        let task: Task = Box::new(move || {
            let _counted = counted;
            completer.complete(work());
        });
        self.queue.submit(task, completion, Arc::clone(self))
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.queue.close();
        let this_thread = std::thread::current().id();
        for thread in self.threads.get_mut().unwrap_or_else(PoisonError::into_inner).drain(..) {
            // The last file may be dropped by a waker that a pool thread calls.
            if thread.thread().id() != this_thread {
                let _ = thread.join();
            }
        }
    }
}

/// Runs the main loop of a pool thread.
fn work(queue: &BoundedQueue<Task>) {
    while let Some(task) = queue.pop_wait() {
        // A task returns errors through its completion, so a panic comes from a waker.
        if catch_unwind(AssertUnwindSafe(task)).is_err() {
            tracing::error!("a waker panicked on an I/O thread");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::Pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;
    use std::task::{Context, Waker};

    fn small_pool() -> (Arc<Pool>, mpsc::Sender<()>, Op<'static, ()>) {
        let pool = Pool::start(&Env::system(), "test-io", 1, 1).unwrap();
        let (release, gate) = mpsc::channel::<()>();
        let (started, has_started) = mpsc::channel();
        let blocked = pool.run(move || {
            started.send(()).unwrap();
            gate.recv().unwrap();
            Ok(())
        });
        has_started.recv().unwrap();
        (pool, release, blocked)
    }

    #[test]
    fn a_full_queue_holds_up_the_operation_not_the_caller() {
        let (pool, release, blocked) = small_pool();
        let queued = pool.run(|| Ok(1));
        // These find the queue full; creating them returns at once, and none runs yet.
        let waiting: Vec<_> = (2..50).map(|n| pool.run(move || Ok(n))).collect();
        assert_eq!(pool.queue.len(), 1);
        release.send(()).unwrap();
        blocked.wait().unwrap();
        assert_eq!(queued.wait().unwrap(), 1);
        for (n, op) in (2..50).zip(waiting) {
            assert_eq!(op.wait().unwrap(), n);
        }
    }

    #[test]
    fn a_waiter_dropped_after_its_wake_wakes_the_next() {
        struct Count(AtomicUsize);
        impl std::task::Wake for Count {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::SeqCst);
            }
        }
        let (pool, release, blocked) = small_pool();
        let queued = pool.run(|| Ok(1));
        let counts: Vec<_> = (0..2).map(|_| Arc::new(Count(AtomicUsize::new(0)))).collect();
        let mut waiting: Vec<_> = (0..2).map(|n| pool.run(move || Ok(n))).collect();
        for (op, count) in waiting.iter_mut().zip(&counts) {
            let waker = Waker::from(Arc::clone(count));
            assert!(Pin::new(op).poll(&mut Context::from_waker(&waker)).is_pending());
        }
        release.send(()).unwrap();
        blocked.wait().unwrap();
        queued.wait().unwrap();
        // One slot became free while two operations waited, so only the first was woken.
        assert_eq!(counts[0].0.load(Ordering::SeqCst), 1);
        assert_eq!(counts[1].0.load(Ordering::SeqCst), 0);
        drop(waiting.remove(0));
        assert_eq!(counts[1].0.load(Ordering::SeqCst), 1);
        assert_eq!(waiting.remove(0).wait().unwrap(), 1);
    }

    #[test]
    fn threads_are_started_as_tasks_need_them() {
        let pool = Pool::start(&Env::system(), "test-io", 3, 64).unwrap();
        let started = || pool.threads.lock().unwrap().len();
        assert_eq!(started(), 0);
        for _ in 0..20 {
            pool.run(|| Ok(())).wait().unwrap();
            while pool.tasks.load(Ordering::Relaxed) > 0 {
                std::thread::yield_now();
            }
        }
        assert_eq!(started(), 1, "sequential tasks need only one thread");
        let meeting = Arc::new(std::sync::Barrier::new(3));
        let tasks: Vec<_> = (0..3)
            .map(|_| {
                let meeting = Arc::clone(&meeting);
                pool.run(move || {
                    meeting.wait();
                    Ok(())
                })
            })
            .collect();
        tasks.into_iter().for_each(|task| task.wait().unwrap());
        assert_eq!(started(), 3);
    }

    #[test]
    fn racing_submissions_start_enough_threads() {
        for order in [[1, 2, 3], [2, 1, 3], [3, 2, 1], [3, 1, 2]] {
            let pool = Pool::start(&Env::system(), "test-io", 3, 64).unwrap();
            order.into_iter().for_each(|tasks| pool.start_threads(tasks).unwrap());
            assert_eq!(pool.threads.lock().unwrap().len(), 3, "{order:?}");
        }
    }

    #[test]
    fn a_dropped_operation_still_happens_and_the_pool_waits_for_it() {
        let happened = Arc::new(AtomicUsize::new(0));
        let pool = Pool::start(&Env::system(), "test-io", 2, 64).unwrap();
        for _ in 0..64 {
            let happened = Arc::clone(&happened);
            drop(pool.run(move || {
                happened.fetch_add(1, Ordering::SeqCst);
                Ok(())
            }));
        }
        drop(pool);
        assert_eq!(happened.load(Ordering::SeqCst), 64);
    }
}
