//! The part of the [expiry cycle](crate::expiry) that removes expired fields.
//!
//! It takes the timers that are due. If hashes may lack their timers, it sweeps the databases once.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, Parts, SweepCursor, UnixMillis, skipping_damage};
use ferrokit_protocol::refusal::{RefusalKind, Result, unless_damaged};

use crate::concurrency::Boxed;
use crate::concurrency::pace::{before, note_work};
use crate::datatypes::hashes::{EXPIRED, times};
use crate::db::field_timers::field_timer;
use crate::db::timers::TimerQueue;
use crate::db::{Db, Listing};
use crate::layout::header::Header;
use crate::layout::keyspaces::DATABASES;
use crate::layout::pages::FieldMark;
use crate::layout::timers::Timer;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;
use crate::write_path::transaction::{KeySet, Transaction};

/// The fields of one write.
const REMOVED_AT_ONCE: usize = 128;
/// The entries of one step of a sweep.
const SWEPT_AT_ONCE: usize = 256;
/// How long one cycle may work. It pauses in between.
const CYCLE_TIME_MAX: Duration = Duration::from_millis(25);
/// How long a cycle waits for all keys. Its own task may hold some.
const ALL_KEYS_PATIENCE: Duration = Duration::from_millis(100);
/// The next try on a key that was in use, and after a failure.
const BUSY_DELAY_MILLIS: u64 = 50;
const FAILURE_DELAY_MILLIS: u64 = 1000;

impl Store {
    /// Removes expired fields for a while. A sweep goes on only while no hash is due, so it finds
    /// no more than can be removed.
    pub(crate) fn expire_fields(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut tally = Tally::default();
            if self.review_field_timers(&mut tally).await? == FieldMark::Absent {
                return Ok(());
            }
            let timers = &self.expiry_schedule().fields().timers;
            let clock = &self.env().clock;
            let end = clock.monotonic() + CYCLE_TIME_MAX;
            let mut outcome = Ok(());
            while clock.monotonic() < end {
                let taken = TimerQueue::lock(self, timers, &mut tally).await.take_due().await?;
                if let Some(mut taken) = taken {
                    for name in std::mem::take(&mut taken.due) {
                        let next = self.expire_some_fields(&name, &mut tally).await;
                        let retry = self.now().plus(FAILURE_DELAY_MILLIS);
                        let at = *next.as_ref().unwrap_or(&Some(retry));
                        taken.later.extend(at.map(|at| Timer { at, name }));
                        // A hash that always fails must not keep the others waiting.
                        outcome = outcome.and(next.map(drop));
                        self.pause().await;
                    }
                    TimerQueue::lock(self, timers, &mut tally).await.settle(taken).await?;
                } else if !self.sweep_for_field_timers(&mut tally).await? {
                    break;
                }
                self.pause().await;
            }
            outcome.and(Ok(self.committed(tally.ticket).await?))
        })
    }

    /// Begins a sweep if the timers need one. Returns the mark as it was.
    async fn review_field_timers(&self, tally: &mut Tally) -> Result<FieldMark> {
        let schedule = self.expiry_schedule().fields();
        let mut state = schedule.lock_state().await;
        let mark = state.read_mark(self).await?;
        if mark == FieldMark::Absent || state.sweep.is_some() {
            return Ok(mark);
        }
        // The stored mark changes when writes begin to bypass the log.
        state.write_mark(self, mark, tally).await?;
        drop(state);
        let was_flushed = schedule.was_flushed.swap(false, Ordering::AcqRel);
        let needs_sweep = mark == FieldMark::Untimed
            || TimerQueue::needs_sweep(self, &schedule.timers, 0..self.databases(), was_flushed)
                .await?;
        if needs_sweep && !self.begin_sweep_for_field_timers(tally).await? {
            schedule.was_flushed.fetch_or(was_flushed, Ordering::AcqRel);
        }
        Ok(mark)
    }

    /// Returns `false` if a write may be between its timer and its commit. The sweep could miss that hash.
    async fn begin_sweep_for_field_timers(&self, tally: &mut Tally) -> Result<bool> {
        // The keys of a move arrive without locks.
        if self.reservations().has_any() {
            return Ok(false);
        }
        let mut deadline = self.env().timer.sleep(ALL_KEYS_PATIENCE);
        let all_keys = before(deadline.as_mut(), Transaction::begin(self, KeySet::all())).await;
        if all_keys.is_none() || self.reservations().has_any() {
            return Ok(false);
        }
        let schedule = self.expiry_schedule().fields();
        let mut state = schedule.lock_state().await;
        state.write_mark(self, FieldMark::Untimed, tally).await?;
        TimerQueue::lock(self, &schedule.timers, tally).await.discard_all().await?;
        state.sweep = Some((KeyspaceId(0), SweepCursor::start()));
        Ok(true)
    }

    /// Takes a step of the sweep. Returns whether one is under way.
    async fn sweep_for_field_timers(&self, tally: &mut Tally) -> Result<bool> {
        let schedule = self.expiry_schedule().fields();
        let Some((database, cursor)) = schedule.lock_state().await.sweep.clone() else {
            return Ok(false);
        };
        let mut found = Vec::new();
        let mut db = self.db(database, ClientId::default(), tally);
        let next = find_deadlines(&mut db, cursor, &mut found).await?;
        TimerQueue::lock(self, &schedule.timers, tally).await.set_timers(&found).await?;
        let mut state = schedule.lock_state().await;
        match next {
            // A swap has ended the sweep.
            _ if state.sweep.is_none() => {}
            Some(cursor) => state.sweep = Some((database, cursor)),
            None if database.0 + 1 < DATABASES && self.has_keyspace(KeyspaceId(database.0 + 1)) => {
                state.sweep = Some((KeyspaceId(database.0 + 1), SweepCursor::start()));
            }
            None => state.write_mark(self, FieldMark::Timed { swapped: 0 }, tally).await?,
        }
        Ok(true)
    }

    /// The databases for which a timer of this one holds.
    async fn databases_of_timer(&self, database: u32) -> Result<Vec<KeyspaceId>> {
        let mark = self.expiry_schedule().fields().lock_state().await.read_mark(self).await?;
        let is_swapped =
            |id: u32| matches!(mark, FieldMark::Timed { swapped } if swapped >> id & 1 == 1);
        let holds =
            |id: &u32| *id == database || is_swapped(*id) && is_swapped(database % DATABASES);
        Ok((0..DATABASES).filter(holds).map(KeyspaceId).collect())
    }

    /// Returns when the timer of this name is needed again.
    async fn expire_some_fields(
        &self,
        name: &[u8],
        tally: &mut Tally,
    ) -> Result<Option<UnixMillis>> {
        let Some((&database, key)) = name.split_first() else { return Ok(None) };
        let databases = self.databases_of_timer(database.into()).await?;
        let keys = KeySet::of(databases.iter().map(|database| (*database, key)));
        let transaction = Transaction::try_begin(self, keys).await;
        let is_current = databases == self.databases_of_timer(database.into()).await?;
        // The writers of a key that is never free remove its expired fields themselves.
        let Some(mut transaction) = transaction.filter(|_| is_current) else {
            return Ok(Some(self.now().plus(BUSY_DELAY_MILLIS)));
        };
        if self.reservations().cover(key) {
            return Ok(Some(self.now().plus(FAILURE_DELAY_MILLIS)));
        }
        transaction.overlay().described.is_upkeep = true;
        transaction.overlay().described.is_shared_upkeep = true;
        transaction.overlay().described.cause = Some("expired");
        let mut deadlines = Vec::new();
        for database in databases {
            let db = self.db(database, ClientId::default(), tally);
            let mut db = db.unnoticed().inside(transaction.overlay());
            deadlines.extend(remove_expired(&mut db, key).await?);
        }
        transaction.commit(ClientId::default(), tally).await?;
        Ok(deadlines.into_iter().min())
    }
}

