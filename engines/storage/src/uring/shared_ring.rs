//! [`SharedRing`]: the shared io_uring and its thread. It serves all threads that have no ring of their
//! own.
//!
//! The thread owns the ring alone. Callers reach it through the queue; while it waits in the
//! kernel, an event in the ring's own poll wakes it.

use std::io;
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Clock, Env, Error, Op, Result, Spawner};
use ferrokit_primitives::lock;

use super::event::Event;
use super::request::{Finished, Request};
use super::ring::Ring;
use super::thread_ring::{Core, Watch};
use super::{UringOptions, refused};
use crate::bounded_queue::BoundedQueue;
use crate::completion::Completion;
use crate::threads::pool::Pool;

/// The interval at which per-thread rings are checked. The shared thread drives a ring that has
/// completions and was not driven for that long.
const WATCH_PERIOD: Duration = Duration::from_millis(10);

/// The shared ring. Dropping it lets the queue run empty and joins the thread.
pub(super) struct SharedRing {
    queue: Arc<BoundedQueue<Request>>,
    bell: Arc<Bell>,
    /// Runs the operations that do not use a ring.
    pub(super) pool: Arc<Pool>,
    pub(super) options: UringOptions,
    watched: Arc<Mutex<Vec<Weak<Core>>>>,
    spawner: Arc<dyn Spawner>,
    /// Set once the thread has started, or has failed to start.
    is_started: AtomicBool,
    thread: Mutex<RingThread>,
}

/// The ring's thread is started with the first request: reads of cached bytes never need it.
enum RingThread {
    Unstarted(Box<Worker>),
    Started(JoinHandle<()>),
    /// The thread could not be started.
    Missing,
}

/// Wakes the ring's thread; costs nothing while it is awake.
///
/// The thread sets `is_asleep` before it looks into the queue for the last time; a caller rings
/// after its push. Both pass through the queue's lock in between, so one of them sees the other.
struct Bell {
    event: Event,
    is_asleep: AtomicBool,
}

impl Bell {
    fn ring(&self) {
        if self.is_asleep.swap(false, Ordering::AcqRel) {
            self.event.set();
        }
    }
}

impl SharedRing {
    pub(super) fn start(env: &Env, options: UringOptions) -> Result<Arc<Self>> {
        let ring = Ring::for_one_thread(options.shared_entries).map_err(refused)?;
        let event = Event::new().map_err(|error| Error::io("uring.start", error))?;
        let bell = Arc::new(Bell { event, is_asleep: AtomicBool::new(false) });
        let to_ring = Arc::clone(&bell);
        let queue =
            Arc::new(BoundedQueue::new(options.queue_len, Box::new(move || to_ring.ring())));
        let watched = Arc::new(Mutex::new(Vec::new()));
        let pool = Pool::start(env, "ferrokit-io", 1, 64)?;
        let worker = Worker {
            ring,
            queue: Arc::clone(&queue),
            bell: Arc::clone(&bell),
            watched: Arc::clone(&watched),
            watches: Vec::new(),
            clock: Arc::clone(&env.clock),
            looked_at: Duration::ZERO,
            finished: Vec::new(),
        };
        let thread = Mutex::new(RingThread::Unstarted(Box::new(worker)));
        let spawner = Arc::clone(&env.spawner);
        let is_started = AtomicBool::new(false);
        Ok(Arc::new(Self { queue, bell, pool, options, watched, spawner, is_started, thread }))
    }

    /// Starts the ring's thread, unless it is already running.
    fn start_thread(&self) -> Result<()> {
        if self.is_started.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut thread = lock(&self.thread);
        match std::mem::replace(&mut *thread, RingThread::Missing) {
            RingThread::Unstarted(worker) => {
                let started = self.spawner.spawn("ferrokit-uring", Box::new(move || worker.run()));
                *thread = RingThread::Started(started.map_err(|error| {
                    // The ring was dropped with the thread's closure. Close the queue so that later
                    // requests fail.
                    self.queue.close();
                    Error::io("uring.start", error)
                })?);
            }
            other => *thread = other,
        }
        self.is_started.store(true, Ordering::Release);
        Ok(())
    }

