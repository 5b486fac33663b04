//! [`Keyspaces`]: clears and swaps keyspaces in constant time.
//!
//! Each keyspace maps to a [`PhysicalKeyspace`]: an index and a serial number. Every record stores
//! it in one word, which also seeds the record's hash. A clear gives the keyspace a physical
//! keyspace with a new serial number. Records of the old one are unreachable from then on, and a
//! background job removes them. A swap exchanges two mappings.
//!
//! Writers hold a [`WriterGuard`]. A clear or swap waits until all of them are dropped, so that no
//! write lands in a physical keyspace that meanwhile belongs to another keyspace. Readers take a
//! sequence number instead, and read again if it has changed.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering, fence};
use std::sync::{Mutex, PoisonError};

use ferrokit_engine::{KeyspaceId, Usage};

use crate::alloc::thread_index;
use crate::table::Growth;
use crate::table::lock::pause;

/// The number of keyspaces.
pub(crate) const KEYSPACES: u32 = 1024;

/// Counters are striped over this many cache lines, so that threads rarely share one.
const STRIPES: usize = 8;

/// About what an entry takes beside its key and value: header, padding, and its share of a segment.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// The identity of a physical keyspace: index (16 bits) and serial number (48 bits).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PhysicalKeyspace(pub(crate) u64);

impl PhysicalKeyspace {
    fn new(physical: u32, serial: u64) -> Self {
        Self(u64::from(physical) << 48 | serial)
    }

    fn index(self) -> usize {
        (self.0 >> 48) as usize
    }
}

/// Aligned to a cache line of its own.
#[repr(align(64))]
#[derive(Default)]
struct Padded<T>(T);

/// Entries, and the bytes of their keys and values.
#[derive(Default)]
struct Counts([Padded<[AtomicI64; 2]>; STRIPES]);

impl Counts {
    #[inline]
    fn add(&self, growth: Growth) {
        let stripe = &self.0[thread_index() % STRIPES].0;
        for (sum, change) in stripe.iter().zip([growth.entries, growth.bytes]) {
            if change != 0 {
                sum.fetch_add(change, Ordering::Relaxed);
            }
        }
    }

    fn sum(&self) -> Growth {
        let sum = |index: usize| self.0.iter().map(|it| it.0[index].load(Ordering::Relaxed)).sum();
        Growth { entries: sum(0), bytes: sum(1) }
    }
}

struct PhysicalState {
    word: AtomicU64,
    counts: Counts,
}

/// The keyspaces of an engine.
pub(crate) struct Keyspaces {
    /// Odd while a clear or swap runs.
    sequence: AtomicU64,
    mapping: Vec<AtomicU32>,
    physical_keyspaces: Vec<PhysicalState>,
    /// The sum over all keyspaces, once `has_total` is set.
    total: Counts,
    has_total: AtomicBool,
    writers: [Padded<AtomicU64>; STRIPES],
    /// Writers that wait for a clear or swap to end.
    waiting: AtomicU64,
    /// Held by a clear or swap. The value is the last serial number in use.
    changing: Mutex<u64>,
}

impl Keyspaces {
    pub(crate) fn new() -> Self {
        let physical = |index| PhysicalState {
            word: AtomicU64::new(PhysicalKeyspace::new(index, 1).0),
            counts: Default::default(),
        };
        Self {
            sequence: AtomicU64::new(0),
            mapping: (0..KEYSPACES).map(AtomicU32::new).collect(),
            physical_keyspaces: (0..KEYSPACES).map(physical).collect(),
            total: Counts::default(),
            has_total: AtomicBool::new(false),
            writers: Default::default(),
            waiting: AtomicU64::new(0),
            changing: Mutex::new(1),
        }
    }

    /// The physical keyspace to read from, and the number for [`validate`](Self::validate)
    /// afterwards.
    #[inline]
    pub(crate) fn read_begin(&self, keyspace: KeyspaceId) -> (u64, PhysicalKeyspace) {
        let mut attempt = 0;
        loop {
            let sequence = self.sequence.load(Ordering::Acquire);
            if sequence & 1 == 0 {
                return (sequence, self.word(keyspace));
            }
            pause(attempt);
            attempt = attempt.saturating_add(1);
        }
    }

