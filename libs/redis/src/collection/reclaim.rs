//! [`Reclaimer`]: finds the pages of collections whose head is gone, and has them deleted.
//!
//! DEL, SET, expiry and FLUSHDB remove only a head, so they take the same time for any size. The
//! pages are then [orphans](super::orphan). They are found in three ways:
//!
//! - A command that has read the head names the collection as a *suspect*.
//! - Any other write of the head's key, and the head's expiry, ask for a *check*. The [`Registry`]
//!   knows both without a read.
//! - A *patrol* checks all collections in turn, for what a crash or a failure has left. It hurries
//!   after an opening or a flush, and while it finds orphans.
//!
//! After the store is opened, one sweep over the owner records fills the registry.
//!
//! A key that clients rebuild all the time is never free. So the suspects of a *busy* key are
//! collected, and the reclaimer waits in line for the key, to judge them all in one turn.
//!
//! Lock order: `progress` or `line`, then `tasks`, then the registry.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::{Entry, SweepCursor, skipping_damage};

use super::header::CollectionId;
use super::orphan::{self, Orphan, Verdict};
use super::pages::{HAS_PAGED, id_of};
use super::registry::Registry;
use crate::db::{Db, Tally};
use crate::events::ClientId;
use crate::keyspaces::OWNERS;
use crate::pace::note_work;
use crate::refusal::{Result, unless_damaged};
use crate::store::Store;

/// A patrol in a hurry rests after this many collections without an orphan. Otherwise it checks one
/// in each cycle, so that an idle store hardly reads its disk.
const PATROLLED_AT_ONCE: usize = 64;
/// Entries in one step of the sweep.
const SWEPT_AT_ONCE: usize = 256;
/// Expired collections that are taken from the registry at a time.
const EXPIRED_AT_ONCE: usize = 256;
/// How long one cycle may sweep, and how long it may delete. Both pause in between.
const SWEEP_TIME_MAX: Duration = Duration::from_millis(5);
const CYCLE_TIME_MAX: Duration = Duration::from_millis(50);
/// How long a cycle waits for a busy key, for each of its suspects. So the wait grows until it is
/// long enough for the key's commands, however slow they are.
const CYCLE_PATIENCE: Duration = Duration::from_millis(50);
/// The same for a caller that would otherwise evict a key or refuse a write.
const URGENT_PATIENCE: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A cycle does not wait for a key with fewer suspects. One long transaction may hold it.
const SUSPECTS_WORTH_WAITING: usize = 4;
/// With more collections than these waiting, a command that makes another one first helps.
const BACKLOG_MAX: usize = 64;
/// The steps of that help. Judging and deleting a small collection takes up to four.
const HELPING_STEPS: usize = 16;

/// Finds and deletes orphans.
#[derive(Default)]
pub(crate) struct Reclaimer {
    registry: Registry,
    tasks: Mutex<Tasks>,
    /// Whether a step may have something to do.
    has_work: AtomicBool,
    /// The data were replaced, so [`HAS_PAGED`] may be absent although there have been pages.
    pub(super) may_lack_marker: AtomicBool,
    progress: async_lock::Mutex<Progress>,
    /// Held while waiting for a busy key.
    line: async_lock::Mutex<()>,
}

#[derive(Default)]
struct Tasks {
    /// Collections that have been judged, and wait to be deleted.
    orphans: BTreeSet<CollectionId>,
    suspects: BTreeSet<CollectionId>,
    /// Suspects that were in use, by their key.
    busy: BTreeMap<Vec<u8>, BTreeSet<CollectionId>>,
    /// Suspects whose key stayed in use, or whose step has failed. The next cycle looks at them again.
    postponed: Vec<CollectionId>,
    checks: BTreeSet<CollectionId>,
    /// The patrol continues from this id, for so many collections.
    patrol_at: CollectionId,
    patrol_left: usize,
}

impl Tasks {
    fn is_idle(&self) -> bool {
        self.patrol_left == 0 && self.backlog() == 0 && self.busy.is_empty()
    }

    fn backlog(&self) -> usize {
        self.orphans.len() + self.suspects.len() + self.checks.len()
    }
}

#[derive(Default)]
struct Progress {
    orphan: Option<Orphan>,
    cursor: SweepCursor,
    is_swept: bool,
    /// The collections that the patrol has yet to check after the sweep.
    first_lap_left: usize,
}

/// What one turn on a busy key has found.
#[derive(Default)]
struct Judged {
    has_had_turn: bool,
    suspects: BTreeSet<CollectionId>,
    orphans: BTreeSet<CollectionId>,
}

/// Why a step is taken.
#[derive(Clone, Copy)]
enum Urgency {
    Cycle,
    LackOfSpace,
}

