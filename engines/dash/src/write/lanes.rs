//! [`Lanes`]: each running write holds one [`Lane`], with an intent and free space of its own.
//!
//! A thread that takes all lanes stops all writes: for a clear, a swap, or the start of a feed.
//! Readers hold nothing. They take a sequence number, and read again if such a thread has changed it.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
use std::sync::{Mutex, MutexGuard};

use crate::alloc::Cache;
use crate::pool::commit::{Commit, Costs};
use crate::pool::layout::LANES;
use crate::wait::{Backoff, schedule_point, spin_locked, try_locked};

/// Before it stops the writes, a thread pauses at most so often for writers that wait for a lane.
const COURTESY_PAUSES: usize = 1024;

#[derive(Default)]
pub(crate) struct Lane {
    pub(crate) number: usize,
    pub(crate) cache: Cache,
    /// A segment that was split. A writer that is late may still latch its buckets, so the block
    /// only becomes a segment again, until all writes are stopped.
    pub(crate) retired_segment: Option<u64>,
    /// Buffers for the next commit.
    pub(crate) commit: Option<Box<Commit>>,
    pub(crate) costs: Costs,
    pub(crate) counters: Counters,
}

/// What the writers of a lane have done.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    /// Changes of a key.
    pub(crate) writes: u64,
    pub(crate) displacements: u64,
    pub(crate) splits: u64,
    /// The entries that segments had when they were split.
    pub(crate) split_entries: u64,
    pub(crate) repairs: u64,
}

#[repr(align(128))]
struct Padded<T>(T);

pub(crate) struct Lanes {
    /// Odd while the writes are stopped.
    sequence: Padded<AtomicU64>,
    lanes: Box<[Padded<Mutex<Lane>>]>,
    waiting_writers: AtomicUsize,
    stopping: Mutex<()>,
}

/// While it exists, no write runs, and no read ends.
pub(crate) struct Stopped<'a> {
    pub(crate) lanes: Vec<MutexGuard<'a, Lane>>,
    sequence: &'a AtomicU64,
    _stopping: MutexGuard<'a, ()>,
}

impl Drop for Stopped<'_> {
    fn drop(&mut self) {
        self.sequence.fetch_add(1, Ordering::Release);
    }
}

impl Lanes {
    pub(crate) fn new() -> Self {
        let lane = |number| Padded(Mutex::new(Lane { number, ..Lane::default() }));
        Self {
            sequence: Padded(AtomicU64::new(0)),
            lanes: (0..LANES).map(lane).collect(),
            waiting_writers: AtomicUsize::new(0),
            stopping: Mutex::new(()),
        }
    }

    /// The number for [`validate`](Self::validate). `None` while the writes are stopped.
    #[inline]
    pub(crate) fn read_begin(&self) -> Option<u64> {
        schedule_point();
        let sequence = self.sequence.0.load(Ordering::Acquire);
        (sequence & 1 == 0).then_some(sequence)
    }

    /// Whether the writes were not stopped since `sequence` was taken.
    #[inline]
    pub(crate) fn validate(&self, sequence: u64) -> bool {
        schedule_point();
        fence(Ordering::Acquire);
        self.sequence.0.load(Ordering::Relaxed) == sequence
    }

    /// Takes a lane, the thread's usual one if that is free.
    #[inline]
    pub(crate) fn enter(&self) -> MutexGuard<'_, Lane> {
        let usual = thread_number();
        self.try_enter(usual).unwrap_or_else(|| self.enter_any(usual))
    }

    #[inline]
    fn try_enter(&self, number: usize) -> Option<MutexGuard<'_, Lane>> {
        self.read_begin().and_then(|_| try_locked(&self.lanes[number % LANES].0))
    }

    #[cold]
    fn enter_any(&self, usual: usize) -> MutexGuard<'_, Lane> {
        self.waiting_writers.fetch_add(1, Ordering::Relaxed);
        let mut backoff = Backoff::default();
        loop {
            if let Some(lane) = (usual..usual + LANES).find_map(|number| self.try_enter(number)) {
                self.waiting_writers.fetch_sub(1, Ordering::Relaxed);
                return lane;
            }
            backoff.pause();
        }
    }

    /// Waits for the running writes, and keeps others out. It spins, because writes are short.
    pub(crate) fn stop(&self) -> Stopped<'_> {
        let stopping = spin_locked(&self.stopping);
        // Otherwise a loop of clears would starve the writers.
        let mut backoff = Backoff::default();
        let are_waiting = |_: &usize| self.waiting_writers.load(Ordering::Relaxed) > 0;
        (0..COURTESY_PAUSES).take_while(are_waiting).for_each(|_| backoff.pause());
        self.sequence.0.fetch_add(1, Ordering::AcqRel);
        // A reader that sees a later store must also see the odd number.
        fence(Ordering::Release);
        let lanes = self.lanes.iter().map(|lane| spin_locked(&lane.0)).collect();
        Stopped { lanes, sequence: &self.sequence.0, _stopping: stopping }
    }

    /// Looks at each lane in turn, between its writes.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Lane)) {
        self.lanes.iter().for_each(|lane| visit(&crate::wait::locked(&lane.0)));
    }
}

/// A small number that identifies the calling thread.
#[inline]
fn thread_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = NEXT.fetch_add(1, Ordering::Relaxed) % LANES;
    }
    NUMBER.with(|number| *number)
}
