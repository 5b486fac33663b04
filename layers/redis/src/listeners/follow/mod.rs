//! [`Follower`]: collects the keys that have changed, for an index that is derived from them.
//!
//! A write notes its key after it has taken effect, and before it is acknowledged. So an index that
//! has read all noted keys again has every acknowledged write. That holds on a replica too, and for
//! keys that are loaded or moved in. Unlike a [hook](crate::commit::CommitHook), a follower adds
//! nothing to a commit. So it knows nothing of the time before it began.
//!
//! An index reads its keys one by one, so it may have a part of a commit. Before a query it
//! [holds back](Follower::hold_commits) the commits of several keys, and reads the rest.
//!
//! Expiry is no write: an index must keep the [deadline](crate::Db::deadline) of each key.

mod queue;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use async_lock::{RwLockReadGuardArc, RwLockWriteGuardArc};
use event_listener::Event;
use ferrokit_engine::KeyspaceId;

pub(crate) use self::queue::Queue;
use crate::listeners::notice::Holds;

/// For each so many pending keys, a writer is delayed by a millisecond.
const KEYS_PER_DELAY: usize = 4096;
const DELAY_MS_MAX: usize = 100;

thread_local! {
    static DELAY_MS: Cell<usize> = const { Cell::new(0) };
}

/// The changed keys of one database that have one of some prefixes. Dropping it ends the collecting.
pub struct Follower {
    queue: Arc<Queue>,
    followers: Arc<Followers>,
}

/// While it exists, no commit of several followed keys is under way.
pub struct HeldCommits {
    _gate: RwLockWriteGuardArc<()>,
}

/// Lets a commit of several keys proceed. Drop it after they are noted.
pub(crate) type CommitPasses = Vec<RwLockReadGuardArc<()>>;

/// The followers of a store.
#[derive(Default)]
pub(crate) struct Followers {
    /// Whether any follows prefixes, and whether any follows a type.
    has_any: AtomicBool,
    has_typed: AtomicBool,
    queues: RwLock<Vec<Arc<Queue>>>,
    wake_ups: AtomicU64,
    bell: Event,
}

/// Identifies the logged contents of a store, across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    /// The history of the engine's log.
    pub history: u64,
    /// The end of the log.
    pub position: u64,
}

impl Follower {
    /// Whether a key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.queue.covers(key)
    }

    /// Takes up to `count` keys, the oldest first. A key may come twice. The caller must read them
    /// afterwards, or [put them back](Self::note).
    pub fn take(&self, count: usize) -> Vec<Box<[u8]>> {
        self.queue.take(count)
    }

    /// Whether any key may have changed since the last call, without being noted: by a flush, a
    /// swap or a load, or because too many keys were pending.
    pub fn take_gap(&self) -> bool {
        self.queue.take_gap()
    }

    /// The number of keys that wait to be taken.
    pub fn pending(&self) -> usize {
        self.queue.len()
    }

    /// Whether no key and no gap waits to be taken.
    pub fn is_idle(&self) -> bool {
        self.queue.is_idle()
    }

    /// The number of commits of several followed keys that have begun. If it is the same after some
    /// reads as during an earlier [hold](Self::hold_commits), those saw no part of a commit.
    pub fn commits(&self) -> u64 {
        self.queue.commits.load(Ordering::SeqCst)
    }

    /// Waits until such commits have noted their keys, and holds back further ones. The caller may
    /// read meanwhile, but must not write or lock keys.
    pub async fn hold_commits(&self) -> HeldCommits {
        HeldCommits { _gate: self.queue.gate.write_arc().await }
    }

    /// Treats a key as changed.
    pub fn note(&self, key: &[u8]) {
        if self.queue.add(key) == 1 {
            self.followers.wake();
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut queues = self.followers.queues.write().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|queue| !Arc::ptr_eq(queue, &self.queue));
        self.followers.note_kinds(&queues);
    }
}

impl Followers {
    #[inline]
    pub(crate) fn note(&self, database: KeyspaceId, key: &[u8]) {
        if self.has_any.load(Ordering::SeqCst) {
            self.note_followed(database, key);
        }
    }

    #[inline(never)]
    fn note_followed(&self, database: KeyspaceId, key: &[u8]) {
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        for queue in queues.iter().filter(|it| it.database == database && it.covers(key)) {
            match queue.add(key) {
                1 => self.wake(),
                pending => Self::delay_writer(pending / KEYS_PER_DELAY),
            }
        }
    }