impl Urgency {
    /// How long to wait for a key with so many suspects, if at all.
    fn patience(self, suspects: usize) -> Option<Duration> {
        let for_each = match self {
            Self::Cycle if suspects < SUSPECTS_WORTH_WAITING => return None,
            Self::Cycle => CYCLE_PATIENCE,
            Self::LackOfSpace => URGENT_PATIENCE,
        };
        let suspects = u32::try_from(suspects).unwrap_or(u32::MAX);
        Some(for_each.saturating_mul(suspects).min(WAIT_MAX))
    }
}

/// Awaits `work`, unless the deadline passes first.
pub(super) async fn before<T>(
    mut deadline: Pin<&mut (dyn Future<Output = ()> + Send)>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(done) => Poll::Ready(Some(done)),
        Poll::Pending => deadline.as_mut().poll(cx).map(|()| None),
    })
    .await
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Delete,
    Judge,
    Check,
    Patrol,
}

impl Reclaimer {
    /// Records a collection that has pages. A check finds its key and its expiry.
    pub(crate) fn note_pages(&self, id: CollectionId) {
        if self.registry.add(id) {
            self.check(vec![id]);
        }
    }

    /// Records a write that may have replaced, moved or removed a head, or changed its expiry.
    #[inline]
    pub(crate) fn note_write(&self, key: &[u8]) {
        if self.has_pages() {
            self.check(self.registry.owned_by(key));
        }
    }

    /// Names a collection that has probably lost its head.
    #[inline]
    pub(crate) fn suspect(&self, id: CollectionId) {
        self.add_work(|tasks| _ = tasks.suspects.insert(id));
    }

    /// Begins again as after an opening, for data that another store has written.
    pub(super) async fn forget_all(&self) {
        let mut progress = self.progress.lock().await;
        *progress = Progress::default();
        self.may_lack_marker.store(true, Ordering::Relaxed);
        *self.tasks() = Tasks::default();
        self.has_work.store(false, Ordering::Relaxed);
        while let Some(id) = self.registry.next_from(0) {
            self.registry.remove(id);
        }
    }

    /// Has the patrol look at the next `count` collections.
    pub(crate) fn patrol(&self, count: usize) {
        let count = count.min(self.registry.len());
        self.add_work(|tasks| tasks.patrol_left = tasks.patrol_left.max(count));
    }

    /// Whether it is worth reading a value before it is removed, to learn of its pages.
    #[inline]
    pub(crate) fn has_pages(&self) -> bool {
        !self.registry.is_unused()
    }

    #[inline]
    fn has_work(&self) -> bool {
        self.has_work.load(Ordering::Relaxed)
    }

    fn check(&self, ids: Vec<CollectionId>) {
        if !ids.is_empty() {
            self.add_work(|tasks| tasks.checks.extend(ids));
        }
    }

    fn add_work(&self, add: impl FnOnce(&mut Tasks)) {
        let mut tasks = self.tasks();
        add(&mut tasks);
        self.has_work.fetch_or(!tasks.is_idle(), Ordering::Relaxed);
    }

    fn next_task(&self) -> Option<(CollectionId, Task)> {
        let mut tasks = self.tasks();
        let task = tasks.orphans.pop_first().zip(Some(Task::Delete));
        let task = task.or_else(|| tasks.suspects.pop_first().zip(Some(Task::Judge)));
        let task = task.or_else(|| tasks.checks.pop_first().zip(Some(Task::Check))).or_else(|| {
            let left = std::mem::take(&mut tasks.patrol_left).checked_sub(1)?;
            let id = self.registry.next_from(tasks.patrol_at)?;
            tasks.patrol_left = left;
            tasks.patrol_at = id.wrapping_add(1);
            Some((id, Task::Patrol))
        });
        self.has_work.store(task.is_some() || !tasks.is_idle(), Ordering::Relaxed);
        task
    }

    /// Whether pages seem to have their head. It claims no key, and updates the registry.
    async fn seems_owned(&self, db: &mut Db<'_>, id: CollectionId) -> Result<bool> {
        let Some(key) = orphan::owner(db, id).await? else { return Ok(false) };
        // Before the head is read, so that a write after the read asks for another check.
        self.registry.set_owner(id, &key);
        let expiry = orphan::head_expiry(db, id, &key).await?;
        self.registry.set_expiry(id, expiry.flatten());
        Ok(expiry.is_some())
    }