    /// Whether no keyspace was cleared or swapped since `sequence` was taken.
    #[inline]
    pub(crate) fn validate(&self, sequence: u64) -> bool {
        fence(Ordering::Acquire);
        self.sequence.load(Ordering::Relaxed) == sequence
    }

    /// Begins a write. It waits while a clear or swap runs.
    #[inline]
    pub(crate) fn begin_write(&self) -> WriterGuard<'_> {
        let counter = &self.writers[thread_index() % STRIPES].0;
        let mut attempt = 0;
        loop {
            // Count first, then check: either a clear sees this writer, or this writer sees the
            // clear.
            counter.fetch_add(1, Ordering::SeqCst);
            if self.sequence.load(Ordering::SeqCst) & 1 == 0 {
                if attempt > 0 {
                    self.waiting.fetch_sub(1, Ordering::Relaxed);
                }
                return WriterGuard { keyspaces: self, counter };
            }
            counter.fetch_sub(1, Ordering::SeqCst);
            if attempt == 0 {
                self.waiting.fetch_add(1, Ordering::Relaxed);
            }
            while self.sequence.load(Ordering::Relaxed) & 1 != 0 {
                pause(attempt);
                attempt = attempt.saturating_add(1);
            }
            attempt = attempt.saturating_add(1);
        }
    }

    /// Empties a keyspace, and returns how many entries it had.
    pub(crate) fn clear(&self, keyspace: KeyspaceId) -> u64 {
        self.exclusive(|serial| {
            *serial += 1;
            let index = self.mapping[keyspace.0 as usize].load(Ordering::Relaxed);
            let physical = &self.physical_keyspaces[index as usize];
            physical.word.store(PhysicalKeyspace::new(index, *serial).0, Ordering::Relaxed);
            let Growth { entries, bytes } = physical.counts.sum();
            self.count(physical, Growth { entries: -entries, bytes: -bytes });
            u64::try_from(entries).unwrap_or(0)
        })
    }

    /// Exchanges two keyspaces.
    pub(crate) fn swap(&self, a: KeyspaceId, b: KeyspaceId) {
        self.exclusive(|_| {
            let (a, b) = (&self.mapping[a.0 as usize], &self.mapping[b.0 as usize]);
            let physical = a.load(Ordering::Relaxed);
            a.store(b.load(Ordering::Relaxed), Ordering::Relaxed);
            b.store(physical, Ordering::Relaxed);
        });
    }

    /// The number of entries. It is exact while there are no writers.
    pub(crate) fn len(&self, keyspace: KeyspaceId) -> u64 {
        let physical = self.mapping[keyspace.0 as usize].load(Ordering::Relaxed);
        u64::try_from(self.physical_keyspaces[physical as usize].counts.sum().entries).unwrap_or(0)
    }

    /// Makes writers keep the total from now on.
    pub(crate) fn keep_total(&self) {
        if self.has_total.load(Ordering::Acquire) {
            return;
        }
        self.exclusive(|_| {
            if !self.has_total.load(Ordering::Relaxed) {
                self.physical_keyspaces.iter().for_each(|it| self.total.add(it.counts.sum()));
                self.has_total.store(true, Ordering::Release);
            }
        });
    }

    pub(crate) fn usage(&self) -> Usage {
        let total = self.total.sum();
        let [entries, bytes] =
            [total.entries, total.bytes].map(|it| u64::try_from(it).unwrap_or(0));
        Usage { entries, bytes: bytes + entries * ENTRY_OVERHEAD_BYTES }
    }

    #[inline]
    fn count(&self, physical: &PhysicalState, growth: Growth) {
        physical.counts.add(growth);
        if self.has_total.load(Ordering::Relaxed) {
            self.total.add(growth);
        }
    }

    fn word(&self, keyspace: KeyspaceId) -> PhysicalKeyspace {
        let physical = self.mapping[keyspace.0 as usize].load(Ordering::Relaxed);
        PhysicalKeyspace(self.physical_keyspaces[physical as usize].word.load(Ordering::Relaxed))
    }

    /// Runs `change` while there are no writers. It spins, because writes take microseconds.
    fn exclusive<R>(&self, change: impl FnOnce(&mut u64) -> R) -> R {
        const COURTESY: u32 = 1024;
        let mut serial = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        // Writers that the last change has delayed go first. Otherwise a loop of changes would
        // starve them.
        let mut attempt = 0;
        while self.waiting.load(Ordering::Relaxed) != 0 && attempt < COURTESY {
            pause(attempt);
            attempt += 1;
        }
        self.sequence.fetch_add(1, Ordering::SeqCst);
        for counter in &self.writers {
            let mut attempt = 0;
            while counter.0.load(Ordering::SeqCst) != 0 {
                pause(attempt);
                attempt = attempt.saturating_add(1);
            }
        }
        // A reader that sees a store of `change` must also see the odd sequence number.
        fence(Ordering::Release);
        let result = change(&mut serial);
        self.sequence.fetch_add(1, Ordering::Release);
        result
    }
}

