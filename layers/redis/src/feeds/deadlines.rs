//! Finds the captured keys that expire. To the engine an expiry is no write, so it has no record.
//!
//! The relay keeps the deadline of each captured key in [`DEADLINES`], in the transaction of its
//! entries. When one is due, a commit locks the key, and records that it is absent. The relay then
//! appends the expiry and deletes the deadline. It does the same before a new key of that name.
//!
//! ```text
//! key   = xxh3 of the database and the key (16)
//! value = the database's count of flushes (LEB128), and the change that tells of the expiry
//! ```

use ferrokit_engine::{BatchOp, Entry, KeyspaceId, UnixMillis, shrinking};
use ferrokit_primitives::leb128;
use ferrokit_protocol::refusal::Result;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::reading::read_progress;
use crate::db::Db;
use crate::layout::changes::{Change, Changes, Item, Op, Subject};
use crate::layout::journal::Progress;
use crate::layout::keyspaces::DEADLINES;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::store::recording::DeadlineName;
use crate::write_path::Tally;
use crate::write_path::transaction::{KeySet, Transaction};

/// The keys that one commit locks.
const DUE_AT_ONCE: usize = 64;
pub(super) const SWEPT_AT_ONCE: usize = 1024;
/// The deadline of a key that is on its way is looked at again after so long.
const MOVING_DELAY_MILLIS: u64 = 1000;

/// A stored deadline.
pub(super) struct Deadline<'a> {
    at: UnixMillis,
    flushes: u64,
    pub(super) expiry: Change<'a>,
}

impl<'a> Deadline<'a> {
    pub(super) fn decode(mut stored: &'a [u8]) -> Option<Self> {
        let flushes = leb128::take(&mut stored)?;
        let expiry = Changes::new(stored).next()?;
        Some(Self { at: expiry.expire_at?, flushes, expiry })
    }

    /// Whether no flush has taken its key.
    pub(super) fn is_current(&self, progress: &Progress) -> bool {
        self.flushes == flushes_of(progress, &self.expiry)
    }
}

fn flushes_of(progress: &Progress, subject: &Subject<'_>) -> u64 {
    progress.flushes.get(subject.database.0 as usize).copied().unwrap_or(0)
}

pub(super) fn name_of(database: KeyspaceId, key: &[u8]) -> DeadlineName {
    xxh3_128_with_seed(key, database.0.into()).to_be_bytes()
}

/// Returns the stored deadline, or nothing.
pub(super) async fn read(db: &mut Db<'_>, name: &DeadlineName) -> Result<Vec<u8>> {
    let mut stored = Vec::new();
    let mut keep = |entry: Entry<'_>| stored = entry.value.to_vec();
    db.at(DEADLINES).peek_entry(name, &mut keep).await?;
    Ok(stored)
}

/// What a step of the relay does to the deadlines.
#[derive(Default)]
pub(super) struct DeadlineChanges {
    /// The deadlines that it has stored (`true`) or replaced, in their order.
    changes: Vec<(bool, UnixMillis, DeadlineName)>,
    /// Whether a flush has outdated some.
    pub(super) has_stale: bool,
}

impl DeadlineChanges {
    /// Whether the key of a change may have a deadline, or gets one.
    pub(super) fn concern(store: &Store, change: &Change<'_>) -> bool {
        change.had_expiry
            || change.expire_at.is_some()
            || change.op == Op::Create && store.recording().deadlines().may_have_any()
    }

    /// Follows a change that was made at some time. Returns the expiry that the feeds get first, if any.
    pub(super) async fn take(
        &mut self,
        db: &mut Db<'_>,
        progress: &Progress,
        (change, time, is_captured): (&Change<'_>, UnixMillis, bool),
    ) -> Result<Vec<u8>> {
        let name = name_of(change.database, change.key);
        let stored = read(db, &name).await?;
        let old = Deadline::decode(&stored);
        let current = old.as_ref().filter(|it| it.is_current(progress));
        let is_expiry = change.op == Op::Expire;
        if is_expiry && old.as_ref().map(|it| it.at) != change.expire_at {
            // The expiry was recorded twice.
            return Ok(Vec::new());
        }
        let passed = current.filter(|it| is_expiry || change.op == Op::Create && it.at <= time);
        let expiry = passed.map(|it| it.expiry.encoded.to_vec()).unwrap_or_default();
        let new = change.expire_at.filter(|_| is_captured && !is_expiry);
        let is_same =
            |it: &Deadline<'_>| Some(it.at) == new && it.expiry.key_type == change.key_type;
        if current.is_some_and(is_same) {
            // The schedule loses a deadline when that is due.
            new.into_iter().for_each(|at| db.store.recording().deadlines().add(at, name));
            return Ok(expiry);
        }
        self.changes.extend(old.as_ref().map(|old| (false, old.at, name)));
        let Some(overlay) = db.overlay.as_deref_mut() else { return Ok(expiry) };
        if let Some(at) = new {
            let value = &encode(progress, change);
            overlay.add_untold(BatchOp::Put {
                keyspace: DEADLINES,
                key: &name,
                value,
                expire_at: None,
            });
            // Now, because a commit may take effect and yet not return.
            db.store.recording().deadlines().add(at, name);
            self.changes.push((true, at, name));
        } else if !stored.is_empty() {
            overlay.add_untold(BatchOp::Delete { keyspace: DEADLINES, key: &name });
        }
        Ok(expiry)
    }

    pub(super) fn committed(self, store: &Store) {
        if !self.changes.is_empty() {
            let mut schedule = store.recording().deadlines();
            for (is_stored, at, name) in self.changes {
                if is_stored { schedule.add(at, name) } else { schedule.remove(at, name) }
            }
        }
        if self.has_stale {
            store.forget_stale_deadlines();
        }
    }
}

pub(super) fn encode(progress: &Progress, subject: &Subject<'_>) -> Vec<u8> {
    let mut value = Vec::new();
    leb128::push(&mut value, flushes_of(progress, subject));
    let expiry = Subject { op: Op::Expire, had_expiry: true, feed: None, ..*subject };
    expiry.push(&mut value, "del", &[Item::cause("expired")]);
    value
}

impl Store {
    /// Has a sweep delete the deadlines of keys that were flushed, or that no feed captures.
    pub(super) fn forget_stale_deadlines(&self) {
        let mut schedule = self.recording().deadlines();
        if schedule.may_have_any() {
            schedule.begin_sweep();
        }
        self.recording().journal.ring();
    }

