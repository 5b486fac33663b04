//! [`Reclaimer`]: deletes the pages of collections whose head is gone.
//!
//! DEL, SET, expiry and FLUSHDB remove only a head, so they take the same time for any size. The
//! pages are then *orphans*. Commands that know this name the collection as a *suspect*. A slow
//! sweep over all owner records finds the others, and those that a crash has left.
//!
//! Pages are deleted from the highest number down, and the owner record last. So after a crash the
//! rest is found again.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferrokit_engine::{Durability, Entry, KeyspaceId, SweepCursor, WriteBatch, WriteOptions};

use super::header::CollectionId;
use super::pages::{OWNERS, PAGES, PageKind, PageNumber, id_of};
use crate::db::{Db, Tally};
use crate::events::ClientId;
use crate::pace::note_work;
use crate::refusal::Result;
use crate::store::{DATABASES, Store};
use crate::transaction::{KeySet, Transaction};

/// Further suspects are left to the sweep.
const SUSPECTS_MAX: usize = 1 << 16;
/// Owner records in one step of the sweep.
const SWEPT_AT_ONCE: usize = 64;
/// Steps of the sweep in a cycle, unless they find orphans.
const SWEEPS_PER_CYCLE: usize = 256;
/// Pages in one batch of deletes.
const DELETED_AT_ONCE: u32 = 128;
/// How long one cycle works, with pauses.
const CYCLE_TIME_MAX: Duration = Duration::from_millis(50);

/// Finds and deletes orphans.
#[derive(Default)]
pub(crate) struct Reclaimer {
    suspects: Mutex<VecDeque<CollectionId>>,
    /// Whether there may be suspects or an orphan.
    has_work: AtomicBool,
    /// Whether a collection with pages was made or met.
    has_pages: AtomicBool,
    /// Whether the next cycle begins a whole round of the sweep.
    wants_round: AtomicBool,
    progress: async_lock::Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    orphan: Option<Orphan>,
    /// Suspects whose key or pages were in use. The next cycle looks at them again.
    postponed: Vec<CollectionId>,
    cursor: SweepCursor,
    /// Whether the sweep goes on to the end of its round without a rest.
    is_hurried: bool,
}

/// The pages that are left of a collection.
#[derive(Clone, Copy)]
struct Orphan {
    id: CollectionId,
    nodes: u32,
    buckets: u32,
}

enum Verdict {
    Kept,
    InUse,
    Orphaned,
}

