//! [`Recording`]: the readers of the record of changes, and the records that are under way.

mod deadlines;
mod journal;
mod shared;

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use ferrokit_engine::{KeyspaceId, SweepCursor};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::{Refusal, Result};

use self::deadlines::DeadlineTimers;
pub(crate) use self::deadlines::{DeadlineName, DeadlineSchedule};
pub(crate) use self::journal::{Journal, Slot};
use self::shared::Membership;
pub use self::shared::SharedKeys;
use super::Store;
use super::timers::Timers;
use crate::callbacks::Lookups;
use crate::layout::keyspaces::is_database;
use crate::layout::stream_id::StreamId;
use crate::listeners::backlog::Backlogs;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::{Coverage, OpenFeed, Readers};

/// The refusal of any other write to a feed than those of its consumers.
pub(crate) const IS_FEED: Refusal = Refusal::text(
    "ERR this key is a feed of changes, which clients can only read, acknowledge and trim",
);

/// The state of change capture. Without a reader, a write only tests its flag.
pub(crate) struct Recording {
    pub(crate) backlogs: Backlogs,
    is_on: AtomicBool,
    pub(crate) membership: Membership,
    readers: RwLock<Arc<Readers>>,
    /// Functions of a later room, which read values.
    pub(crate) lookups: OnceLock<&'static dyn Lookups>,
    pub(crate) journal: Journal,
    /// Whether the feeds lack some writes, and have not begun their new snapshots.
    pub(crate) is_bypassed: AtomicBool,
    deadlines: Mutex<DeadlineSchedule>,
    deadline_timers: DeadlineTimers,
    /// By the ids of their feeds.
    pub(crate) sweeps: async_lock::Mutex<HashMap<u64, Sweep>>,
    /// When the feeds may be reviewed next, on the monotonic clock.
    pub(crate) next_review: Mutex<Duration>,
    /// Why the last step of the background work has failed.
    failure: Mutex<Option<Refusal>>,
    cut: Mutex<Option<Arc<CutState>>>,
    has_cut: AtomicBool,
}

/// The state of a [`Cut`](crate::changes::Cut).
pub(crate) struct CutState {
    pub(crate) id: u64,
    /// The commits so far. Each holds this lock while it writes.
    pub(crate) commits: Arc<async_lock::Mutex<u64>>,
}

/// How far the listing of a feed has come.
pub(crate) struct Sweep {
    pub(crate) generation: u64,
    /// `None` once it has met all keys.
    pub(crate) cursor: Option<SweepCursor>,
    /// The keys that it has met and not listed, each with about its bytes.
    pub(crate) keys: VecDeque<(Box<[u8]>, usize)>,
    /// Where the first of them goes on, if it is listed in parts.
    pub(crate) position: Option<u64>,
    /// When it has last listed something, on the monotonic clock.
    pub(crate) advanced_at: Duration,
    pub(crate) has_ended: bool,
}

impl Recording {
    pub(crate) fn new() -> Self {
        let backlogs = Backlogs::default();
        Self {
            journal: Journal::new(backlogs.share()),
            backlogs,
            is_on: AtomicBool::new(false),
            membership: Membership::default(),
            readers: RwLock::default(),
            lookups: OnceLock::new(),
            is_bypassed: AtomicBool::new(false),
            deadlines: Mutex::default(),
            deadline_timers: DeadlineTimers::default(),
            sweeps: async_lock::Mutex::default(),
            next_review: Mutex::default(),
            failure: Mutex::default(),
            cut: Mutex::default(),
            has_cut: AtomicBool::new(false),
        }
    }

    pub(crate) fn deadlines(&self) -> MutexGuard<'_, DeadlineSchedule> {
        lock(&self.deadlines)
    }

    pub(crate) fn deadline_timers(&self) -> &Timers {
        &self.deadline_timers.0
    }

    pub(crate) fn failure(&self) -> MutexGuard<'_, Option<Refusal>> {
        lock(&self.failure)
    }

    #[inline]
    pub(crate) fn cut(&self) -> Option<Arc<CutState>> {
        self.has_cut.load(Ordering::SeqCst).then(|| lock(&self.cut).clone()).flatten()
    }

    pub(crate) fn set_cut(&self, cut: Option<Arc<CutState>>) {
        let mut current = lock(&self.cut);
        self.has_cut.store(cut.is_some(), Ordering::SeqCst);
        *current = cut;
    }
}

