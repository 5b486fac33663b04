//! [`WakeSignal`]: wakes a job's thread between steps, without lost wake-ups.
//!
//! `AWAKE` is cleared before a step, never after. So a wake during the step sets it again and
//! causes another step. The waker uses a read-modify-write even if the flag is already set. This
//! orders the waker's earlier writes before the next step, which a plain load would not.
//!
//! Deferred wakes (`SOON`) are coalesced: the thread sleeps briefly, then runs one step for all of
//! them. After such a step it sleeps briefly again (`LINGERING`), so a steady stream of deferred
//! wakes costs the wakers no system call, and the thread one sleep for each step.

use super::primitive::{AtomicU8, Ordering, Thread, park, park_a_little};

const AWAKE: u8 = 1;
const STOPPED: u8 = 2;
const SOON: u8 = 4;
const LINGERING: u8 = 8;

/// Why the sleeping thread was woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    /// There may be work to do.
    Run,
    /// The thread must end.
    Stop,
}

/// Shared by one sleeper and any number of wakers.
pub(crate) struct WakeSignal(AtomicU8);

impl WakeSignal {
    pub(crate) fn new() -> Self {
        Self(AtomicU8::new(0))
    }

    /// Wakes the sleeping `thread`.
    pub(crate) fn wake(&self, thread: &Thread) {
        if self.0.fetch_or(AWAKE, Ordering::AcqRel) & AWAKE == 0 {
            thread.unpark();
        }
    }

    /// Makes the sleeping `thread` run a step within a few milliseconds.
    pub(crate) fn wake_soon(&self, thread: &Thread) {
        if self.0.fetch_or(SOON, Ordering::AcqRel) & (AWAKE | SOON | LINGERING) == 0 {
            thread.unpark();
        }
    }

    /// Wakes a thread that is about to start: its first wait returns at once.
    pub(crate) fn wake_first(&self) {
        self.0.fetch_or(AWAKE, Ordering::AcqRel);
    }

    /// Tells the sleeping `thread` to end.
    pub(crate) fn stop(&self, thread: &Thread) {
        self.0.fetch_or(STOPPED, Ordering::AcqRel);
        thread.unpark();
    }

    /// Sets the stop flag without an unpark, as the job's own thread needs none.
    pub(crate) fn stop_self(&self) {
        self.0.fetch_or(STOPPED, Ordering::AcqRel);
    }

    /// Returns whether a stop was requested.
    pub(crate) fn is_stopped(&self) -> bool {
        self.0.load(Ordering::Acquire) & STOPPED != 0
    }

    /// Sleeps until a wake or a stop. Only the job's thread may call this.
    pub(crate) fn wait(&self) -> Call {
        let mut has_slept_a_little = false;
        loop {
            let flags = self.0.load(Ordering::Acquire);
            if flags & STOPPED != 0 {
                return Call::Stop;
            }
            if flags & AWAKE != 0 || flags & SOON != 0 && has_slept_a_little {
                if flags & SOON != 0 {
                    self.0.fetch_or(LINGERING, Ordering::AcqRel);
                }
                // The next step serves both kinds of wake.
                self.0.fetch_and(!(AWAKE | SOON), Ordering::AcqRel);
                return Call::Run;
            }
            if flags & (SOON | LINGERING) == 0 {
                park();
            } else if has_slept_a_little {
                // A deferred wake just before this has not unparked the thread; the next look finds it.
                self.0.fetch_and(!LINGERING, Ordering::AcqRel);
                has_slept_a_little = false;
            } else {
                has_slept_a_little = true;
                park_a_little();
            }
        }
    }
}
