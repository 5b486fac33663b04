//! [`PhysicalKeyspace`]: the id and the counters of the records that a keyspace maps to.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32};

use ferrokit_engine::Usage;

use super::expiry_counts::{ExpiryCounts, ExpiryFacts};
use crate::key_list::{KeyList, ListTotal};
use crate::primitive::{AtomicU64, CachePadded, Ordering};

/// The limit of physical keyspace ids. A record has 48 bits for the id, and the highest bit marks
/// the [pieces](pieces_of) of long values.
pub(super) const PHYSICAL_KEYSPACES_MAX: u64 = 1 << 47;

/// Returns the hidden physical keyspace that stores the pieces of the long values of `physical`.
pub(crate) const fn pieces_of(physical: u64) -> u64 {
    physical | PHYSICAL_KEYSPACES_MAX
}

/// Returns the inverse of [`pieces_of`], or `None` if `physical` does not store pieces.
pub(crate) const fn owner_of(physical: u64) -> Option<u64> {
    if physical & PHYSICAL_KEYSPACES_MAX == 0 {
        None
    } else {
        Some(physical & !PHYSICAL_KEYSPACES_MAX)
    }
}

/// The metadata of a physical keyspace, as a checkpoint stores it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyspaceFacts {
    /// The id stored in each record of the physical keyspace.
    pub(crate) id: u64,
    /// The number of its keys.
    pub(crate) entries: u64,
    /// All its records, and the pieces of its values, lie in this page or a later one;
    /// [`NO_PAGE`](Self::NO_PAGE) as long as there were none.
    pub(crate) first_page: u64,
    /// Whether `entries` rests on a guess of a blind write.
    pub(crate) is_guessed: bool,
    pub(crate) expiries: ExpiryFacts,
}

impl KeyspaceFacts {
    /// Greater than every page number.
    pub(crate) const NO_PAGE: u64 = u64::MAX;

    /// Returns the facts of a physical keyspace that was never written to.
    pub(crate) const fn empty(id: u64) -> Self {
        Self {
            id,
            entries: 0,
            first_page: Self::NO_PAGE,
            is_guessed: false,
            expiries: ExpiryFacts::NONE,
        }
    }
}

/// Whether blind writes have guessed if their keys existed, since the keys were last counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guessed {
    Never,
    /// Each guess is noted, and a read can check it.
    Checkable,
    Uncheckable,
}

/// A [`Usage`] that threads add to.
#[derive(Default)]
pub(crate) struct UsageCounter {
    entries: AtomicU64,
    bytes: AtomicU64,
}

