//! [`Journal`]: numbers the stored records, and knows which of them the relay may take.
//!
//! A commit takes its number while it holds its keys, so the numbers are a serial order. Commits end
//! in any order. The relay stops at the first that is still under way.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use event_listener::{Event, EventListener};
use ferrokit_primitives::lock;

use crate::layout::journal::RING_HEADS;
use crate::listeners::backlog::{BacklogBytes, ENTRY_OVERHEAD_BYTES, RingBytes, Share};

/// Beyond this, the relay reads records from the engine.
const HELD_BYTES_MAX: usize = 16 << 20;

/// What memory knows of a record.
#[derive(Debug, Clone)]
pub(crate) enum Slot {
    /// Its commit is under way.
    Open,
    /// It is committed, and this is its head.
    Held(Arc<[u8]>),
    /// The engine has it, unless its commit has failed.
    Stored,
}

#[derive(Default)]
struct Window {
    /// The first number that the relay has not passed. Those below `first` are from before the opening.
    relayed: u64,
    first: u64,
    slots: VecDeque<Slot>,
    held_bytes: usize,
    /// For each slot what the engine has of it outside the ring, and the sum of that.
    sizes: VecDeque<u64>,
    stored_bytes: u64,
    ring_bytes: RingBytes,
    /// The ring has no head with a lower number.
    emptied: u64,
    is_emptying: bool,
    /// The next number, and when it was first seen.
    quiet_since: Option<(u64, Duration)>,
}

/// While it exists, no record gets into the ring, so heads of it can be deleted.
pub(crate) struct Emptying<'j> {
    journal: &'j Journal,
    pub(crate) numbers: Range<u64>,
}

impl Emptying<'_> {
    pub(crate) fn finish(self) {
        let mut window = lock(&self.journal.window);
        window.emptied = self.numbers.end;
        self.numbers.clone().for_each(|number| window.ring_bytes.set(place_of(number), None));
        self.journal.account(&window);
    }
}

impl Drop for Emptying<'_> {
    fn drop(&mut self) {
        lock(&self.journal.window).is_emptying = false;
    }
}

fn place_of(number: u64) -> usize {
    (number % RING_HEADS) as usize
}

impl Window {
    fn add_entry(&mut self, number: u64, value_bytes: usize) {
        let bytes = value_bytes as u64 + ENTRY_OVERHEAD_BYTES;
        self.sizes[(number - self.first) as usize] += bytes;
        self.stored_bytes += bytes;
    }

    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    fn slot(&self, number: u64) -> Option<&Slot> {
        match number.checked_sub(self.first) {
            None => Some(&Slot::Stored),
            Some(index) => self.slots.get(index as usize),
        }
    }
}

/// The records between their commits and the feeds.
pub(crate) struct Journal {
    window: Mutex<Window>,
    share: Share,
    /// No record is stored with this number or a higher one. So recovery knows where to look.
    pub(crate) lease: AtomicU64,
    pub(crate) lease_lock: async_lock::Mutex<()>,
    /// Rings when the relay may have work, or has done some.
    bell: Event,
}

impl Journal {
    pub(crate) fn new(share: Share) -> Self {
        Self {
            window: Mutex::default(),
            share,
            lease: AtomicU64::new(0),
            lease_lock: async_lock::Mutex::default(),
            bell: Event::new(),
        }
    }

    fn account(&self, window: &Window) {
        let stored = window.stored_bytes + window.ring_bytes.sum();
        self.share.set(BacklogBytes { stored, held: window.held_bytes as u64 });
    }

    /// Begins with the numbers that may be stored. The caller holds all keys.
    pub(crate) fn open(&self, stored: Range<u64>) {
        let first = stored.end.max(stored.start);
        let mut window = lock(&self.window);
        *window = Window { relayed: stored.start, first, ..Window::default() };
        self.account(&window);
        self.lease.store(first, Ordering::SeqCst);
    }

    /// The numbers that were taken, and that the relay has not passed.
    pub(crate) fn pending(&self) -> Range<u64> {
        let window = lock(&self.window);
        window.relayed..window.end()
    }

    /// Takes the next number, which must be [settled](Self::settle). Returns it, and whether its
    /// place in the ring is free.
    pub(crate) fn reserve(&self) -> (u64, bool) {
        let mut window = lock(&self.window);
        let number = window.end();
        window.slots.push_back(Slot::Open);
        window.sizes.push_back(0);
        (number, number < window.relayed + RING_HEADS && !window.is_emptying)
    }