impl Store {
    /// Whether a feed or a tap reads the changes of any key.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.recording.is_on.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn recording(&self) -> &Recording {
        &self.recording
    }

    /// What waits in the store for consumers and peers.
    #[inline]
    pub fn backlogs(&self) -> &Backlogs {
        &self.recording.backlogs
    }

    /// Tells whether the engine is full. Feeds then drop what all their groups have acknowledged.
    pub fn set_lack_of_space(&self, lacks_space: bool) {
        let has_lacked = self.recording.backlogs.lack_space.swap(lacks_space, Ordering::Relaxed);
        if lacks_space && !has_lacked {
            self.review_all_feeds();
        }
    }

    /// Has each feed follow new limits.
    pub(crate) fn review_all_feeds(&self) {
        for open in &self.readers().feeds {
            open.counters.set_room(Amount::default());
            self.review_feed(open);
        }
    }

    /// Has a feed trimmed and measured soon. The review waits until no commit holds its stream.
    pub(crate) fn review_feed(&self, open: &OpenFeed) {
        if !open.counters.needs_review.swap(true, Ordering::SeqCst) {
            self.recording.journal.ring();
        }
    }

    /// Notes that a stream is being written, because it may be that of a feed.
    #[inline]
    pub(crate) fn note_stream_write(&self, database: KeyspaceId, key: &[u8]) {
        if self.is_recording()
            && let Some(open) = self.readers().feed_at(database, key)
        {
            self.review_feed(open);
        }
    }

    /// Notes that a client has a stream up to an id, because a snapshot may wait for it.
    pub(crate) fn note_stream_read(&self, database: KeyspaceId, key: &[u8], after: StreamId) {
        if !self.is_recording() {
            return;
        }
        let readers = self.readers();
        if let Some(open) = readers.feed_at(database, key).filter(|it| it.feed.stream == key) {
            *lock(&open.counters.read_after) = after;
        }
    }

    pub(crate) fn readers(&self) -> Arc<Readers> {
        Arc::clone(&self.recording.readers.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The caller holds all keys.
    pub(crate) fn change_readers(&self, change: impl FnOnce(&mut Readers)) {
        let mut readers = self.recording.readers.write().unwrap_or_else(PoisonError::into_inner);
        let mut changed = Readers::clone(&readers);
        change(&mut changed);
        self.recording.is_on.store(!changed.is_empty(), Ordering::SeqCst);
        *readers = Arc::new(changed);
        self.recording.journal.ring();
    }

    /// The readers of the changes of a key. They stay the same while the caller holds the key.
    #[inline]
    pub(crate) fn coverage(&self, keyspace: KeyspaceId, key: &[u8]) -> Coverage {
        self.local_coverage(keyspace, key).shared_if(self.is_in_shared_scope(keyspace, key))
    }

    /// Like [`coverage`](Self::coverage), without the replicator.
    #[inline]
    pub(crate) fn local_coverage(&self, keyspace: KeyspaceId, key: &[u8]) -> Coverage {
        if self.is_recording() { self.look_up_coverage(keyspace, key) } else { Coverage::default() }
    }

    #[inline(never)]
    fn look_up_coverage(&self, keyspace: KeyspaceId, key: &[u8]) -> Coverage {
        if !is_database(keyspace) {
            return Coverage::default();
        }
        let readers = self.recording.readers.read().unwrap_or_else(PoisonError::into_inner);
        readers.coverage(keyspace, key)
    }

    /// Whether a key is the stream of a [feed](crate::feeds). On a replica none is.
    #[inline]
    pub fn is_feed(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.local_coverage(database, key).is_feed
    }

    /// Checks that a key may be written.
    ///
    /// # Errors
    /// If it [is a feed](Self::is_feed).
    #[inline]
    pub fn check_no_feed(&self, database: KeyspaceId, key: &[u8]) -> Result<()> {
        if self.is_feed(database, key) { Err(IS_FEED) } else { Ok(()) }
    }

    /// The most bytes of a change that so many feeds take. The relay must get an entry for each of
    /// them into one batch.
    pub(crate) fn change_bytes_max(&self, feeds: usize) -> usize {
        let limits = self.engine().capabilities();
        let batch_bytes = limits.max_value_bytes.min(limits.max_batch_bytes) / 2;
        batch_bytes.min(self.relayed_bytes_max()) / feeds.max(1)
    }

    /// The most bytes of a string in such a change. It may have the old string too.
    pub(crate) fn piece_bytes_max(&self, feeds: usize) -> usize {
        (self.change_bytes_max(feeds) / 4).max(1)
    }
}