/// Returns when to look at the key again.
async fn remove_expired(db: &mut Db<'_>, key: &[u8]) -> Result<Option<UnixMillis>> {
    let now = db.now();
    let mut hash = match db.write_collection(key, Type::Hash).await {
        Err(refusal) if refusal.kind() == RefusalKind::WrongType => return Ok(None),
        opened => opened?,
    };
    let mut fields = Vec::new();
    let has_removed = times::remove_expired(&mut hash, now, REMOVED_AT_ONCE, &mut fields).await?;
    let next = hash.deadline().map(|at| if has_removed { at } else { at.max(now.plus(1)) });
    if has_removed {
        hash.notify_about(EXPIRED, fields);
        hash.without_waking().commit().await?;
    }
    Ok(next)
}

/// Makes timers for the deadlines among the next entries of a database. Returns where to go on.
async fn find_deadlines(
    db: &mut Db<'_>,
    cursor: SweepCursor,
    found: &mut Vec<Timer>,
) -> Result<Option<SweepCursor>> {
    let database = db.keyspace;
    // For an empty database, an engine may have to visit the entries of all databases.
    if cursor.is_start() && db.len().await?.entries == 0 {
        return Ok(None);
    }
    let mut note = |key: &[u8], stored: &[u8]| {
        let deadline = Header::of(stored).and_then(|header| header.deadline);
        found.extend(deadline.map(|at| field_timer(database, key, at)));
    };
    let mut unread = Vec::new();
    let mut visit = |key: &[u8], entry: Entry<'_>| match entry.value {
        [] => unread.push(key.to_vec()),
        stored => note(key, stored),
    };
    let mut listing = Listing::resume(cursor);
    skipping_damage(listing.next_keys(db.store, database, SWEPT_AT_ONCE, &mut visit)).await.0?;
    note_work(SWEPT_AT_ONCE);
    for key in unread {
        let mut visit = |parts: Parts<'_>| note(&key, parts.span(Header::SPAN).unwrap_or_default());
        unless_damaged(db.peek_entry_parts(&key, &[Header::SPAN], &mut visit).await)?;
    }
    Ok(listing.cursor().cloned())
}
