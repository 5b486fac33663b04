//! [`Reactor`]: the io_uring in which a worker waits for its sockets.
//!
//! One system call sends the replies of a round, sleeps, and returns with the next requests. With
//! epoll that takes three.
//!
//! | module | subject |
//! |---|---|
//! | `ring` | the system calls, and the buffers for arriving bytes |
//! | `registration`, `sources` | a descriptor as a task uses it; what each descriptor waits for |
//! | `stream` | a socket as a [transport](super::transport) |
//! | `bell` | how other threads end the sleep |
//!
//! # Invariants
//! - A receive is submitted only for a connection that waits for its next request, and reads once.
//!   So the reactor holds at most one buffer for a connection, and a connection that stops reading
//!   stops its client. A multishot receive would go on reading.
//! - Operations are submitted only for descriptors that are still registered. So none reaches a
//!   later socket with the same number.

mod bell;
mod registration;
mod ring;
mod sources;
#[expect(unsafe_code, reason = "a socket is read into memory that is not initialized")]
mod stream;

use std::cell::RefCell;
use std::io;
use std::os::fd::RawFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::Waker;

use self::bell::Bell;
pub(crate) use self::registration::Registration;
pub(crate) use self::ring::Then;
use self::ring::{Completion, Ring};
use self::sources::Sources;
pub(crate) use self::stream::RingStream;
use crate::system::rounds::PausedTasks;

thread_local! {
    static CURRENT: RefCell<Weak<Reactor>> = const { RefCell::new(Weak::new()) };
}

/// The reactor of a thread.
pub(crate) struct Reactor {
    state: RefCell<State>,
    bell: Arc<Bell>,
    paused: PausedTasks,
}

struct State {
    ring: Ring,
    sources: Sources,
    /// Empty between calls.
    completions: Vec<Completion>,
}

impl Reactor {
    /// While the reactor exists, the sockets that are attached on this thread wait in it.
    ///
    /// # Errors
    /// If the system has no suitable io_uring.
    pub(crate) fn open() -> io::Result<Rc<Self>> {
        let (ring, event) = Ring::open()?;
        let state = State { ring, sources: Sources::default(), completions: Vec::new() };
        let reactor = Rc::new(Self {
            state: RefCell::new(state),
            bell: Arc::new(Bell::new(event)),
            paused: PausedTasks::of_this_thread(),
        });
        CURRENT.set(Rc::downgrade(&reactor));
        Ok(reactor)
    }

    pub(crate) fn current() -> Option<Rc<Self>> {
        CURRENT.with_borrow(Weak::upgrade)
    }

    /// The waker of the thread's tasks. It ends or prevents a sleep.
    pub(crate) fn waker(&self) -> Waker {
        Arc::clone(&self.bell).into()
    }

    /// Must be called before the thread runs its tasks.
    #[inline]
    pub(crate) fn begin_round(&self) {
        self.bell.reset();
    }

    /// Whether a task was woken since the round began.
    #[inline]
    pub(crate) fn is_woken(&self) -> bool {
        self.bell.has_rung()
    }

    /// Whether another round follows without a sleep.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.is_woken() || !self.paused.is_empty() || self.state.borrow_mut().ring.has_events()
    }

    /// Sends as much as each socket accepts now, and wakes the tasks whose sockets are ready.
    /// `counts` gets the bytes sent, 0 after an error.
    pub(crate) fn run<'b>(
        &self,
        sends: impl Iterator<Item = (RawFd, &'b [u8])>,
        counts: &mut [usize],
        mut then: Then,
    ) {
        let State { ring, sources, completions } = &mut *self.state.borrow_mut();
        if then == Then::Sleep && !(self.paused.is_empty() && self.bell.fall_asleep()) {
            then = Then::Poll;
        }
        ring.run(sends, counts, sources.take_operations(), then, completions);
        if then == Then::Sleep {
            // A round follows in any case, and the wake-ups below need no system call.
            self.bell.reset();
        }
        for completion in completions.drain(..) {
            if let Some(unwanted) = sources.complete(completion) {
                ring.give_back(unwanted);
            }
        }
        if then != Then::Return {
            self.paused.resume();
        }
    }
}

impl Drop for Reactor {
    fn drop(&mut self) {
        // A socket stays open until its operations are cancelled. The kernel would do that some
        // time after the ring is closed, when another server may want the port already.
        while !std::thread::panicking() && !self.state.get_mut().sources.is_empty() {
            self.run(std::iter::empty(), &mut [], Then::Poll);
        }
    }
}

#[cfg(test)]
mod tests;
