//! [`Reclaimer`]: finds the pages of collections whose head is gone, and has them deleted.
//!
//! DEL, SET, expiry and FLUSHDB remove only a head, so they take the same time for any size. The
//! pages are then [orphans](super::orphan). A command that knows this names the collection as a
//! *suspect*. A *patrol* finds the others: it looks at a few collections in each cycle, and goes on
//! while it finds orphans. For that the ids of all collections with pages are kept in memory. After
//! the store is opened, one sweep over the owner records collects them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferrokit_engine::{Entry, SweepCursor};

use super::header::CollectionId;
use super::orphan::{self, Orphan, Verdict};
use super::pages::{HAS_PAGED, OWNERS, id_of};
use crate::db::{Db, Tally};
use crate::events::ClientId;
use crate::pace::note_work;
use crate::refusal::Result;
use crate::store::Store;

/// The patrol rests after this many collections without an orphan.
const PATROLLED_AT_ONCE: usize = 64;
/// Entries in one step of the sweep.
const SWEPT_AT_ONCE: usize = 256;
/// How long one cycle may sweep, and how long it may delete. Both pause in between.
const SWEEP_TIME_MAX: Duration = Duration::from_millis(5);
const CYCLE_TIME_MAX: Duration = Duration::from_millis(50);

/// Finds and deletes orphans.
#[derive(Default)]
pub(crate) struct Reclaimer {
    ids: Mutex<Ids>,
    /// Whether a step may have something to do.
    has_work: AtomicBool,
    /// Whether a collection with pages was made or met.
    has_pages: AtomicBool,
    progress: async_lock::Mutex<Progress>,
}

#[derive(Default)]
struct Ids {
    all: BTreeSet<CollectionId>,
    suspects: BTreeSet<CollectionId>,
    /// Suspects that were in use. The next cycle looks at them again.
    postponed: Vec<CollectionId>,
    /// The patrol continues from this id, for so many collections.
    patrol_at: CollectionId,
    patrol_left: usize,
}

#[derive(Default)]
struct Progress {
    orphan: Option<Orphan>,
    cursor: SweepCursor,
    is_swept: bool,
}

enum Task {
    Judge(CollectionId),
    Patrol(CollectionId),
}

impl Reclaimer {
    /// Records a collection that has pages.
    pub(crate) fn note_pages(&self, id: CollectionId) {
        self.has_pages.store(true, Ordering::Relaxed);
        self.ids().all.insert(id);
    }

    /// Names a collection that has probably lost its head. 0 is ignored.
    #[inline]
    pub(crate) fn suspect(&self, id: CollectionId) {
        if id != 0 {
            self.add_work(|ids| _ = ids.suspects.insert(id));
        }
    }

    /// Has the patrol look at the next `count` collections.
    pub(crate) fn patrol(&self, count: usize) {
        self.add_work(|ids| ids.patrol_left = ids.patrol_left.max(count).min(ids.all.len()));
    }

    /// Whether it is worth reading a value before it is removed, to learn of its pages.
    #[inline]
    pub(crate) fn has_pages(&self) -> bool {
        self.has_pages.load(Ordering::Relaxed)
    }

    fn add_work(&self, add: impl FnOnce(&mut Ids)) {
        let mut ids = self.ids();
        add(&mut ids);
        self.has_work.fetch_or(ids.patrol_left > 0 || !ids.suspects.is_empty(), Ordering::Relaxed);
    }

    fn next_task(&self) -> Option<Task> {
        let mut ids = self.ids();
        let task = ids.suspects.pop_first().map(Task::Judge).or_else(|| {
            ids.patrol_left = ids.patrol_left.checked_sub(1)?;
            let id = *ids.all.range(ids.patrol_at..).next().or(ids.all.first())?;
            ids.patrol_at = id.wrapping_add(1);
            Some(Task::Patrol(id))
        });
        self.has_work.store(task.is_some(), Ordering::Relaxed);
        task
    }

    fn ids(&self) -> MutexGuard<'_, Ids> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store {
    /// Whether pages of removed collections may still take space.
    #[inline]
    pub fn may_reclaim(&self) -> bool {
        self.paging.reclaimer.has_work.load(Ordering::Relaxed)
    }

    /// Looks at one collection, or deletes one batch of pages. The expiry cycle does this by
    /// itself; a caller that lacks space can do it at once.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn reclaim_step(&self, tally: &mut Tally) -> Result<()> {
        self.pause().await;
        let mut progress = self.paging.reclaimer.progress.lock().await;
        progress.step(&mut self.db(OWNERS, ClientId::default(), tally)).await
    }

    /// The reclaimer's part of the expiry cycle.
    pub(crate) async fn reclaim_pages(&self) -> Result<()> {
        let (reclaimer, clock, mut tally) =
            (&self.paging.reclaimer, &self.env().clock, Tally::default());
        let Some(mut progress) = reclaimer.progress.try_lock() else { return Ok(()) };
        let start = clock.monotonic();
        while !progress.is_swept && clock.monotonic() < start + SWEEP_TIME_MAX {
            progress.sweep(&mut self.db(OWNERS, ClientId::default(), &mut tally)).await?;
            self.pause().await;
        }
        drop(progress);
        reclaimer.add_work(|ids| ids.suspects.extend(ids.postponed.drain(..)));
        reclaimer.patrol(PATROLLED_AT_ONCE);
        while self.may_reclaim() && clock.monotonic() < start + CYCLE_TIME_MAX {
            self.reclaim_step(&mut tally).await?;
        }
        Ok(self.committed(tally.ticket).await?)
    }
}

impl Progress {
    /// What fails here is met again by the patrol.
    async fn step(&mut self, db: &mut Db<'_>) -> Result<()> {
        let reclaimer = &db.store.paging.reclaimer;
        if let Some(orphan) = self.orphan.take() {
            self.orphan = orphan.delete_some(db).await?;
            if self.orphan.is_none() {
                reclaimer.ids().all.remove(&orphan.id);
            }
            return Ok(());
        }
        let (id, is_patrol) = match reclaimer.next_task() {
            Some(Task::Judge(id)) => (id, false),
            Some(Task::Patrol(id)) if !orphan::seems_owned(db, id).await? => (id, true),
            _ => return Ok(()),
        };
        match orphan::judge(db, id).await? {
            Verdict::Owned => {}
            Verdict::Deleted => _ = reclaimer.ids().all.remove(&id),
            Verdict::InUse => reclaimer.ids().postponed.push(id),
            Verdict::Orphaned(orphan) => {
                self.orphan = Some(orphan);
                reclaimer.patrol(if is_patrol { PATROLLED_AT_ONCE } else { 0 });
            }
        }
        Ok(())
    }

    /// Collects the ids of the next owner records.
    async fn sweep(&mut self, db: &mut Db<'_>) -> Result<()> {
        let (reclaimer, engine) = (&db.store.paging.reclaimer, db.store.engine().capabilities());
        // On a hashed engine a sweep visits all keyspaces, so a store that never had pages skips
        // it.
        self.is_swept = engine.max_keyspaces <= OWNERS.0 || !db.has(HAS_PAGED).await?;
        if !self.is_swept {
            let mut note = |key: &[u8], _: Entry<'_>| {
                id_of(OWNERS, key).into_iter().for_each(|id| reclaimer.note_pages(id))
            };
            let next = db.sweep_keys(&self.cursor, SWEPT_AT_ONCE, &mut note).await?.next;
            (self.is_swept, self.cursor) = (next.is_none(), next.unwrap_or_default());
            note_work(SWEPT_AT_ONCE);
        }
        Ok(())
    }
}
