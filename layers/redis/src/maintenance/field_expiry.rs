//! The part of the [expiry cycle](crate::expiry) that removes expired fields.
//!
//! It takes the hashes that are due from the schedule, and sweeps the databases
//! for those that the schedule lacks. A store gets a *mark* before its first field with an expiry,
//! and one without the mark is never swept.

use std::time::Duration;

use ferrokit_engine::{Entry, Parts, SweepCursor, UnixMillis};
use ferrokit_protocol::refusal::{RefusalKind, Result, unless_damaged};

use crate::concurrency::Boxed;
use crate::concurrency::key_name::KeyName;
use crate::concurrency::pace::note_work;
use crate::datatypes::hashes::{EXPIRED, times};
use crate::db::Db;
use crate::layout::header::Header;
use crate::layout::keyspaces::OWNERS;
use crate::layout::pages::HAS_FIELD_EXPIRIES;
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
/// The next try on a key that was in use, and after a failure.
const BUSY_DELAY_MILLIS: u64 = 50;
const FAILURE_DELAY_MILLIS: u64 = 1000;

impl Store {
    /// Removes expired fields for a while. A sweep goes on only while no hash is due, so it finds
    /// no more than can be removed.
    pub(crate) fn expire_fields(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let schedule = self.expiry_schedule().fields();
            let clock = &self.env().clock;
            let end = clock.monotonic() + CYCLE_TIME_MAX;
            let mut tally = Tally::default();
            let mut outcome = Ok(());
            while clock.monotonic() < end {
                let now = self.now();
                let retry = now.plus(FAILURE_DELAY_MILLIS);
                let step = if let Some(name) = schedule.take_due(now) {
                    let next = self.expire_some_fields(&name, &mut tally).await;
                    if let Some(at) = *next.as_ref().unwrap_or(&Some(retry)) {
                        schedule.add(name.keyspace, &name.key, at);
                    }
                    next.map(drop)
                } else if let Some((keyspace, cursor)) = schedule.due_sweep(now) {
                    let mut db = self.db(keyspace, ClientId::default(), &mut tally);
                    let next = sweep_step(&mut db, &cursor).await;
                    next.map(|next| schedule.advance_sweep(keyspace, next))
                        .inspect_err(|_| schedule.postpone_sweep(keyspace, retry))
                } else {
                    break;
                };
                // A hash that always fails must not keep the others waiting.
                outcome = outcome.and(step);
                self.pause().await;
            }
            outcome.and(Ok(self.committed(tally.ticket).await?))
        })
    }

    /// Returns when to look at the key again.
    async fn expire_some_fields(
        &self,
        name: &KeyName,
        tally: &mut Tally,
    ) -> Result<Option<UnixMillis>> {
        let keys = KeySet::of([(name.keyspace, &*name.key)]);
        // The writers of a key that is never free remove its expired fields themselves.
        let Some(mut transaction) = Transaction::try_begin(self, keys).await else {
            return Ok(Some(self.now().plus(BUSY_DELAY_MILLIS)));
        };
        if self.reservations().cover(&name.key) {
            return Ok(Some(self.now().plus(FAILURE_DELAY_MILLIS)));
        }
        transaction.overlay().described.is_upkeep = true;
        transaction.overlay().described.cause = Some("expired");
        let db = self.db(name.keyspace, ClientId::default(), tally);
        let mut db = db.unnoticed().inside(transaction.overlay());
        let next = remove_expired(&mut db, &name.key).await?;
        transaction.commit(ClientId::default(), tally).await?;
        Ok(next)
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
    // A hash with more expired fields goes behind the others that are due.
    let next = hash.deadline().map(|deadline| deadline.max(now.plus(u64::from(!has_removed))));
    if has_removed {
        hash.notify_about(EXPIRED, fields);
        hash.without_waking().commit().await?;
    }
    Ok(next)
}

/// Schedules the deadlines among the next entries of a database. Returns where to go on.
async fn sweep_step(db: &mut Db<'_>, cursor: &SweepCursor) -> Result<Option<SweepCursor>> {
    let store = db.store;
    let keyspace = db.keyspace;
    if cursor.is_start() {
        // A store without pages has no safe place for the mark.
        let lacks_mark = store.may_page()
            && unless_damaged(db.at(OWNERS).has(HAS_FIELD_EXPIRIES).await)? == Some(false);
        // For an empty database, an engine may have to visit the entries of all databases.
        if lacks_mark || db.len().await?.entries == 0 {
            return Ok(None);
        }
    }
    let mut unread = Vec::new();
    let mut visit = |key: &[u8], entry: Entry<'_>| match entry.value {
        [] => unread.push(key.to_vec()),
        stored => store.schedule_fields_of(keyspace, key, stored),
    };
    let next = db.sweep_readable_keys(cursor, SWEPT_AT_ONCE, &mut visit).await?.next;
    note_work(SWEPT_AT_ONCE);
    for key in unread {
        let mut visit = |parts: Parts<'_>| {
            store.schedule_fields_of(keyspace, &key, parts.span(Header::SPAN).unwrap_or_default());
        };
        unless_damaged(db.peek_entry_parts(&key, &[Header::SPAN], &mut visit).await)?;
    }
    Ok(next)
}