    /// Queues a request for the shared ring.
    pub(super) fn submit<T: Send + 'static>(
        self: &Arc<Self>,
        request: Request,
        completion: Completion<T>,
    ) -> Op<'static, T> {
        if let Err(error) = self.start_thread() {
            return Op::err(error);
        }
        self.queue.submit(request, completion, Arc::clone(self))
    }

    /// Adds a per-thread ring to the rings that the shared thread watches.
    pub(super) fn watch(&self, core: &Arc<Core>) -> Result<()> {
        self.start_thread()?;
        let mut watched = lock(&self.watched);
        watched.push(Arc::downgrade(core));
        drop(watched);
        self.rouse();
        Ok(())
    }

    /// Makes the shared thread look at the per-thread rings again.
    pub(super) fn rouse(&self) {
        self.bell.event.set();
    }
}

impl Drop for SharedRing {
    fn drop(&mut self) {
        self.queue.close();
        let thread = self.thread.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let RingThread::Started(thread) = std::mem::replace(thread, RingThread::Missing)
            // The last file may be dropped by a waker that the ring's thread calls.
            && thread.thread().id() != std::thread::current().id()
        {
            let _ = thread.join();
        }
    }
}

/// The ring's thread.
struct Worker {
    ring: Ring,
    queue: Arc<BoundedQueue<Request>>,
    bell: Arc<Bell>,
    watched: Arc<Mutex<Vec<Weak<Core>>>>,
    watches: Vec<Watch>,
    clock: Arc<dyn Clock>,
    /// The time of the last check of the watched rings.
    looked_at: Duration,
    finished: Vec<Finished>,
}

impl Worker {
    fn run(mut self: Box<Self>) {
        if let Err(error) = self.ring.enable() {
            return self.fail(&error);
        }
        while !(self.queue.is_finished() && self.ring.is_idle()) {
            self.bell.is_asleep.store(false, Ordering::Release);
            self.take_queued();
            self.ring.poll_event(self.bell.event.as_raw_fd());
            self.bell.is_asleep.store(true, Ordering::SeqCst);
            // Requests queued before the flag was set did not signal the event.
            self.take_queued();
            if self.queue.is_finished() && self.ring.is_idle() {
                break;
            }
            let time_max = self.watch_thread_rings().then_some(WATCH_PERIOD);
            if let Err(error) = self.ring.submit_and_wait(time_max) {
                return self.fail(&error);
            }
            if self.ring.reap(&mut self.finished) {
                self.bell.event.clear();
            }
            for answer in self.finished.drain(..) {
                complete(answer);
            }
        }
    }

    /// Abandons the ring after a permanent failure. Requests in flight may or may not finish.
    /// Queued and later requests return an error.
    fn fail(&self, error: &io::Error) {
        tracing::error!(%error, "the shared io_uring failed");
        self.queue.close();
        while self.queue.try_pop().is_some() {}
    }

    /// Moves requests from the queue to the ring while the ring has room.
    fn take_queued(&mut self) {
        while self.ring.has_room()
            && let Some(request) = self.queue.try_pop()
        {
            let pushed = self.ring.push(request);
            debug_assert!(pushed.is_ok(), "there was room");
        }
    }

    /// Drives the rings that their own threads neglect. Returns whether any needs another look.
    fn watch_thread_rings(&mut self) -> bool {
        let mut watched = lock(&self.watched);
        self.watches.extend(watched.drain(..).map(Watch::new));
        drop(watched);
        if self.watches.is_empty() {
            return false;
        }
        let now = self.clock.monotonic();
        if now.saturating_sub(self.looked_at) >= WATCH_PERIOD {
            self.looked_at = now;
            self.watches.retain_mut(Watch::look);
        }
        !self.watches.iter().all(Watch::is_resting)
    }
}

/// Delivers a result. Catches a panic of the waker, to protect the other requests.
pub(super) fn complete(answer: Finished) {
    if catch_unwind(AssertUnwindSafe(|| answer.complete())).is_err() {
        tracing::error!("a waker panicked on an I/O thread");
    }
}
