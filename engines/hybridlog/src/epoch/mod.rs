//! Epoch protection after FASTER (Chandramouli et al., SIGMOD 2018, section 2.3).
//!
//! A thread enters an epoch for one attempt at an operation ([`Epochs::enter`]). To reclaim a
//! resource (a page, an index table, a keyspace map), a thread first makes it unreachable, then
//! [`bump`](Epochs::bump)s the epoch. The old epoch is *safe* once every thread that entered before
//! the bump has left: no thread can hold the resource any more. The reclaiming thread either
//! registers an action for that moment ([`Epochs::defer`]) or waits for it ([`Epochs::wait_safe`]).
//!
//! `crossbeam-epoch` is not enough here. The engine must know *when* an epoch is safe, to scan a
//! page or swap a keyspace. It also needs actions to run at that moment, not some time later.
//!
//! # Memory order
//! An entering thread stores the epoch in its slot, then issues a full barrier. A reclaiming thread
//! makes its change, issues a full barrier, then reads the slots. So at least one of them sees the
//! other's store. A preempted thread may store an outdated epoch, which only delays reclamation.

mod protected;

use std::cell::Cell;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;

use ferrokit_primitives::lock;

pub(crate) use protected::Protected;

use crate::primitive::{AtomicU64, Backoff, CachePadded, Ordering, fence, full_barrier_after_rmw};

/// Threads that can be in an epoch at the same moment; more wait for a slot.
pub(crate) const SLOTS: usize = 256;

/// How often [`Epochs::wait_safe`] yields before it gives up: many seconds.
const MAX_WAITS: u32 = 1 << 22;

/// What to do once an epoch is safe.
type Action = Box<dyn FnOnce() + Send>;

/// The error of a wait that gave up because a thread did not leave its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stalled;

/// The epoch table.
pub(crate) struct Epochs {
    current: CachePadded<AtomicU64>,
    /// Per slot: 0 if free, else the epoch its thread entered in.
    slots: Box<[CachePadded<AtomicU64>]>,
    /// The number of actions waiting, to skip the mutex when there are none.
    waiting: CachePadded<AtomicU64>,
    /// Actions and the epoch that must be safe for each. Its lock is never held while one runs.
    actions: Mutex<Vec<(u64, Action)>>,
}

thread_local! {
    /// The slot this thread tries first.
    static PREFERRED_SLOT: Cell<usize> = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        Cell::new(NEXT.fetch_add(1, Ordering::Relaxed))
    };
}

impl Epochs {
    /// Returns a table for `slots` threads at a time.
    ///
    /// # Panics
    /// If `slots` is not a power of two.
    pub(crate) fn new(slots: usize) -> Self {
        assert!(slots.is_power_of_two(), "{slots} slots are no power of two");
        Self {
            current: CachePadded(AtomicU64::new(1)),
            slots: (0..slots).map(|_| CachePadded(AtomicU64::new(0))).collect(),
            waiting: CachePadded(AtomicU64::new(0)),
            actions: Mutex::new(Vec::new()),
        }
    }

