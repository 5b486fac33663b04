//! Lanes: state that is kept for each thread, so that cores do not take cache lines from each other.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Further threads share the lanes.
pub(crate) const LANES: usize = 32;

/// The lane of the calling thread.
#[inline]
pub(crate) fn own_lane() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static THREAD: usize = THREADS.fetch_add(1, Ordering::Relaxed));
    THREAD.with(|number| number % LANES)
}
