//! [`UnloggedWrites`]: whether a crash would undo a write at `Durability::Memory`.
//!
//! A durable delete of an absent key normally needs no log record. It does if an unlogged delete
//! may have removed the key: a replay would bring an older put back. And an edit is logged as a put
//! then, because a replay might not have the value that was edited.

use std::sync::atomic::{AtomicBool, Ordering};

/// Whether there are writes that are neither in the log nor in the current checkpoint.
#[derive(Default)]
pub(crate) struct UnloggedWrites {
    /// There was an unlogged write since the last checkpoint began.
    since_checkpoint: AtomicBool,
    /// There was an unlogged write before a checkpoint that has not completed.
    before_checkpoint: AtomicBool,
}

impl UnloggedWrites {
    /// Records a write that is not logged.
    #[inline]
    pub(crate) fn note(&self) {
        if !self.since_checkpoint.load(Ordering::Relaxed) {
            self.since_checkpoint.store(true, Ordering::SeqCst);
        }
    }

    /// Whether there may be unlogged writes.
    pub(crate) fn may_exist(&self) -> bool {
        self.since_checkpoint.load(Ordering::SeqCst)
            || self.before_checkpoint.load(Ordering::SeqCst)
    }

    /// A checkpoint begins, while operations are paused. It will contain all writes so far.
    pub(super) fn begin_checkpoint(&self) {
        let noted = self.since_checkpoint.load(Ordering::SeqCst);
        self.before_checkpoint.fetch_or(noted, Ordering::SeqCst);
        self.since_checkpoint.store(false, Ordering::SeqCst);
    }

    /// That checkpoint has become the current one.
    pub(super) fn finish_checkpoint(&self) {
        self.before_checkpoint.store(false, Ordering::SeqCst);
    }
}
