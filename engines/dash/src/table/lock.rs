//! [`VersionLock`]: the lock and version of a bucket in one word (a sequence lock).
//!
//! ```text
//! bit 0       locked
//! bit 63..1   version, one more after each unlock that changed something
//! ```
//! A writer locks, changes the guarded words, and unlocks. A reader takes the version, reads
//! without locking, and discards what it read if the version has changed. The guarded words are
//! atomics, so a read that races with a writer is wrong but not undefined behaviour.
//!
//! Lock order: a lane, the pause of splits, normal buckets by their address, stash buckets, the directory, the growth of
//! the pool, the allocator. Where the order cannot be kept, a thread only tries a lock.

use std::sync::atomic::{AtomicU64, Ordering, fence};

use crate::wait::{Backoff, schedule_point};

/// The operations that a version lock needs on its word. Tests implement it with loom's atomics.
pub(crate) trait LockWord {
    fn load(&self, order: Ordering) -> u64;
    fn compare_exchange(&self, current: u64, new: u64, success: Ordering) -> bool;
    fn store(&self, value: u64, order: Ordering);
    fn fence(order: Ordering);
    fn pause(backoff: &mut Backoff);
}

impl LockWord for AtomicU64 {
    #[inline]
    fn load(&self, order: Ordering) -> u64 {
        schedule_point();
        self.load(order)
    }

    #[inline]
    fn compare_exchange(&self, current: u64, new: u64, success: Ordering) -> bool {
        schedule_point();
        self.compare_exchange(current, new, success, Ordering::Relaxed).is_ok()
    }

    #[inline]
    fn store(&self, value: u64, order: Ordering) {
        self.store(value, order);
    }

    #[inline]
    fn fence(order: Ordering) {
        fence(order);
    }

    #[inline]
    fn pause(backoff: &mut Backoff) {
        backoff.pause();
    }
}

/// The version that a reader or a holder found. The word is even.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LockStamp(u64);

/// A bucket's lock.
pub(crate) struct VersionLock<'a, W: LockWord = AtomicU64>(&'a W);

impl<W: LockWord> Clone for VersionLock<'_, W> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<W: LockWord> Copy for VersionLock<'_, W> {}

impl<'a, W: LockWord> VersionLock<'a, W> {
    #[inline]
    pub(crate) fn new(word: &'a W) -> Self {
        Self(word)
    }

    /// The version to validate against. `None` while a writer holds the lock.
    #[inline]
    pub(crate) fn read_begin(self) -> Option<LockStamp> {
        let word = self.0.load(Ordering::Acquire);
        (word & 1 == 0).then_some(LockStamp(word))
    }

    /// Whether there was no writer since `version` was taken. If so, what was read in between is
    /// consistent.
    #[inline]
    pub(crate) fn validate(self, version: LockStamp) -> bool {
        // The fence keeps the earlier reads before the load below. With the writer's fence in
        // `try_lock`, a reader that saw a changed word also sees the lock.
        W::fence(Ordering::Acquire);
        self.0.load(Ordering::Relaxed) == version.0
    }

    /// Locks if the lock is free.
    #[inline]
    pub(crate) fn try_lock(self) -> Option<Latch<'a, W>> {
        let word = self.0.load(Ordering::Relaxed);
        if word & 1 != 0 || !self.0.compare_exchange(word, word | 1, Ordering::Acquire) {
            return None;
        }
        // The holder's stores must not become visible before the lock.
        W::fence(Ordering::Release);
        Some(Latch { lock: self, version: LockStamp(word), changed: true })
    }

    /// Locks, and waits while another thread holds the lock.
    #[inline]
    pub(crate) fn lock(self) -> Latch<'a, W> {
        let mut backoff = Backoff::default();
        loop {
            if let Some(latch) = self.try_lock() {
                return latch;
            }
            W::pause(&mut backoff);
        }
    }
}

/// A held bucket lock, released when dropped.
#[must_use]
pub(crate) struct Latch<'a, W: LockWord = AtomicU64> {
    lock: VersionLock<'a, W>,
    version: LockStamp,
    changed: bool,
}

impl<W: LockWord> Latch<'_, W> {
    /// For a bucket that will not be changed, so that readers need not start again.
    #[inline]
    pub(crate) fn unchanged(mut self) -> Self {
        self.changed = false;
        self
    }

    /// Releases a bucket that was not changed, so that readers need not start again.
    #[inline]
    pub(crate) fn release_unchanged(self) {
        drop(self.unchanged());
    }
}

impl<W: LockWord> Drop for Latch<'_, W> {
    #[inline]
    fn drop(&mut self) {
        let version = self.version.0.wrapping_add(if self.changed { 2 } else { 0 });
        self.lock.0.store(version, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use loom::sync::atomic::AtomicU64 as LoomU64;
    use std::sync::Arc;

    impl LockWord for LoomU64 {
        fn load(&self, order: Ordering) -> u64 {
            self.load(order)
        }
        fn compare_exchange(&self, current: u64, new: u64, success: Ordering) -> bool {
            self.compare_exchange(current, new, success, Ordering::Relaxed).is_ok()
        }
        fn store(&self, value: u64, order: Ordering) {
            self.store(value, order);
        }
        fn fence(order: Ordering) {
            loom::sync::atomic::fence(order);
        }
        fn pause(_: &mut Backoff) {
            loom::thread::yield_now();
        }
    }

    #[derive(Default)]
    struct Guarded {
        lock: LoomU64,
        a: LoomU64,
        b: LoomU64,
    }

    impl Guarded {
        fn write(&self) {
            let _latch = VersionLock::new(&self.lock).lock();
            let value = self.a.load(Ordering::Relaxed) + 1;
            self.a.store(value, Ordering::Relaxed);
            self.b.store(value, Ordering::Relaxed);
        }

        /// One optimistic read. `None` if it did not validate.
        fn try_read(&self) -> Option<(u64, u64)> {
            let lock = VersionLock::new(&self.lock);
            let version = lock.read_begin()?;
            let pair = (self.a.load(Ordering::Relaxed), self.b.load(Ordering::Relaxed));
            lock.validate(version).then_some(pair)
        }
    }

    #[test]
    fn loom_a_validated_read_is_never_torn() {
        loom::model(|| {
            let guarded = Arc::new(Guarded::default());
            let writer = {
                let guarded = Arc::clone(&guarded);
                loom::thread::spawn(move || guarded.write())
            };
            if let Some((a, b)) = guarded.try_read() {
                assert_eq!(a, b);
            }
            writer.join().unwrap();
            assert_eq!(guarded.try_read(), Some((1, 1)));
        });
    }

    #[test]
    fn loom_writers_exclude_each_other() {
        loom::model(|| {
            let guarded = Arc::new(Guarded::default());
            let writer = {
                let guarded = Arc::clone(&guarded);
                loom::thread::spawn(move || guarded.write())
            };
            guarded.write();
            writer.join().unwrap();
            assert_eq!(guarded.try_read(), Some((2, 2)));
        });
    }

    #[test]
    fn an_unchanged_release_keeps_readers_valid() {
        let word = AtomicU64::new(0);
        let lock = VersionLock::new(&word);
        let version = lock.read_begin().unwrap();
        let latch = lock.lock();
        assert!(lock.try_lock().is_none());
        assert!(!lock.validate(version));
        latch.release_unchanged();
        assert!(lock.validate(version));
        drop(lock.lock());
        assert!(!lock.validate(version));
    }
}