    /// Records the expiry of some keys that are due.
    pub(super) async fn record_due_keys(&self) -> Result<()> {
        let due = self.recording().deadlines().due(self.now(), DUE_AT_ONCE);
        if due.is_empty() {
            return Ok(());
        }
        let mut tally = Tally::default();
        let mut db = self.db(DEADLINES, ClientId::default(), &mut tally).unnoticed();
        let mut stored = Vec::new();
        for (at, name) in &due {
            stored.push((*at, read(&mut db, name).await?));
        }
        let decoded = stored.iter().map(|(at, it)| Deadline::decode(it).filter(|it| it.at == *at));
        let deadlines: Vec<_> = decoded.flatten().collect();
        let keys = KeySet::of(deadlines.iter().map(|it| (it.expiry.database, it.expiry.key)));
        let mut transaction = Transaction::begin(self, keys).await;
        let described = &mut transaction.overlay().described;
        described.is_upkeep = true;
        let (moving, deadlines): (Vec<_>, Vec<_>) =
            deadlines.into_iter().partition(|it| self.reservations().cover(it.expiry.key));
        for Deadline { expiry, .. } in &deadlines {
            // If the key exists, the relay has yet to learn of the write that has kept it.
            if db.at(expiry.database).key_state(expiry.key).await?.is_none() {
                described.changes.extend_from_slice(expiry.encoded);
            }
        }
        transaction.commit(ClientId::default(), &mut tally).await?;
        let mut schedule = self.recording().deadlines();
        due.into_iter().for_each(|(at, name)| schedule.remove(at, name));
        if !moving.is_empty() {
            schedule.sweep_at(self.now().plus(MOVING_DELAY_MILLIS));
        }
        Ok(())
    }

    /// Schedules some of the stored deadlines, and deletes the stale ones among them.
    pub(super) async fn sweep_deadlines(&self) -> Result<()> {
        if self.recording().deadlines().sweep.is_none() {
            return Ok(());
        }
        let (mut transaction, readers) = self.begin_relaying().await;
        let Some(cursor) = self.recording().deadlines().sweep.clone() else { return Ok(()) };
        let progress = read_progress(self).await?;
        let mut found = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            // The feeds of a move arrive after its deadlines.
            let is_captured = |it: &Deadline<'_>| {
                readers.feeds_taking(&it.expiry).next().is_some()
                    || self.reservations().cover(it.expiry.key)
            };
            let deadline = Deadline::decode(entry.value);
            let at =
                deadline.filter(|it| it.is_current(&progress) && is_captured(it)).map(|it| it.at);
            found.extend(DeadlineName::try_from(key).ok().map(|name| (name, at)));
        };
        let mut tally = Tally::default();
        let mut db = self.db(DEADLINES, ClientId::default(), &mut tally);
        let next = db.sweep(&cursor, SWEPT_AT_ONCE, &mut visit).await?.next;
        for (name, _) in found.iter().filter(|(_, at)| at.is_none()) {
            transaction.overlay().add_untold(BatchOp::Delete { keyspace: DEADLINES, key: name });
        }
        shrinking(true, transaction.publish(ClientId::default(), &mut tally)).await?;
        let mut schedule = self.recording().deadlines();
        for (name, at) in found {
            at.into_iter().for_each(|at| schedule.add(at, name));
        }
        // Another sweep may have begun meanwhile.
        if schedule.sweep.as_ref() == Some(&cursor) {
            schedule.sweep = next;
        }
        Ok(())
    }
}
