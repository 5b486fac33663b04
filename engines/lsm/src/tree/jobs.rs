//! [`Jobs`]: wakes the maintenance jobs, without knowing what they do.

use std::sync::atomic::AtomicUsize;
use std::sync::{OnceLock, Weak};

use ferrokit_storage::JobHandle;

/// The jobs of one kind.
pub(crate) type JobSlot = OnceLock<Vec<Weak<JobHandle>>>;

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
    pub(crate) fn wake_flush(&self) {
        wake(&self.flush);
    }
    pub(crate) fn wake_compact(&self) {
        wake(&self.compact);
    }
    pub(crate) fn wake_expire(&self) {
        wake(&self.expire);
    }
    pub(crate) fn wake_checkpoint(&self) {
        wake(&self.checkpoint);
    }
    pub(crate) fn wake_all(&self) {
        for jobs in [&self.flush, &self.compact, &self.expire, &self.checkpoint] {
            wake(jobs);
        }
    }

    /// The number of compactions, or parts of one, that may run in parallel.
    pub(crate) fn compacting(&self) -> usize {
        self.compact.get().map_or(1, Vec::len)
    }
}

fn wake(jobs: &JobSlot) {
    for job in jobs.get().into_iter().flatten().filter_map(Weak::upgrade) {
        job.wake();
    }
}
