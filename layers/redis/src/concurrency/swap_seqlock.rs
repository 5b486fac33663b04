//! [`SwapSeqlock`]: hides the steps of a commit that swaps or flushes databases from readers.
//!
//! Readers take no lock, and such a commit is several writes of the engine. So a reader checks that
//! none has begun before it uses what it has found. Otherwise it waits, and reads again.

use std::sync::atomic::{AtomicU64, Ordering};

/// The version is odd during a commit. The commit's lock on all keys keeps other commits away.
#[derive(Default)]
pub(crate) struct SwapSeqlock(AtomicU64);

/// A commit that is under way.
pub(crate) struct Swapping<'s>(&'s SwapSeqlock);

/// The start of a read.
#[derive(Clone, Copy)]
pub(crate) struct ReadStart<'s> {
    lock: &'s SwapSeqlock,
    version: u64,
}

impl SwapSeqlock {
    pub(crate) fn begin_commit(&self) -> Swapping<'_> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Swapping(self)
    }

    #[inline]
    pub(crate) fn begin_read(&self) -> ReadStart<'_> {
        ReadStart { lock: self, version: self.0.load(Ordering::SeqCst) }
    }
}

impl Drop for Swapping<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl ReadStart<'_> {
    /// Whether no commit has been under way since.
    #[inline]
    pub(crate) fn is_valid(self) -> bool {
        self.version.is_multiple_of(2) && self.lock.0.load(Ordering::SeqCst) == self.version
    }
}