    /// Waits for the busy key with the most suspects, and judges them. The suspects that it finds
    /// no orphans are left to the next cycle.
    async fn judge_busy_key(&self, db: &mut Db<'_>, urgency: Urgency) -> Result<()> {
        let _in_line = self.line.lock().await;
        let Some((key, count)) = self.busiest_key() else { return Ok(()) };
        let mut judged = Judged::default();
        let outcome = match urgency.patience(count) {
            Some(patience) => self.judge_in_turn(db, &key, patience, &mut judged).await,
            None => Ok(()),
        };
        self.add_work(|tasks| {
            let suspects = tasks.busy.remove(&key).unwrap_or_default();
            for id in suspects {
                if judged.orphans.contains(&id) {
                    tasks.orphans.insert(id);
                } else if judged.has_had_turn && !judged.suspects.contains(&id) {
                    // It has come during the turn.
                    tasks.suspects.insert(id);
                } else {
                    tasks.postponed.push(id);
                }
            }
        });
        outcome
    }

    fn busiest_key(&self) -> Option<(Vec<u8>, usize)> {
        let tasks = self.tasks();
        let (key, suspects) = tasks.busy.iter().max_by_key(|(_, suspects)| suspects.len())?;
        Some((key.clone(), suspects.len()))
    }

    async fn judge_in_turn(
        &self,
        db: &mut Db<'_>,
        key: &[u8],
        patience: Duration,
        judged: &mut Judged,
    ) -> Result<()> {
        let store = db.store;
        let mut deadline = store.env().timer.sleep(patience);
        let Some(_locked) = before(deadline.as_mut(), orphan::lock_heads(store, key)).await else {
            return Ok(());
        };
        judged.has_had_turn = true;
        judged.suspects = self.tasks().busy.get(key).cloned().unwrap_or_default();
        let mut orphans = BTreeSet::new();
        for id in judged.suspects.iter().copied() {
            if !orphan::is_headless(db, id, key).await? {
                continue;
            }
            if before(deadline.as_mut(), store.paging.exclude_readers(id)).await.is_none() {
                break;
            }
            orphans.insert(id);
        }
        if !orphans.is_empty() {
            orphan::log_heads(db, key).await?;
        }
        judged.orphans = orphans;
        Ok(())
    }

    fn tasks(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store {
    /// Whether pages of removed collections or elements may still take space.
    #[inline]
    pub fn may_reclaim(&self) -> bool {
        self.paging.reclaimer.has_work() || self.paging.backlog.has_work()
    }

    /// Looks at one collection, or deletes one batch of pages. The expiry cycle does this by
    /// itself; a caller that lacks space can do it at once. A step may wait some seconds for a key,
    /// so the caller should hold none.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn reclaim_step(&self, tally: &mut Tally) -> Result<()> {
        if !self.paging.reclaimer.has_work() {
            return Box::pin(self.free_detached_step(URGENT_PATIENCE, tally)).await;
        }
        self.reclaim_step_for(Urgency::LackOfSpace, tally).await
    }

    /// Takes a few steps of the reclaimer that wait for no key. They settle the checks that recent
    /// writes have asked for.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn reclaim_without_waiting(&self, tally: &mut Tally) -> Result<()> {
        let mut db = self.db(OWNERS, ClientId::default(), tally);
        for _ in 0..HELPING_STEPS {
            if !self.paging.reclaimer.progress.lock().await.step(&mut db).await? {
                break;
            }
        }
        Ok(())
    }

    /// Asks for a check of the collections that have expired. Their pages count as data until the
    /// reclaimer has seen them, so a caller that lacks space does this before it
    /// [asks](Self::may_reclaim).
    pub fn note_expired_collections(&self) {
        let reclaimer = &self.paging.reclaimer;
        if reclaimer.has_pages() && reclaimer.tasks().checks.is_empty() {
            reclaimer.check(reclaimer.registry.take_expired(self.now(), EXPIRED_AT_ONCE));
        }
    }

    async fn reclaim_step_for(&self, urgency: Urgency, tally: &mut Tally) -> Result<()> {
        self.pause().await;
        let reclaimer = &self.paging.reclaimer;
        let mut db = self.db(OWNERS, ClientId::default(), tally);
        let has_worked = reclaimer.progress.lock().await.step(&mut db).await?;
        // Under a steady load there may always be other work.
        if !has_worked || reclaimer.busiest_key().is_some_and(|(_, count)| count > BACKLOG_MAX) {
            Box::pin(reclaimer.judge_busy_key(&mut db, urgency)).await?;
        }
        Ok(())
    }

    /// Lets a command that makes a collection pay for the removal of others, if the cycle has
    /// fallen behind. It waits for no key, because the command holds some.
    pub(super) async fn help_reclaimer(&self, tally: &mut Tally) {
        let reclaimer = &self.paging.reclaimer;
        for _ in 0..HELPING_STEPS {
            if reclaimer.tasks().backlog() <= BACKLOG_MAX {
                return;
            }
            let mut progress = reclaimer.progress.lock().await;
            // The cycle repeats a step that has failed, and reports the error.
            if progress.step(&mut self.db(OWNERS, ClientId::default(), tally)).await.is_err() {
                return;
            }
        }
    }