    /// Enters the current epoch until the guard is dropped.
    #[inline]
    pub(crate) fn enter(&self) -> Guard<'_> {
        match self.enter_at(PREFERRED_SLOT.get()) {
            Some(guard) => guard,
            None => self.enter_anywhere(),
        }
    }

    /// Enters by the slot that `number` leads to, if it is free.
    #[inline]
    fn enter_at(&self, number: usize) -> Option<Guard<'_>> {
        let slot = &self.slots[number & (self.slots.len() - 1)].0;
        if slot.load(Ordering::Relaxed) != 0 {
            return None;
        }
        let epoch = self.current.0.load(Ordering::Relaxed);
        slot.compare_exchange(0, epoch, Ordering::SeqCst, Ordering::Relaxed).ok()?;
        full_barrier_after_rmw();
        Some(Guard { epochs: self, slot })
    }

    #[cold]
    fn enter_anywhere(&self) -> Guard<'_> {
        let preferred = PREFERRED_SLOT.get();
        let mut backoff = Backoff::default();
        loop {
            for turn in 0..self.slots.len() {
                let number = preferred.wrapping_add(turn);
                if let Some(guard) = self.enter_at(number) {
                    PREFERRED_SLOT.set(number);
                    return guard;
                }
            }
            backoff.wait();
        }
    }

    /// Ends the current epoch. Returns its number, to be passed to [`is_safe`](Self::is_safe).
    pub(crate) fn bump(&self) -> u64 {
        self.current.0.fetch_add(1, Ordering::SeqCst)
    }

    /// Returns whether every thread inside entered after `epoch` ended.
    pub(crate) fn is_safe(&self, epoch: u64) -> bool {
        self.oldest_inside() > epoch
    }

    /// Returns the oldest epoch that a thread is in, or the current epoch if no thread is in any.
    fn oldest_inside(&self) -> u64 {
        let current = self.current.0.load(Ordering::SeqCst);
        fence(Ordering::SeqCst);
        let entered = self.slots.iter().map(|slot| slot.0.load(Ordering::Acquire));
        entered.filter(|&epoch| epoch != 0).min().unwrap_or(current).min(current)
    }

    /// Waits until `epoch` is safe. The caller must not be in an epoch.
    ///
    /// # Errors
    /// [`Stalled`] if some thread never leaves.
    pub(crate) fn wait_safe(&self, epoch: u64) -> Result<(), Stalled> {
        let mut backoff = Backoff::default();
        while !self.is_safe(epoch) {
            if backoff.waits() > MAX_WAITS {
                return Err(Stalled);
            }
            backoff.wait();
        }
        self.run_actions();
        Ok(())
    }

    /// Runs `action` once all threads that are in an epoch now have left it. The action runs on a
    /// thread that has just left its epoch. Returns the epoch that must become safe.
    pub(crate) fn defer(&self, action: Action) -> u64 {
        let mut actions = lock(&self.actions);
        // The count rises before the epoch ends: a thread that entered earlier then either leaves
        // after it and sees the count, or left before it and need not.
        self.waiting.0.fetch_add(1, Ordering::SeqCst);
        let epoch = self.bump();
        actions.push((epoch, action));
        epoch
    }

    /// Runs the actions whose epoch is safe.
    #[cold]
    pub(crate) fn run_actions(&self) {
        if self.waiting.0.load(Ordering::SeqCst) == 0 {
            return;
        }
        let ready: Vec<Action> = {
            let Ok(mut actions) = self.actions.try_lock() else { return };
            let oldest = self.oldest_inside();
            let (ready, later) = std::mem::take(&mut *actions)
                .into_iter()
                .partition::<Vec<_>, _>(|(epoch, _)| *epoch < oldest);
            *actions = later;
            self.waiting.0.fetch_sub(ready.len() as u64, Ordering::SeqCst);
            ready.into_iter().map(|(_, action)| action).collect()
        };
        for action in ready {
            action();
        }
    }

    /// Returns the number of the current epoch.
    pub(crate) fn current(&self) -> u64 {
        self.current.0.load(Ordering::Relaxed)
    }

    /// Returns the number of actions waiting for their epoch.
    pub(crate) fn waiting(&self) -> u64 {
        self.waiting.0.load(Ordering::Relaxed)
    }
}

/// Keeps the calling thread in its epoch until dropped.
pub(crate) struct Guard<'e> {
    epochs: &'e Epochs,
    slot: &'e AtomicU64,
}

impl Guard<'_> {
    /// Returns whether this guard belongs to `epochs`.
    #[inline]
    fn is_of(&self, epochs: &Epochs) -> bool {
        std::ptr::eq(self.epochs, epochs)
    }
}

impl Drop for Guard<'_> {
    #[inline]
    fn drop(&mut self) {
        self.slot.store(0, Ordering::Release);
        if self.epochs.waiting.0.load(Ordering::Relaxed) != 0 {
            self.epochs.run_actions();
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    use super::*;

    #[test]
    fn an_action_waits_only_for_threads_that_entered_earlier() {
        let epochs = Epochs::new(4);
        let done = Arc::new(AtomicBool::new(false));
        let before = epochs.enter();
        let flag = Arc::clone(&done);
        epochs.defer(Box::new(move || flag.store(true, Ordering::SeqCst)));
        let after = epochs.enter();
        epochs.run_actions();
        assert!(!done.load(Ordering::SeqCst), "a thread inside since before could still look");
        drop(before);
        assert!(done.load(Ordering::SeqCst), "the last to leave runs the action");
        drop(after);
        assert_eq!(epochs.waiting(), 0);
    }

    #[test]
    fn an_epoch_is_safe_once_all_inside_entered_later() {
        let epochs = Epochs::new(2);
        let inside = epochs.enter();
        let ended = epochs.bump();
        assert!(!epochs.is_safe(ended));
        drop(inside);
        let later = epochs.enter();
        assert!(epochs.is_safe(ended));
        drop(later);
        assert_eq!(epochs.wait_safe(ended), Ok(()));
    }

    #[test]
    fn more_threads_than_slots_take_turns() {
        let epochs = Epochs::new(1);
        let inside = AtomicUsize::new(0);
        let turns = if cfg!(miri) { 30 } else { 1000 };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..turns {
                        let guard = epochs.enter();
                        assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
                        inside.fetch_sub(1, Ordering::SeqCst);
                        drop(guard);
                    }
                });
            }
        });
    }
}
