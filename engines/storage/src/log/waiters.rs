//! [`Waiters`]: the wakers of threads that wait for the committer, ordered by position, so that a
//! commit wakes those it covers and no others.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::task::Waker;

use ferrokit_primitives::lock;

/// The event that a waiter waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// The log has reached the operating system.
    Os,
    /// The log has reached the device.
    Synced,
    /// Readers may read up to the position.
    Readable,
    /// The buffer has room; the position means nothing.
    Room,
}

/// A registration; the future that made it removes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitKey {
    event: Event,
    position: u64,
    number: u64,
}

/// A waiter registers, then checks its condition again. The committer publishes a position, then
/// checks for waiters. Both have a fence between the two steps, so at least one side sees the
/// other.
#[derive(Default)]
pub(super) struct Waiters {
    waiting: Mutex<Waiting>,
    /// The number of waiters. It is usually zero, which can be checked without the lock.
    count: AtomicUsize,
}

#[derive(Default)]
struct Waiting {
    wakers: BTreeMap<WaitKey, Waker>,
    next_number: u64,
}

impl Waiters {
    pub(super) fn register(&self, event: Event, position: u64, waker: &Waker) -> WaitKey {
        let mut waiting = lock(&self.waiting);
        let number = waiting.next_number;
        waiting.next_number += 1;
        let key = WaitKey { event, position, number };
        waiting.wakers.insert(key, waker.clone());
        self.count.store(waiting.wakers.len(), Ordering::Relaxed);
        drop(waiting);
        fence(Ordering::SeqCst);
        key
    }

    pub(super) fn remove(&self, key: WaitKey) {
        let _waker = {
            let mut waiting = lock(&self.waiting);
            let waker = waiting.wakers.remove(&key);
            self.count.store(waiting.wakers.len(), Ordering::Relaxed);
            waker
        };
    }

    /// Returns whether there are waiters. Call it after publishing a position.
    pub(super) fn has_any(&self) -> bool {
        fence(Ordering::SeqCst);
        self.len() > 0
    }

    /// Wakes the waiters for `event` at or before `position`.
    pub(super) fn wake(&self, event: Event, position: u64) {
        if !self.has_any() {
            return;
        }
        let first = WaitKey { event, position: 0, number: 0 };
        let last = WaitKey { event, position, number: u64::MAX };
        let woken: Vec<Waker> = {
            let mut waiting = lock(&self.waiting);
            let keys: Vec<WaitKey> = waiting.wakers.range(first..=last).map(|(k, _)| *k).collect();
            let woken = keys.iter().filter_map(|key| waiting.wakers.remove(key)).collect();
            self.count.store(waiting.wakers.len(), Ordering::Relaxed);
            woken
        };
        woken.into_iter().for_each(wake);
    }

    pub(super) fn wake_all(&self) {
        let woken = {
            let mut waiting = lock(&self.waiting);
            self.count.store(0, Ordering::Relaxed);
            std::mem::take(&mut waiting.wakers)
        };
        woken.into_values().for_each(wake);
    }

    pub(super) fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// Calls a waker and catches its panic, to protect the committer and the other waiters.
fn wake(waker: Waker) {
    if catch_unwind(AssertUnwindSafe(|| waker.wake())).is_err() {
        tracing::error!("a waker panicked while the log committed");
    }
}
