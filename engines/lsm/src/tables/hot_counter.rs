//! [`HotCounter`]: counts the cache hits of all readers without contention.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The number of cache lines of a [`HotCounter`].
const LINES: usize = 16;

/// A counter for events of every read. It is spread over several cache lines, so that threads
/// rarely write to the same one.
#[derive(Debug, Default)]
pub(crate) struct HotCounter([Line; LINES]);

#[derive(Debug, Default)]
#[repr(align(128))]
struct Line(AtomicU64);

thread_local! {
    static LINE: usize = {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        THREADS.fetch_add(1, Ordering::Relaxed) % LINES
    };
}

impl HotCounter {
    #[inline]
    pub(crate) fn count(&self) {
        if let Some(Line(count)) = LINE.with(|line| self.0.get(*line)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn sum(&self) -> u64 {
        self.0.iter().map(|Line(count)| count.load(Ordering::Relaxed)).sum()
    }
}
