//! [`FeedCounters`]: what a feed keeps in memory.

mod ledger;
mod watch;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_primitives::lock;

pub(crate) use self::ledger::Ledger;
pub(crate) use self::watch::Watch;
use super::backlog::{BacklogBytes, Share};
use crate::layout::stream_id::StreamId;

/// An amount of a feed. It is negative where a limit is exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Amount {
    pub(crate) entries: i64,
    pub(crate) bytes: i64,
}

impl Amount {
    pub(crate) const UNLIMITED: Self = Self { entries: i64::MAX, bytes: i64::MAX };

    pub(crate) fn new(entries: usize, bytes: usize) -> Self {
        let signed = |number: usize| number.try_into().unwrap_or(i64::MAX);
        Self { entries: signed(entries), bytes: signed(bytes) }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        self.combine(other, i64::saturating_add)
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        self.combine(other, i64::saturating_sub)
    }

    pub(crate) fn least(self, other: Self) -> Self {
        self.combine(other, i64::min)
    }

    /// It is rounded up.
    pub(crate) fn half(self) -> Self {
        self.minus(Self { entries: self.entries / 2, bytes: self.bytes / 2 })
    }

    pub(crate) fn is_positive(self) -> bool {
        self.entries > 0 && self.bytes > 0
    }

    fn combine(self, other: Self, combine: fn(i64, i64) -> i64) -> Self {
        let entries = combine(self.entries, other.entries);
        Self { entries, bytes: combine(self.bytes, other.bytes) }
    }
}

pub(crate) struct FeedCounters {
    /// What it surely has room for, if it refuses writes when it is full.
    room_entries: AtomicI64,
    room_bytes: AtomicI64,
    /// By how much the last value of a snapshot may exceed the limits.
    overdraft: Mutex<Amount>,
    /// The sizes of the entries in its open stream.
    pub(crate) ledger: Mutex<Ledger>,
    /// The stored bytes of its open stream, and of the closed ones.
    stored_bytes: Mutex<(u64, u64)>,
    share: Share,
    /// Whether a stream of it, or a limit, may have changed since it was last trimmed and measured.
    pub(crate) needs_review: AtomicBool,
    /// When its oldest entry becomes too old, in Unix milliseconds.
    pub(crate) aged_at_ms: AtomicU64,
    /// Whether a snapshot is under way. That could miss a key that is renamed.
    pub(crate) is_listing: AtomicBool,
    pub(crate) listed_keys: AtomicU64,
    pub(crate) watch: Watch,
    /// The entries that a snapshot waits for consumers to take, and since when.
    pub(crate) awaited: Mutex<BTreeMap<StreamId, Duration>>,
    /// The id after which it was last read without a group.
    pub(crate) read_after: Mutex<StreamId>,
    pub(crate) dropped_entries: AtomicU64,
    pub(crate) refused_writes: AtomicU64,
    /// When the closed parts are looked at next, on the monotonic clock.
    pub(crate) next_pruning_ms: AtomicU64,
}

impl FeedCounters {
    pub(crate) fn new(share: Share) -> Self {
        Self {
            room_entries: AtomicI64::new(0),
            room_bytes: AtomicI64::new(0),
            overdraft: Mutex::default(),
            ledger: Mutex::default(),
            stored_bytes: Mutex::default(),
            share,
            needs_review: AtomicBool::new(true),
            aged_at_ms: AtomicU64::new(u64::MAX),
            is_listing: AtomicBool::new(false),
            listed_keys: AtomicU64::new(0),
            watch: Watch::default(),
            awaited: Mutex::default(),
            read_after: Mutex::new(StreamId::MIN),
            dropped_entries: AtomicU64::new(0),
            refused_writes: AtomicU64::new(0),
            next_pruning_ms: AtomicU64::new(0),
        }
    }

    /// Counts an entry, and returns whether there was surely room for it.
    pub(crate) fn take_room(&self, bytes: usize) -> bool {
        let entries = self.room_entries.fetch_sub(1, Ordering::Relaxed);
        let bytes = self.room_bytes.fetch_sub(bytes as i64, Ordering::Relaxed);
        Amount { entries, bytes }.is_positive()
    }

    /// With no room, the next writer counts again.
    pub(crate) fn set_room(&self, room: Amount) {
        self.room_entries.store(room.entries.max(0), Ordering::Relaxed);
        self.room_bytes.store(room.bytes.max(0), Ordering::Relaxed);
    }

    pub(crate) fn overdraft(&self) -> Amount {
        *lock(&self.overdraft)
    }

    pub(crate) fn set_overdraft(&self, overdraft: Amount) {
        if std::mem::replace(&mut *lock(&self.overdraft), overdraft) != overdraft {
            self.set_room(Amount::default());
        }
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        let (open, closed) = *lock(&self.stored_bytes);
        open + closed
    }

    /// The closed streams keep their figure, unless there is a new one.
    pub(crate) fn set_stored_bytes(&self, open: u64, closed: Option<u64>) {
        let mut bytes = lock(&self.stored_bytes);
        *bytes = (open, closed.unwrap_or(bytes.1));
        self.share.set(BacklogBytes { stored: bytes.0 + bytes.1, held: 0 });
    }
}