    /// The reclaimer's part of the expiry cycle.
    pub(crate) async fn reclaim_pages(&self) -> Result<()> {
        let reclaimer = &self.paging.reclaimer;
        let clock = &self.env().clock;
        let mut tally = Tally::default();
        let Some(mut progress) = reclaimer.progress.try_lock() else { return Ok(()) };
        let start = clock.monotonic();
        while !progress.is_swept && clock.monotonic() < start + SWEEP_TIME_MAX {
            progress.sweep(&mut self.db(OWNERS, ClientId::default(), &mut tally)).await?;
            self.pause().await;
        }
        let patrolled = progress.first_lap_left.clamp(1, PATROLLED_AT_ONCE);
        drop(progress);
        reclaimer.add_work(|tasks| tasks.suspects.extend(tasks.postponed.drain(..)));
        reclaimer.patrol(patrolled);
        let mut outcome = Ok(());
        while clock.monotonic() < start + CYCLE_TIME_MAX {
            self.note_expired_collections();
            if !reclaimer.has_work() {
                break;
            }
            // A collection that always fails must not keep the others waiting.
            outcome = outcome.and(self.reclaim_step_for(Urgency::Cycle, &mut tally).await);
        }
        outcome.and(Ok(self.committed(tally.ticket).await?))
    }
}

impl Progress {
    /// Returns whether there was a task. Busy keys are none.
    async fn step(&mut self, db: &mut Db<'_>) -> Result<bool> {
        let reclaimer = &db.store.paging.reclaimer;
        let (id, done) = if let Some(orphan) = self.orphan.take() {
            (orphan.id, self.delete_some(db, orphan).await)
        } else if let Some((id, task)) = reclaimer.next_task() {
            (id, self.look_at(db, id, task).await)
        } else {
            return Ok(false);
        };
        // Pages whose head or owner is damaged stay. The next write of the key asks for a check.
        unless_damaged(done).inspect_err(|_| reclaimer.tasks().postponed.push(id))?;
        Ok(true)
    }

    async fn delete_some(&mut self, db: &mut Db<'_>, orphan: Orphan) -> Result<()> {
        self.orphan = orphan.delete_some(db).await?;
        if self.orphan.is_none() {
            db.store.paging.reclaimer.registry.remove(orphan.id);
        }
        Ok(())
    }

    async fn look_at(&mut self, db: &mut Db<'_>, id: CollectionId, task: Task) -> Result<()> {
        let reclaimer = &db.store.paging.reclaimer;
        if task == Task::Delete {
            self.orphan = Some(Orphan::find(db, id).await?);
            return Ok(());
        }
        if task == Task::Patrol {
            self.first_lap_left = self.first_lap_left.saturating_sub(1);
        }
        if task != Task::Judge && reclaimer.seems_owned(db, id).await? {
            return Ok(());
        }
        match orphan::judge(db, id).await? {
            // The head may have moved since the last check, and may be gone again already.
            Verdict::Owned if reclaimer.seems_owned(db, id).await? => {}
            Verdict::Owned => reclaimer.tasks().postponed.push(id),
            Verdict::InUse(key) => {
                reclaimer.add_work(|tasks| _ = tasks.busy.entry(key).or_default().insert(id));
            }
            Verdict::Deleted => reclaimer.registry.remove(id),
            Verdict::Orphaned => {
                self.orphan = Some(Orphan::find(db, id).await?);
                reclaimer.patrol(if task == Task::Patrol { PATROLLED_AT_ONCE } else { 0 });
            }
        }
        Ok(())
    }

    /// Registers the collections of the next owner records.
    async fn sweep(&mut self, db: &mut Db<'_>) -> Result<()> {
        let registry = &db.store.paging.reclaimer.registry;
        // On a hashed engine a sweep visits all keyspaces, so a store that never had pages skips
        // it.
        self.is_swept = !db.store.has_keyspace(OWNERS)
            || unless_damaged(db.has(HAS_PAGED).await)? == Some(false);
        if !self.is_swept {
            let mut note = |key: &[u8], owner: Entry<'_>| {
                if let Some(id) = id_of(OWNERS, key).filter(|id| registry.add(*id)) {
                    registry.set_owner(id, owner.value);
                }
            };
            let next =
                skipping_damage(db.sweep(&self.cursor, SWEPT_AT_ONCE, &mut note)).await.0?.next;
            self.is_swept = next.is_none();
            self.cursor = next.unwrap_or_default();
            self.first_lap_left = registry.len();
            note_work(SWEPT_AT_ONCE);
        }
        Ok(())
    }
}