    pub(crate) fn has_prefix(
        &self,
        database: KeyspaceId,
        is_meant: &dyn Fn(&[u8]) -> bool,
    ) -> bool {
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        let own = queues.iter().filter(|queue| queue.database == database);
        own.flat_map(|queue| &queue.prefixes).any(|prefix| is_meant(prefix))
    }

    /// Whether any follower has prefixes. Only then a commit needs [passes](Self::admit).
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::SeqCst)
    }

    /// Whether a commit of these keys needs a pass.
    pub(crate) fn follow_several<'k>(
        &self,
        keys: impl Iterator<Item = (KeyspaceId, &'k [u8])> + Clone,
    ) -> bool {
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        queues.iter().any(|queue| queue.covers_several(keys.clone()))
    }

    /// Waits for each follower of several of a commit's keys, if it holds commits back.
    pub(crate) fn admit<'k, K: Iterator<Item = (KeyspaceId, &'k [u8])>>(
        &self,
        keys: impl Fn() -> K,
    ) -> Pin<Box<dyn Future<Output = CommitPasses> + Send>> {
        let has_several = |queue: &&Arc<Queue>| queue.covers_several(keys());
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        let concerned: Vec<_> = queues.iter().filter(has_several).cloned().collect();
        Box::pin(async move {
            let mut passes = Vec::new();
            // All commits take them in this order.
            for queue in concerned {
                passes.push(queue.gate.read_arc().await);
                queue.commits.fetch_add(1, Ordering::SeqCst);
            }
            passes
        })
    }

    /// Tells the followers of a type.
    #[inline]
    pub(crate) fn note_value(&self, database: KeyspaceId, key: &[u8], holds: Holds) {
        if holds == Holds::Builtin || !self.has_typed.load(Ordering::SeqCst) {
            return;
        }
        let is_concerned = |it: &&Arc<Queue>| {
            it.database == database
                && it
                    .value_type
                    .is_some_and(|own| holds == Holds::Unknown || holds == Holds::Module(own))
        };
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        for queue in queues.iter().filter(is_concerned) {
            if queue.add(key) == 1 {
                self.wake();
            }
        }
    }

    fn note_kinds(&self, queues: &[Arc<Queue>]) {
        self.has_any.store(queues.iter().any(|it| it.value_type.is_none()), Ordering::SeqCst);
        self.has_typed.store(queues.iter().any(|it| it.value_type.is_some()), Ordering::SeqCst);
    }

    /// `None` stands for all databases.
    pub(crate) fn note_gap(&self, database: Option<KeyspaceId>) {
        let queues = self.queues.read().unwrap_or_else(PoisonError::into_inner);
        for queue in queues.iter().filter(|it| database.is_none_or(|only| only == it.database)) {
            queue.note_gap();
        }
        self.wake();
    }

    pub(crate) fn wake(&self) {
        self.wake_ups.fetch_add(1, Ordering::SeqCst);
        self.bell.notify(usize::MAX);
    }

    pub(crate) fn add(self: &Arc<Self>, queue: Queue) -> Follower {
        let queue = Arc::new(queue);
        let mut queues = self.queues.write().unwrap_or_else(PoisonError::into_inner);
        queues.push(Arc::clone(&queue));
        self.note_kinds(&queues);
        Follower { queue, followers: Arc::clone(self) }
    }

    /// Has this thread's writer wait, so that background work keeps up with it.
    #[inline]
    pub(crate) fn delay_writer(millis: usize) {
        DELAY_MS.set(DELAY_MS.get().max(millis));
    }

    /// The delay that this thread's writes have earned since the last call.
    #[inline]
    pub(crate) fn take_delay() -> Option<Duration> {
        let delay_ms = DELAY_MS.take().min(DELAY_MS_MAX);
        (delay_ms > 0).then(|| Duration::from_millis(delay_ms as u64))
    }

    /// Waits until the count of wake-ups differs from `seen`, and returns it.
    pub(crate) async fn woken(&self, seen: u64) -> u64 {
        loop {
            let rung = self.bell.listen();
            let wake_ups = self.wake_ups.load(Ordering::SeqCst);
            if wake_ups != seen {
                return wake_ups;
            }
            rung.await;
        }
    }
}
