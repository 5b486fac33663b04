//! [`ThreadRing`]: a ring that belongs to one thread.
//!
//! The thread pushes its requests to its ring, and submits them in batches. A batch is submitted
//! when one of its futures is first polled or dropped, when it reaches [`SUBMIT_AT`] requests, or
//! when the thread drives the ring. The future of a read first yields once, so that the reads of
//! all ready tasks reach the device together. The thread reaps completions in [`drive`](ThreadIo::drive).
//!
//! A thread that blocks on a result does not drive its ring. The shared ring's thread then drives
//! it, about 20 ms late. If the ring is full, reads wait for it. Other requests go to the shared ring.
//!
//! Locks: one around the ring, uncontended as a rule; nothing is completed under it.

use std::cell::RefCell;
use std::future::Future;
use std::marker::PhantomData;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use ferrokit_engine::{Error, Op, Result};
use ferrokit_primitives::lock;

use super::event::Event;
use super::refused;
use super::request::{Finished, Request};
use super::ring::Ring;
use super::shared_ring::{SharedRing, complete};
use crate::completion::Completion;
use crate::fs::ThreadIo;

/// The batch size at which requests are submitted without waiting for a poll.
const SUBMIT_AT: usize = 32;

thread_local! {
    /// The ring of this thread.
    static CURRENT: RefCell<Option<Current>> = const { RefCell::new(None) };
}

struct Current {
    shared: Arc<SharedRing>,
    core: Arc<Core>,
}

/// The part of a thread's ring that other threads can access.
pub(super) struct Core {
    ring: Mutex<Ring>,
    event: Event,
    /// How often the owning thread has driven the ring.
    drives: AtomicU64,
    /// Set under the lock while the ring is empty. The next request must rouse the watchdog.
    is_resting: AtomicBool,
}

impl Core {
    fn push(&self, request: Request) -> Result<(), Request> {
        let mut ring = lock(&self.ring);
        ring.push_or_hold(request)?;
        if ring.unsubmitted() >= SUBMIT_AT {
            submit(&mut ring);
        }
        Ok(())
    }

    fn submit_pushed(&self) {
        let mut ring = lock(&self.ring);
        if ring.unsubmitted() > 0 {
            submit(&mut ring);
        }
    }

    /// Submits requests, reaps completions and delivers results. Returns the number of results.
    fn drive(&self) -> usize {
        let mut finished = Vec::new();
        let mut ring = lock(&self.ring);
        if ring.unsubmitted() > 0 {
            submit(&mut ring);
        }
        ring.reap(&mut finished);
        if ring.unsubmitted() > 0 {
            // Submit the requests that `reap` pushed again.
            submit(&mut ring);
        }
        drop(ring);
        complete_all(finished)
    }

    /// Waits for all requests in flight.
    fn finish(&self) {
        loop {
            let mut finished = Vec::new();
            let mut ring = lock(&self.ring);
            if ring.is_idle() {
                return;
            }
            if let Err(error) = ring.submit_and_wait(None) {
                tracing::error!(%error, "the io_uring of a thread failed");
                return;
            }
            ring.reap(&mut finished);
            drop(ring);
            complete_all(finished);
        }
    }
}

fn submit(ring: &mut Ring) {
    if let Err(error) = ring.submit() {
        // The entries stay queued for the next submit.
        tracing::error!(%error, "the io_uring of a thread refused a submission");
    }
}

fn complete_all(finished: Vec<Finished>) -> usize {
    let count = finished.len();
    finished.into_iter().for_each(complete);
    count
}

/// The watchdog state that the shared ring's thread keeps for a per-thread ring.
pub(super) struct Watch {
    core: Weak<Core>,
    drives_seen: u64,
    was_due: bool,
}

impl Watch {
    pub(super) fn new(core: Weak<Core>) -> Self {
        Self { core, drives_seen: 0, was_due: false }
    }

    /// Drives the ring if it had work at the last check and its thread has not driven it since.
    /// Returns `false` if the ring was dropped.
    pub(super) fn look(&mut self) -> bool {
        let Some(core) = self.core.upgrade() else { return false };
        let drives = core.drives.load(Ordering::Relaxed);
        let is_due = {
            let mut ring = lock(&core.ring);
            if ring.is_idle() && drives == self.drives_seen {
                core.is_resting.store(true, Ordering::Relaxed);
            }
            ring.has_completions() || ring.unsubmitted() > 0
        };
        if is_due && self.was_due && drives == self.drives_seen {
            core.drive();
        }
        self.was_due = is_due;
        self.drives_seen = drives;
        true
    }

    /// Whether the ring needs no look until its next request.
    pub(super) fn is_resting(&self) -> bool {
        self.core.upgrade().is_none_or(|core| core.is_resting.load(Ordering::SeqCst))
    }
}

/// The ring of a registered thread. Dropping it waits for its requests in flight. The thread's
/// later requests go to the shared ring.
///
/// Its descriptor is readable when there are completions.
pub struct ThreadRing {
    core: Arc<Core>,
    /// The ring must stay on its thread.
    _not_send: PhantomData<*const ()>,
}

impl ThreadRing {
    /// Gives the calling thread a ring.
    pub(super) fn register(shared: &Arc<SharedRing>) -> Result<Self> {
        CURRENT.with_borrow_mut(|current| {
            if current.is_some() {
                return Err(Error::invalid("uring.register", "the thread has a ring already"));
            }
            let event = Event::new().map_err(|error| Error::io("uring.register", error))?;
            let ring = Ring::new(shared.options.thread_entries).map_err(refused)?;
            ring.signal_completions(&event).map_err(|error| Error::io("uring.register", error))?;
            let core = Arc::new(Core {
                ring: Mutex::new(ring),
                event,
                drives: AtomicU64::new(0),
                is_resting: AtomicBool::new(false),
            });
            shared.watch(&core)?;
            *current = Some(Current { shared: Arc::clone(shared), core: Arc::clone(&core) });
            Ok(Self { core, _not_send: PhantomData })
        })
    }
}

