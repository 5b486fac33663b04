//! [`Bell`]: the waker of a thread that sleeps in its ring.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::Wake;

const AWAKE: u8 = 0;
const ASLEEP: u8 = 1;
/// A task was woken since the round began.
const RUNG: u8 = 2;

/// Waking takes a system call only while the thread sleeps.
pub(super) struct Bell {
    state: AtomicU8,
    event: File,
}

impl Bell {
    pub(crate) fn new(event: File) -> Self {
        Self { state: AtomicU8::new(AWAKE), event }
    }

    /// The thread runs the tasks that were woken so far.
    #[inline]
    pub(crate) fn reset(&self) {
        self.state.swap(AWAKE, Ordering::AcqRel);
    }

    #[inline]
    pub(super) fn has_rung(&self) -> bool {
        self.state.load(Ordering::Relaxed) == RUNG
    }

    /// Returns false if the thread must stay awake.
    #[inline]
    pub(super) fn fall_asleep(&self) -> bool {
        self.state.compare_exchange(AWAKE, ASLEEP, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(RUNG, Ordering::AcqRel) == ASLEEP {
            // The write fails only after 2^64 others.
            let _ = (&self.event).write(&1_u64.to_ne_bytes());
        }
    }
}
