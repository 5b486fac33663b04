//! [`Jobs`]: wakes the maintenance jobs, without knowing what they do.

use std::sync::atomic::AtomicUsize;
use std::sync::{OnceLock, Weak};

use ferrokit_storage::JobHandle;

/// The jobs of one kind.
#[derive(Default)]
pub(crate) struct JobSlot(pub(crate) OnceLock<Vec<Weak<JobHandle>>>);

impl JobSlot {
    pub(crate) fn wake(&self) {
        for job in self.0.get().into_iter().flatten().filter_map(Weak::upgrade) {
            job.wake();
        }
    }
}

#[derive(Default)]
pub(crate) struct Jobs {
    pub(crate) flush: JobSlot,
    pub(crate) compact: JobSlot,
    pub(crate) expire: JobSlot,
    pub(crate) checkpoint: JobSlot,
    /// Jobs that have not ended yet.
    pub(crate) running: AtomicUsize,
}

impl Jobs {
    pub(crate) fn wake_all(&self) {
        for jobs in [&self.flush, &self.compact, &self.expire, &self.checkpoint] {
            jobs.wake();
        }
    }

    /// The number of compactions, or parts of one, that may run in parallel.
    pub(crate) fn compacting(&self) -> usize {
        self.compact.0.get().map_or(1, Vec::len)
    }
}