    /// For how long no number was taken, as far as the calls tell. `None` if the ring is empty.
    pub(crate) fn quiet_time(&self, now: Duration) -> Option<Duration> {
        let mut window = lock(&self.window);
        let end = window.end();
        let (_, since) = window.quiet_since.filter(|(seen, _)| *seen == end).unwrap_or((end, now));
        window.quiet_since = Some((end, since));
        (window.emptied < end).then(|| now.saturating_sub(since))
    }

    /// Begins to delete up to `count` heads of the ring, unless a record waits. The caller holds the
    /// relay's lock.
    pub(crate) fn begin_emptying(&self, count: usize) -> Option<Emptying<'_>> {
        let mut window = lock(&self.window);
        let end = window.end();
        if window.relayed < end {
            return None;
        }
        window.is_emptying = true;
        let start = window.emptied.max(end.saturating_sub(RING_HEADS));
        Some(Emptying { journal: self, numbers: start..end.min(start + count as u64) })
    }

    /// Counts a part that a commit is about to write ahead.
    pub(crate) fn add_part(&self, number: u64, bytes: usize) {
        let mut window = lock(&self.window);
        window.add_entry(number, bytes);
        self.account(&window);
    }

    /// Ends a commit, with its head if it has succeeded. Returns how many records wait in memory.
    pub(crate) fn settle(&self, number: u64, head: Option<&[u8]>, is_in_ring: bool) -> usize {
        // The relay frees it on another thread, which is slow. So it is a single allocation.
        let head = head.map(Arc::<[u8]>::from);
        let mut window = lock(&self.window);
        match &head {
            Some(head) if is_in_ring => window.ring_bytes.set(place_of(number), Some(head.len())),
            Some(head) => window.add_entry(number, head.len()),
            None => {}
        }
        let head = head.filter(|it| window.held_bytes + it.len() <= HELD_BYTES_MAX);
        window.held_bytes += head.as_ref().map_or(0, |it| it.len());
        let index = (number - window.first) as usize;
        window.slots[index] = head.map_or(Slot::Stored, Slot::Held);
        self.account(&window);
        let waiting = window.slots.len();
        drop(window);
        self.ring();
        waiting
    }

    /// Whether the relay can take a record.
    pub(crate) fn has_settled(&self) -> bool {
        let window = lock(&self.window);
        window.slot(window.relayed).is_some_and(|slot| !matches!(slot, Slot::Open))
    }

    /// Up to `count` records from a number on, until one is under way.
    pub(crate) fn settled(&self, from: u64, count: usize) -> Vec<Slot> {
        let window = lock(&self.window);
        let slots = (from..).map_while(|number| window.slot(number)).take(count);
        slots.take_while(|slot| !matches!(slot, Slot::Open)).cloned().collect()
    }

    /// The heads that wait in memory.
    pub(crate) fn held(&self) -> Vec<Arc<[u8]>> {
        let head_of = |slot: &Slot| match slot {
            Slot::Held(head) => Some(Arc::clone(head)),
            Slot::Open | Slot::Stored => None,
        };
        lock(&self.window).slots.iter().filter_map(head_of).collect()
    }

    /// Forgets the records that the relay has passed.
    pub(crate) fn forget_below(&self, number: u64) {
        let mut window = lock(&self.window);
        window.relayed = window.relayed.max(number);
        let count = (number.saturating_sub(window.first) as usize).min(window.slots.len());
        // They are freed without the lock, which every commit needs.
        let passed: Vec<Slot> = window.slots.drain(..count).collect();
        window.first += count as u64;
        window.stored_bytes -= window.sizes.drain(..count).sum::<u64>();
        for slot in &passed {
            if let Slot::Held(head) = slot {
                window.held_bytes -= head.len();
            }
        }
        if window.slots.capacity() > 4 * window.slots.len().max(1 << 12) {
            window.slots.shrink_to_fit();
            window.sizes.shrink_to_fit();
        }
        self.account(&window);
        drop(window);
        self.ring();
    }

    pub(crate) fn ring(&self) {
        self.bell.notify(usize::MAX);
    }

    pub(crate) fn listen(&self) -> EventListener {
        self.bell.listen()
    }
}