impl AsRawFd for ThreadRing {
    fn as_raw_fd(&self) -> RawFd {
        self.core.event.as_raw_fd()
    }
}

impl ThreadIo for ThreadRing {
    fn drive(&self) -> usize {
        self.core.drives.fetch_add(1, Ordering::Relaxed);
        self.core.event.clear();
        self.core.drive()
    }
}

impl Drop for ThreadRing {
    fn drop(&mut self) {
        // Absent only if the thread's locals are gone already.
        let current = CURRENT.try_with(|current| current.borrow_mut().take());
        self.core.finish();
        // Drop this after the ring has finished: it may be the last handle to the file system.
        drop(current);
    }
}

/// Whether this thread has a ring of that file system.
pub(super) fn has_own_ring(shared: &Arc<SharedRing>) -> bool {
    let is_of_shared = |current: &Current| Arc::ptr_eq(&current.shared, shared);
    CURRENT.try_with(|current| current.borrow().as_ref().is_some_and(is_of_shared)).unwrap_or(false)
}

/// Begins a request on this thread's ring, or on the shared one.
pub(super) fn begin<T: Send + 'static>(
    shared: &Arc<SharedRing>,
    request: Request,
    completion: Completion<T>,
) -> Op<'static, T> {
    let core = CURRENT.try_with(|current| {
        let current = current.borrow();
        let current = current.as_ref().filter(|current| Arc::ptr_eq(&current.shared, shared))?;
        Some(Arc::clone(&current.core))
    });
    let Ok(Some(core)) = core else { return shared.submit(request, completion) };
    let must_yield = request.is_read();
    if let Err(request) = core.push(request) {
        return shared.submit(request, completion);
    }
    if core.is_resting.load(Ordering::Relaxed) {
        core.is_resting.store(false, Ordering::SeqCst);
        shared.rouse();
    }
    Op::pending(ThreadOp { unsubmitted: Some(core), must_yield, completion })
}

/// The future of an operation on a thread's ring.
struct ThreadOp<T> {
    /// The ring that holds the request, until this future has triggered a submit.
    unsubmitted: Option<Arc<Core>>,
    /// The next poll lets other tasks add their requests to the batch.
    must_yield: bool,
    completion: Completion<T>,
}

impl<T> ThreadOp<T> {
    fn submit(&mut self) {
        if let Some(core) = self.unsubmitted.take() {
            core.submit_pushed();
        }
    }
}

impl<T> Future for ThreadOp<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.must_yield {
            self.must_yield = false;
            // The thread may have driven its ring since the push.
            let polled = Pin::new(&mut self.completion).poll(cx);
            if polled.is_pending() {
                cx.waker().wake_by_ref();
            }
            return polled;
        }
        self.submit();
        Pin::new(&mut self.completion).poll(cx)
    }
}

impl<T> Drop for ThreadOp<T> {
    fn drop(&mut self) {
        self.submit();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use ferrokit_engine::Env;

    use super::*;
    use crate::fs::{Fs, OpenMode};
    use crate::uring::{UringFs, UringOptions};

    fn unsubmitted() -> usize {
        CURRENT.with_borrow(|current| lock(&current.as_ref().unwrap().core.ring).unsubmitted())
    }

    #[test]
    #[cfg_attr(miri, ignore = "Miri has no io_uring")]
    fn the_reads_of_several_tasks_are_submitted_together() {
        let options = UringOptions { reads_cached_inline: false, ..UringOptions::default() };
        let Ok(fs) = UringFs::new(&Env::system(), options) else {
            return ferrokit_testing::skip("io_uring is refused here");
        };
        let _ring = fs.register_thread().unwrap();
        let program = std::env::current_exe().unwrap();
        let file = fs.open(program.to_str().unwrap(), OpenMode::Read).unwrap();
        let cx = &mut Context::from_waker(Waker::noop());
        let mut reads = Vec::new();
        for earlier in 0..3 {
            let mut read = Box::pin(async { file.read_at(0, 1).await });
            assert!(read.as_mut().poll(cx).is_pending());
            reads.push(read);
            assert_eq!(unsubmitted(), earlier + 1);
        }
        let _ = reads[0].as_mut().poll(cx);
        assert_eq!(unsubmitted(), 0);
    }

    #[test]
    #[cfg_attr(miri, ignore = "Miri has no io_uring")]
    fn the_watchdog_rests_with_the_ring_and_resumes_at_its_next_request() {
        let options = UringOptions { reads_cached_inline: false, ..UringOptions::default() };
        let Ok(fs) = UringFs::new(&Env::system(), options) else {
            return ferrokit_testing::skip("io_uring is refused here");
        };
        let _ring = fs.register_thread().unwrap();
        let core = CURRENT.with_borrow(|current| Arc::clone(&current.as_ref().unwrap().core));
        let program = std::env::current_exe().unwrap();
        let file = fs.open(program.to_str().unwrap(), OpenMode::Read).unwrap();
        ferrokit_testing::until("it rests", || core.is_resting.load(Ordering::SeqCst));

        let mut read = Box::pin(async { file.read_at(0, 1).await });
        let cx = &mut Context::from_waker(Waker::noop());
        ferrokit_testing::until("it drives the ring", || read.as_mut().poll(cx).is_ready());
    }
}
