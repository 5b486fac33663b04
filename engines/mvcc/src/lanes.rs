//! Lanes: state that is kept for each thread, so that cores do not take cache lines from each other.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::timestamps::Padded;

/// Further threads share the lanes.
pub(crate) const LANES: usize = 32;

/// The lane of the calling thread.
#[inline]
pub(crate) fn own_lane() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static THREAD: usize = THREADS.fetch_add(1, Ordering::Relaxed));
    THREAD.with(|number| number % LANES)
}

/// Shares a value like an `Arc`, with a count of references for each lane.
pub(crate) struct SharedByLane<T>([LaneArc<T>; LANES]);

/// A reference that counts in the lane of the thread that took it.
pub(crate) struct LaneArc<T>(Arc<Padded<Arc<T>>>);

impl<T> SharedByLane<T> {
    pub(crate) fn new(value: &Arc<T>) -> Self {
        Self(std::array::from_fn(|_| LaneArc(Arc::new(Padded(Arc::clone(value))))))
    }

    #[inline]
    pub(crate) fn own(&self) -> &LaneArc<T> {
        &self.0[own_lane()]
    }
}

impl<T> Clone for LaneArc<T> {
    #[inline]
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for LaneArc<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0.0
    }
}
