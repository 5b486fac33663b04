//! [`Paging`]: what the paged collections of a store share.

mod backlog;
mod cold_keys;
mod reclaimer;
mod registry;
mod residence;
mod snapshots;
mod strings;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_lock::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use self::backlog::Backlog;
pub(crate) use self::backlog::StepOutcome;
use self::cold_keys::ColdKeys;
use self::reclaimer::Reclaimer;
pub(crate) use self::reclaimer::{Judged, Orphan, Progress, Task};
use self::residence::Residence;
use self::snapshots::Snapshots;
pub(crate) use self::snapshots::{Snapshot, TOO_OLD, pages_among};
use self::strings::StringPaging;
use super::Store;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::OWNERS;

const LATCHES: usize = 512;

/// The latches of pages, and the work of deleting those without a head.
pub(crate) struct Paging {
    /// A reader shares a collection's latch during its command. A writer takes it only while its
    /// commit is applied, so readers do not wait for open transactions.
    latches: Box<[RwLock<()>]>,
    reclaimer: Reclaimer,
    backlog: Backlog,
    cold_keys: ColdKeys,
    strings: StringPaging,
    residence: Residence,
    snapshots: Snapshots,
    is_possible: OnceLock<bool>,
    /// Whether a write may have bypassed the log of a durable engine.
    has_unlogged_writes: AtomicBool,
}

impl Paging {
    pub(crate) fn new() -> Self {
        Self {
            latches: (0..LATCHES).map(|_| RwLock::new(())).collect(),
            reclaimer: Reclaimer::default(),
            backlog: Backlog::default(),
            cold_keys: ColdKeys::default(),
            strings: StringPaging::default(),
            residence: Residence::default(),
            snapshots: Snapshots::default(),
            is_possible: OnceLock::new(),
            has_unlogged_writes: AtomicBool::new(false),
        }
    }

    pub(crate) fn latch(&self, id: CollectionId) -> &RwLock<()> {
        &self.latches[id as usize % LATCHES]
    }

    #[inline]
    pub(crate) fn try_share(&self, id: CollectionId) -> Option<RwLockReadGuard<'_, ()>> {
        self.latch(id).try_read()
    }

    #[inline]
    pub(crate) async fn share(&self, id: CollectionId) -> RwLockReadGuard<'_, ()> {
        match self.try_share(id) {
            Some(shared) => shared,
            None => Box::pin(self.latch(id).read()).await,
        }
    }

    #[inline]
    pub(crate) async fn exclude_readers(&self, id: CollectionId) -> RwLockWriteGuard<'_, ()> {
        let exclusive = match self.latch(id).try_write() {
            Some(exclusive) => exclusive,
            None => Box::pin(self.latch(id).write()).await,
        };
        self.residence.note_commit(id);
        exclusive
    }

    /// Takes the latches of several collections, in ascending order.
    pub(crate) async fn exclude_readers_of(
        &self,
        mut ids: Vec<CollectionId>,
    ) -> Vec<RwLockWriteGuard<'_, ()>> {
        ids.iter_mut().for_each(|id| *id %= LATCHES as u64);
        ids.sort_unstable();
        ids.dedup();
        let mut latches = Vec::with_capacity(ids.len());
        for id in ids {
            latches.push(self.exclude_readers(id).await);
        }
        latches
    }

    pub(crate) async fn exclude_all_readers(&self) -> Vec<RwLockWriteGuard<'_, ()>> {
        let latches = self.exclude_readers_of((0..LATCHES as u64).collect()).await;
        self.snapshots.end_all();
        latches
    }

    /// Drops all that the background work has learned, once its current step is over.
    pub(crate) async fn forget_work(&self) {
        self.reclaimer.forget_all().await;
    }

    #[inline]
    pub(crate) fn note_unlogged_write(&self) {
        if !self.has_unlogged_writes.load(Ordering::Relaxed) {
            self.has_unlogged_writes.store(true, Ordering::Relaxed);
        }
    }

    /// A state without pages, which gives pages to the same strings as this one.
    pub(super) fn with_same_policy(&self) -> Self {
        Self { strings: self.strings.clone(), ..Self::new() }
    }

    pub(crate) fn has_unlogged_writes(&self) -> bool {
        self.has_unlogged_writes.load(Ordering::Relaxed)
    }
}

impl Store {
    /// Whether collections may have pages. If the engine lacks their keyspaces, or evicts entries
    /// by itself, each collection stays one value.
    pub(crate) fn may_page(&self) -> bool {
        *self
            .paging
            .is_possible
            .get_or_init(|| self.has_keyspace(OWNERS) && !self.evicts_by_itself())
    }

    #[inline]
    pub(crate) fn paging(&self) -> &Paging {
        &self.paging
    }

    #[inline]
    pub(crate) fn reclaimer(&self) -> &Reclaimer {
        &self.paging.reclaimer
    }

    #[inline]
    pub(crate) fn backlog(&self) -> &Backlog {
        &self.paging.backlog
    }
}