/// Held during a write. While it exists, no keyspace is cleared or swapped.
pub(crate) struct WriterGuard<'a> {
    keyspaces: &'a Keyspaces,
    counter: &'a AtomicU64,
}

impl WriterGuard<'_> {
    /// The physical keyspace of a keyspace.
    #[inline]
    pub(crate) fn physical(&self, keyspace: KeyspaceId) -> PhysicalKeyspace {
        self.keyspaces.word(keyspace)
    }

    /// Whether a clear has replaced this physical keyspace.
    pub(crate) fn is_stale(&self, word: PhysicalKeyspace) -> bool {
        let physical = self.keyspaces.physical_keyspaces.get(word.index());
        physical.is_none_or(|physical| physical.word.load(Ordering::Relaxed) != word.0)
    }

    /// Counts a write.
    #[inline]
    pub(crate) fn count(&self, word: PhysicalKeyspace, growth: Growth) {
        if growth.entries == 0 && growth.bytes == 0 {
            return;
        }
        if let Some(physical) = self.keyspaces.physical_keyspaces.get(word.index()) {
            self.keyspaces.count(physical, growth);
        }
    }
}

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        self.counter.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clear_makes_records_stale_and_a_swap_moves_them() {
        let keyspaces = Keyspaces::new();
        let (a, b) = (KeyspaceId(0), KeyspaceId(1));
        let writer = keyspaces.begin_write();
        let before = writer.physical(a);
        writer.count(before, Growth { entries: 3, bytes: 0 });
        drop(writer);
        let (sequence, word) = keyspaces.read_begin(a);
        assert_eq!((word, keyspaces.len(a)), (before, 3));
        keyspaces.swap(a, b);
        assert!(!keyspaces.validate(sequence));
        assert_eq!((keyspaces.len(a), keyspaces.len(b)), (0, 3));
        assert_eq!(keyspaces.begin_write().physical(b), before);
        assert!(!keyspaces.begin_write().is_stale(before));
        assert_eq!(keyspaces.clear(b), 3);
        assert!(keyspaces.begin_write().is_stale(before));
        assert_eq!(keyspaces.len(b), 0);
    }

    #[test]
    fn a_keyspace_change_waits_for_running_writers() {
        let keyspaces = Keyspaces::new();
        let changed = std::sync::atomic::AtomicBool::new(false);
        let writer = keyspaces.begin_write();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                keyspaces.swap(KeyspaceId(0), KeyspaceId(1));
                changed.store(true, Ordering::SeqCst);
            });
            while keyspaces.sequence.load(Ordering::SeqCst) & 1 == 0 {
                std::thread::yield_now();
            }
            assert!(!changed.load(Ordering::SeqCst));
            drop(writer);
        });
        assert!(changed.load(Ordering::SeqCst));
    }
}