impl UsageCounter {
    #[inline]
    pub(crate) fn add(&self, entries: i64, bytes: i64) {
        if entries != 0 {
            self.entries.fetch_add(entries.cast_unsigned(), Ordering::Relaxed);
        }
        self.bytes.fetch_add(bytes.cast_unsigned(), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn get(&self) -> Usage {
        Usage { entries: not_negative(&self.entries), bytes: not_negative(&self.bytes) }
    }
}

/// A key's removal may be counted before its insertion, so a count can briefly be negative.
#[inline]
fn not_negative(count: &AtomicU64) -> u64 {
    u64::try_from(count.load(Ordering::Relaxed).cast_signed()).unwrap_or(0)
}

/// The id and the counters of the records that a keyspace maps to.
pub(crate) struct PhysicalKeyspace {
    id: u64,
    first_page: AtomicU64,
    guessed: AtomicU8,
    /// The count rests on guesses from before a merge of the cold index, which is to correct it.
    awaits_recount: AtomicBool,
    /// For each of the last samples of blind writes, a bit that says if the cold index had the key.
    samples: AtomicU32,
    is_in_partition: bool,
    list: KeyList,
    /// The number of keys, the keyspace's part of the census, and the keys with an expiry.
    counts: CachePadded<(AtomicU64, UsageCounter, ExpiryCounts)>,
}

impl PhysicalKeyspace {
    /// One in a partition has `partition_lists`, which counts its listed keys.
    pub(super) fn new(facts: KeyspaceFacts, partition_lists: Option<ListTotal>) -> Arc<Self> {
        let KeyspaceFacts { id, entries, first_page, is_guessed, expiries } = facts;
        let counts = CachePadded((
            AtomicU64::new(entries),
            UsageCounter::default(),
            ExpiryCounts::new(expiries),
        ));
        let is_in_partition = partition_lists.is_some();
        let list = KeyList::counted_in(partition_lists);
        if first_page == KeyspaceFacts::NO_PAGE {
            list.restore(&[]);
        }
        let guessed = if is_guessed { Guessed::Uncheckable } else { Guessed::Never };
        Arc::new(Self {
            id,
            first_page: AtomicU64::new(first_page),
            guessed: AtomicU8::new(guessed as u8),
            awaits_recount: AtomicBool::new(false),
            samples: AtomicU32::new(0),
            is_in_partition,
            list,
            counts,
        })
    }

    #[inline]
    pub(crate) fn is_in_partition(&self) -> bool {
        self.is_in_partition
    }

    /// Returns whether anything was ever written to it.
    pub(crate) fn is_written(&self) -> bool {
        self.facts().first_page != KeyspaceFacts::NO_PAGE
    }

    pub(crate) fn facts(&self) -> KeyspaceFacts {
        let first_page = self.first_page.load(Ordering::Acquire);
        KeyspaceFacts {
            id: self.id,
            entries: self.entries(),
            first_page,
            is_guessed: self.is_guessed(),
            expiries: self.expiries().facts(),
        }
    }

    /// Notes that a record is about to be written to `page` or a later page.
    #[inline]
    pub(crate) fn note_written(&self, page: impl FnOnce() -> u64) {
        if self.first_page.load(Ordering::Relaxed) == KeyspaceFacts::NO_PAGE {
            self.first_page.fetch_min(page(), Ordering::AcqRel);
        }
    }

    /// Returns the id stored in each record of the physical keyspace.
    #[inline]
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Counts an added key.
    #[inline]
    pub(crate) fn count_added(&self) {
        self.counts.0.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a removed key.
    #[inline]
    pub(crate) fn count_removed(&self) {
        self.counts.0.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of keys, expired ones that are still stored included.
    pub(crate) fn entries(&self) -> u64 {
        not_negative(&self.counts.0.0)
    }

    /// Sets the exact number of keys. Operations are paused.
    pub(crate) fn set_entries(&self, entries: u64) {
        self.counts.0.0.store(entries, Ordering::Relaxed);
        self.awaits_recount.store(false, Ordering::Relaxed);
    }

    /// Corrects a guessed count that is below a known number of keys.
    pub(crate) fn raise_entries(&self, known: u64) {
        let raised = |count: u64| (count.cast_signed() < known.cast_signed()).then_some(known);
        let _ = self.counts.0.0.try_update(Ordering::Relaxed, Ordering::Relaxed, raised);
    }

    /// Adds what wrong guesses have taken from the count.
    pub(crate) fn correct_entries(&self, correction: i64) {
        self.counts.0.0.fetch_add(correction.cast_unsigned(), Ordering::Relaxed);
    }

    /// Whether the count rests on a guess of a blind write.
    pub(crate) fn is_guessed(&self) -> bool {
        self.guessed() != Guessed::Never || self.awaits_recount.load(Ordering::Acquire)
    }

    pub(crate) fn guessed(&self) -> Guessed {
        const ALL: [Guessed; 3] = [Guessed::Never, Guessed::Checkable, Guessed::Uncheckable];
        ALL[usize::from(self.guessed.load(Ordering::Acquire))]
    }

    pub(crate) fn set_guessed(&self, guessed: Guessed) {
        self.guessed.store(guessed as u8, Ordering::Release);
    }

    /// Returns the count that a merge is to compare with its own, if it rests on a guess. Operations
    /// are paused.
    pub(crate) fn begin_recount(&self) -> Option<i64> {
        let is_guessed = self.is_guessed();
        self.awaits_recount.store(is_guessed, Ordering::Release);
        is_guessed.then(|| self.counts.0.0.load(Ordering::Relaxed).cast_signed())
    }

    /// Applies the result of a merge, unless the count was set meanwhile. Operations are paused.
    pub(crate) fn end_recount(&self, correction: i64) {
        if self.awaits_recount.swap(false, Ordering::AcqRel) {
            self.correct_entries(correction);
        }
    }

    /// Only one thread at a time adds samples.
    pub(crate) fn add_sample(&self, was_present: bool) {
        let samples = self.samples.load(Ordering::Relaxed) << 1 | u32::from(was_present);
        self.samples.store(samples, Ordering::Relaxed);
    }

    /// Returns the one of the last samples that a random number picks.
    pub(crate) fn pick_sample(&self, random: u32) -> bool {
        self.samples.load(Ordering::Relaxed) >> (random % u32::BITS) & 1 == 1
    }

    #[inline]
    pub(crate) fn list(&self) -> &KeyList {
        &self.list
    }

    #[inline]
    pub(crate) fn usage(&self) -> &UsageCounter {
        &self.counts.0.1
    }

    #[inline]
    pub(crate) fn expiries(&self) -> &ExpiryCounts {
        &self.counts.0.2
    }
}