impl Reclaimer {
    /// Names a collection that has probably lost its head. 0 is ignored.
    #[inline]
    pub(crate) fn suspect(&self, id: CollectionId) {
        if id != 0 {
            let mut suspects = self.suspects();
            match suspects.len() < SUSPECTS_MAX {
                true => suspects.push_back(id),
                false => self.suspect_all(),
            }
            self.has_work.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that any collection may have lost its head.
    pub(crate) fn suspect_all(&self) {
        self.wants_round.store(true, Ordering::Relaxed);
    }

    /// Whether it is worth reading a value before it is removed, to learn of its pages.
    #[inline]
    pub(crate) fn has_pages(&self) -> bool {
        self.has_pages.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.has_work.load(Ordering::Relaxed)
    }

    pub(super) fn note_pages(&self) {
        self.has_pages.store(true, Ordering::Relaxed);
    }

    fn next_suspect(&self) -> Option<CollectionId> {
        let mut suspects = self.suspects();
        self.has_work.store(!suspects.is_empty(), Ordering::Relaxed);
        suspects.pop_front()
    }

    fn suspects(&self) -> MutexGuard<'_, VecDeque<CollectionId>> {
        self.suspects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store {
    /// Works on suspects and on the sweep for a bounded time. The expiry cycle calls it.
    pub(crate) async fn reclaim_pages(&self) -> Result<()> {
        if self.engine().capabilities().max_keyspaces <= OWNERS.0 {
            return Ok(());
        }
        let (reclaimer, clock, mut tally) =
            (&self.paging.reclaimer, &self.env().clock, Tally::default());
        let mut db = self.db(OWNERS, ClientId::default(), &mut tally);
        let end = clock.monotonic() + CYCLE_TIME_MAX;
        let (mut is_first, mut sweeps) = (true, true);
        while is_first || clock.monotonic() < end {
            let Some(mut progress) = reclaimer.progress.try_lock() else { break };
            if std::mem::take(&mut is_first) {
                progress.postponed.drain(..).for_each(|id| reclaimer.suspect(id));
                if reclaimer.wants_round.swap(false, Ordering::Relaxed) {
                    (progress.cursor, progress.is_hurried) = (SweepCursor::start(), true);
                }
            }
            if reclaimer.has_work() {
                progress.step(&mut db).await?;
            } else if sweeps {
                sweeps = progress.sweep(&mut db).await?;
            } else {
                break;
            }
            drop(progress);
            self.pause().await;
        }
        Ok(self.committed(tally.ticket).await?)
    }

    /// Looks at one suspect, or deletes one batch of pages.
    pub(crate) async fn reclaim_step(&self, tally: &mut Tally) -> Result<()> {
        let mut progress = self.paging.reclaimer.progress.lock().await;
        progress.step(&mut self.db(OWNERS, ClientId::default(), tally)).await
    }
}

impl Progress {
    async fn step(&mut self, db: &mut Db<'_>) -> Result<()> {
        if let Some(orphan) = self.orphan.take() {
            self.orphan = orphan.delete_some(db).await?;
        } else if let Some(id) = db.store.paging.reclaimer.next_suspect() {
            match judge(db, id).await? {
                Verdict::Kept => {}
                Verdict::InUse => self.postponed.push(id),
                Verdict::Orphaned => {
                    let nodes = count_pages(db, id, PageKind::Node).await?;
                    let buckets = count_pages(db, id, PageKind::Bucket).await?;
                    self.orphan = Some(Orphan { id, nodes, buckets });
                }
            }
        }
        Ok(())
    }

    /// Names the suspects among the next owner records. Returns whether to go on in this cycle.
    async fn sweep(&mut self, db: &mut Db<'_>) -> Result<bool> {
        let (reclaimer, mut owners) = (&db.store.paging.reclaimer, Vec::new());
        let len = db.store.engine().keyspace_len(OWNERS).await?;
        if len.entries == 0 && db.store.engine().capabilities().exact_len {
            return Ok(false);
        }
        // In a hashed engine, most steps meet only entries of other keyspaces.
        for _ in 0..SWEEPS_PER_CYCLE {
            let mut visit = |key: &[u8], entry: Entry<'_>| {
                owners.extend(id_of(OWNERS, key).map(|id| (id, entry.value.to_vec())));
            };
            let cursor = std::mem::take(&mut self.cursor);
            self.cursor =
                db.sweep(&cursor, SWEPT_AT_ONCE, &mut visit).await?.next.unwrap_or_default();
            if self.cursor.is_start() || owners.len() >= SWEPT_AT_ONCE {
                break;
            }
            note_work(SWEPT_AT_ONCE);
            db.store.pause().await;
        }
        for (id, key) in owners {
            reclaimer.note_pages();
            if !has_head(db, id, &key).await? {
                reclaimer.suspect(id);
            }
        }
        self.is_hurried &= !self.cursor.is_start();
        Ok(self.is_hurried || reclaimer.has_work() && !self.cursor.is_start())
    }
}

impl Orphan {
    /// Deletes the last pages, and returns the rest.
    async fn delete_some(mut self, db: &mut Db<'_>) -> Result<Option<Self>> {
        let mut batch = WriteBatch::new();
        for (kind, count) in
            [(PageKind::Node, &mut self.nodes), (PageKind::Bucket, &mut self.buckets)]
        {
            let kept = count.saturating_sub(DELETED_AT_ONCE);
            (kept..*count)
                .for_each(|number| _ = batch.delete(PAGES, &PageNumber(kind, number).key(self.id)));
            *count = kept;
        }
        let is_last = self.nodes == 0 && self.buckets == 0;
        if is_last {
            batch.delete(OWNERS, &self.id.to_be_bytes());
        }
        write(db, &batch).await?;
        Ok((!is_last).then_some(self))
    }
}

/// An owner record names no database, so that SWAPDB need not change it.
fn databases() -> impl Iterator<Item = KeyspaceId> {
    (0..DATABASES).map(KeyspaceId)
}

async fn has_head(db: &mut Db<'_>, id: CollectionId, key: &[u8]) -> Result<bool> {
    for keyspace in databases() {
        if db.at(keyspace).peek_collection_id(key).await? == Some(id) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn owner(db: &mut Db<'_>, id: CollectionId) -> Result<Option<Vec<u8>>> {
    let mut key = None;
    db.at(OWNERS).peek(&id.to_be_bytes(), &mut |entry| key = Some(entry.value.to_vec())).await?;
    Ok(key)
}

/// Decides under the owner's lock whether pages are orphans. If so, no command can reach them again.
async fn judge(db: &mut Db<'_>, id: CollectionId) -> Result<Verdict> {
    let store = db.store;
    let Some(key) = owner(db, id).await? else { return Ok(Verdict::Kept) };
    let heads = || databases().map(|keyspace| (keyspace, &key[..]));
    let keys = KeySet::of(heads());
    let Some(_locked) = Transaction::try_begin(store, keys).await else {
        return Ok(Verdict::InUse);
    };
    if owner(db, id).await?.as_ref() != Some(&key) || has_head(db, id, &key).await? {
        return Ok(Verdict::Kept);
    }
    // A reader that saw the head before it expired either has the latch, or finds a new version.
    drop(store.stripes.write_batch(heads()));
    if store.paging.latch(id).try_write().is_none() {
        return Ok(Verdict::InUse);
    }
    let is_durable = store.engine().capabilities().strongest_durability > Durability::Memory;
    if is_durable && store.paging.has_unlogged_writes.load(Ordering::Relaxed) {
        log_heads(db, &key).await?;
    }
    Ok(Verdict::Orphaned)
}

/// Logs what a key holds in each database. Otherwise a crash could bring back a head whose removal
/// was not logged, but not its pages.
async fn log_heads(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    let mut batch = WriteBatch::new();
    for keyspace in databases() {
        let mut put = |entry: Entry<'_>| _ = batch.put(keyspace, key, entry.value, entry.expire_at);
        if !db.at(keyspace).peek(key, &mut put).await? {
            batch.delete(keyspace, key);
        }
    }
    write(db, &batch).await
}

async fn write(db: &mut Db<'_>, batch: &WriteBatch) -> Result<()> {
    note_work(batch.len());
    let options = db.store.logged(&WriteOptions::with_durability(Durability::Memory));
    let written = db.store.engine().write(batch, &options).await?;
    db.tally.join(written.ticket);
    Ok(())
}

/// Finds the first number without a page, by doubling and then halving.
async fn count_pages(db: &mut Db<'_>, id: CollectionId, kind: PageKind) -> Result<u32> {
    let (mut least, mut most) = (0_u32, u32::MAX);
    while least < most {
        let probe = least.saturating_mul(2).min(least.midpoint(most));
        match db.at(PAGES).has(&PageNumber(kind, probe).key(id)).await? {
            true => least = probe + 1,
            false => most = probe,
        }
    }
    Ok(least)
}
