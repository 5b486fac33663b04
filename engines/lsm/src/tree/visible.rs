//! [`VisibleSequence`]: the sequence up to which writes are visible to readers.
//!
//! Several threads insert into the memtable in parallel, but their writes become visible in the
//! order of their sequences. A thread that has finished marks its write as done. If all earlier
//! writes are visible, it publishes its own and all done writes that follow. So a preempted thread
//! delays its own write and later ones, but no other thread has to be woken to publish them.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
use std::sync::{Condvar, Mutex, PoisonError};

use ferrokit_primitives::lock;

use crate::records::key::key_hash;

/// The number of writes that may be in progress; a power of two.
const WRITES_MAX: usize = 64;
/// How often a thread polls before it sleeps. That takes a few microseconds, longer than an insert.
const POLLS: usize = 100;

/// A write in progress. `number` is set when the write is done; `last` is its last sequence.
#[derive(Default)]
struct WriteSlot {
    last: AtomicU64,
    number: AtomicU64,
    key: AtomicU64,
}

/// The hash of the key that a write changes, in any keyspace; 0 if it changes several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChangedKey(u64);

impl ChangedKey {
    pub(crate) const MANY: Self = Self(0);

    #[inline]
    pub(crate) fn one(key: &[u8]) -> Self {
        Self(key_hash(key) | 1)
    }
}

pub(crate) struct VisibleSequence {
    sequence: AtomicU64,
    /// The number of the last visible write.
    last_visible: AtomicU64,
    /// The slot of a write is its number modulo the number of slots.
    slots: [WriteSlot; WRITES_MAX],
    /// Threads that sleep, or are about to.
    sleepers: AtomicUsize,
    sleeping: Mutex<()>,
    advanced: Condvar,
}

impl VisibleSequence {
    pub(crate) fn new(sequence: u64) -> Self {
        Self {
            sequence: AtomicU64::new(sequence),
            last_visible: AtomicU64::new(0),
            slots: std::array::from_fn(|_| WriteSlot::default()),
            sleepers: AtomicUsize::new(0),
            sleeping: Mutex::new(()),
            advanced: Condvar::new(),
        }
    }

    /// The visible sequence. A thread that has loaded it sees all versions and commit tickets up to
    /// it.
    #[inline]
    pub(crate) fn now(&self) -> u64 {
        self.sequence.load(Ordering::Acquire)
    }

    /// Waits until all writes up to `sequence` are visible. Their threads need no lock to finish,
    /// so the caller may hold any.
    #[inline]
    pub(crate) fn wait_for(&self, sequence: u64) {
        if self.now() < sequence {
            self.wait_until(|| self.now() >= sequence);
        }
    }

    /// Waits until there is a slot for this write. Numbers are assigned one by one from 1 on, under
    /// a lock.
    #[inline]
    pub(crate) fn begin(&self, number: u64, key: ChangedKey) {
        let is_near = || number - self.last_visible.load(Ordering::Acquire) <= WRITES_MAX as u64;
        if !is_near() {
            self.wait_until(is_near);
        }
        self.slot_of(number).key.store(key.0, Ordering::Relaxed);
    }

    /// Waits until all writes up to number `last` that may change this key are visible. The caller
    /// holds the lock that assigns numbers.
    #[inline]
    pub(crate) fn wait_for_key(&self, last: u64, key: ChangedKey) {
        for number in self.last_visible.load(Ordering::Acquire) + 1..=last {
            let other = self.slot_of(number).key.load(Ordering::Relaxed);
            let is_done = || self.last_visible.load(Ordering::Acquire) >= number;
            if (other == key.0 || other == ChangedKey::MANY.0) && !is_done() {
                self.wait_until(is_done);
            }
        }
    }

    #[cold]
    fn wait_until(&self, is_so: impl Fn() -> bool) {
        for _ in 0..POLLS {
            if is_so() {
                return;
            }
            std::hint::spin_loop();
        }
        let mut sleeping = lock(&self.sleeping);
        self.sleepers.fetch_add(1, Ordering::Relaxed);
        // Pairs with the fence after the loop in `finish`: either this thread sees the new number,
        // or `finish` sees the sleeper.
        fence(Ordering::SeqCst);
        while !is_so() {
            sleeping = self.advanced.wait(sleeping).unwrap_or_else(PoisonError::into_inner);
        }
        self.sleepers.fetch_sub(1, Ordering::Relaxed);
    }

    /// Marks a write as done. `last` is its last sequence. It becomes visible when all earlier
    /// writes are.
    pub(crate) fn finish(&self, number: u64, last: u64) {
        let slot = self.slot_of(number);
        slot.last.store(last, Ordering::Relaxed);
        slot.number.store(number, Ordering::Release);
        // If two threads finish at the same time, at least one of them sees both writes as done,
        // and publishes both.
        fence(Ordering::SeqCst);
        loop {
            let last_visible = self.last_visible.load(Ordering::Acquire);
            let next = self.slot_of(last_visible + 1);
            if next.number.load(Ordering::Acquire) != last_visible + 1 {
                break;
            }
            let last = next.last.load(Ordering::Relaxed);
            // A slot is not reused before its write is visible. So if the exchange succeeds, `last`
            // belongs to this write.
            let advanced = self.last_visible.compare_exchange(
                last_visible,
                last_visible + 1,
                Ordering::AcqRel,
                Ordering::Relaxed,
            );
            if advanced.is_ok() {
                self.sequence.fetch_max(last, Ordering::AcqRel);
            }
        }
        fence(Ordering::SeqCst);
        if self.sleepers.load(Ordering::Relaxed) > 0 {
            // A thread that checked before the number moved holds this lock until it sleeps.
            drop(lock(&self.sleeping));
            self.advanced.notify_all();
        }
    }

    #[expect(clippy::indexing_slicing, reason = "modulo the length")]
    fn slot_of(&self, number: u64) -> &WriteSlot {
        &self.slots[number as usize % WRITES_MAX]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_become_visible_in_order() {
        const WRITES: u64 = if cfg!(miri) { 60 } else { 20_000 };
        let visible = VisibleSequence::new(0);
        let next = Mutex::new(0);
        let done: Vec<AtomicU64> = (0..=WRITES).map(|_| AtomicU64::new(0)).collect();
        let is_done = |at: &AtomicU64| at.load(Ordering::Relaxed) == 1;
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    loop {
                        let number = {
                            let mut next = next.lock().unwrap();
                            if *next == WRITES {
                                return;
                            }
                            let key = ChangedKey::one(&[*next as u8 % 2]);
                            visible.wait_for_key(*next, key);
                            *next += 1;
                            let before_it = next.saturating_sub(2) as usize;
                            assert!(before_it == 0 || is_done(&done[before_it]), "the same key");
                            visible.begin(*next, key);
                            *next
                        };
                        if number.is_multiple_of(64) {
                            // Long enough for the other threads to go to sleep.
                            (0..5000).for_each(|_| std::hint::spin_loop());
                        }
                        done[number as usize].store(1, Ordering::Relaxed);
                        visible.finish(number, number * 3);
                        visible.wait_for(number * 3);
                        let now = visible.now() / 3;
                        assert!(now >= number);
                        assert!(
                            done[(number.max(9) - 8) as usize..=now as usize].iter().all(is_done)
                        );
                    }
                });
            }
        });
        assert_eq!((visible.now(), visible.sleepers.into_inner()), (WRITES * 3, 0));
    }
}
