//! The relay: moves records from the journal into the streams of the feeds.
//!
//! A step is one transaction. It appends the entries, deletes their records, and stores its
//! progress. So each change is appended once, whichever task runs the next step, and after any crash.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{BatchOp, UnixMillis};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use super::deadlines::DeadlineChanges;
use super::entry::{EntryFields, Place};
use super::listing;
use super::reading::{Budget, Excerpt, Reader, read_progress};
use crate::concurrency::Boxed;
use crate::datatypes::streams::feed::Appender;
use crate::db::Db;
use crate::layout::changes::{Change, Changes, Item, Op, Subject};
use crate::layout::journal::{PROGRESS_KEY, Progress};
use crate::layout::keyspaces::JOURNAL;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::readers::{OpenFeed, Readers};
use crate::store::Store;
use crate::write_path::transaction::{KeySet, Transaction};
use crate::write_path::{Tally, is_too_large};

/// The consumers of a feed wait for a step, so it is short.
const STEP_BUDGET: Budget = Budget { count: 512, bytes: 512 << 10 };

/// About what a stream stores for an entry and for a field, beside the names and values.
const ENTRY_BYTES: usize = 20;
const FIELD_BYTES: usize = 2;

/// A change that becomes an entry of the feeds that take it.
struct Relayed<'a> {
    number: u64,
    time: UnixMillis,
    /// It is owned if the relay has made it.
    encoded: Cow<'a, [u8]>,
}

impl Store {
    /// Appends the changes of all commits that have ended to their feeds. A reader calls this in
    /// order to see them at once. It must hold no key. It does not wait for a move of slots that
    /// holds the relay.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn relay_changes(&self) -> Result<()> {
        let journal = &self.recording().journal;
        let end = journal.pending().end;
        loop {
            let pending = journal.pending();
            // The store may have become a replica, whose journal is empty.
            if pending.start >= end.min(pending.end) || self.readers().is_relay_held() {
                return Ok(());
            }
            let rung = journal.listen();
            if journal.has_settled() {
                drop(rung);
                self.relay_step().await?;
                self.pause().await;
            } else if journal.pending() == pending {
                rung.await;
            }
        }
    }

    pub(super) fn relay_step(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let of_each_feed = self.relayed_bytes_max() / self.readers().feeds.len().max(1);
            let mut budget = Budget { bytes: STEP_BUDGET.bytes.min(of_each_feed), ..STEP_BUDGET };
            loop {
                match self.relay_within(budget).await {
                    Err(refusal) if is_too_large(&refusal) && budget.count > 1 => budget.count /= 2,
                    relayed => return relayed,
                }
            }
        })
    }

    /// Locks the progress, which keeps other steps away, and the streams of all feeds.
    pub(super) async fn begin_relaying(&self) -> (Transaction<'_>, Arc<Readers>) {
        loop {
            let readers = self.readers();
            let streams = readers.feeds.iter().map(|it| (it.feed.database, &*it.feed.stream));
            let keys = KeySet::of(streams.chain([(JOURNAL, PROGRESS_KEY)]));
            let transaction = Transaction::begin(self, keys).await;
            if Arc::ptr_eq(&readers, &self.readers()) {
                let level = self.logged(&self.write_options(None)).durability;
                return (transaction.with_durability(level), readers);
            }
        }
    }

    async fn relay_within(&self, budget: Budget) -> Result<()> {
        let (mut transaction, readers) = self.begin_relaying().await;
        let journal = &self.recording().journal;
        if let Some(failure) = &readers.failure {
            return Err(failure.clone());
        }
        if !journal.has_settled() {
            return Ok(());
        }
        let mut progress = read_progress(self).await?;
        let overlay = transaction.overlay();
        let reader =
            Reader { store: self, overlay, progress: &mut progress, budget, excerpts: Vec::new() };
        let excerpts = reader.read().await?;
        // Only now, because a record that was read may be of a slot that has just arrived.
        if readers.is_relay_held() {
            return Ok(());
        }

        let mut tally = Tally::default();
        let db = self.db(JOURNAL, ClientId::default(), &mut tally);
        let mut db = db.unnoticed().inside(transaction.overlay());
        let mut step = Step {
            readers: &readers,
            progress: &mut progress,
            deadlines: DeadlineChanges::default(),
            relayed: Vec::new(),
        };
        for excerpt in &excerpts {
            for change in excerpt.changes() {
                step.take(&mut db, excerpt, change).await?;
            }
        }
        let Step { deadlines, relayed, .. } = step;
        let mut dropped = Vec::new();
        for open in &readers.feeds {
            dropped.push(append(db.at(open.feed.database), open, &relayed).await?);
        }

        progress.listings.retain(|it| readers.feeds.iter().any(|open| open.feed.id == it.feed));
        let value = &progress.encode();
        let put = BatchOp::Put { keyspace: JOURNAL, key: PROGRESS_KEY, value, expire_at: None };
        transaction.overlay().add_untold(put);
        deadlines.set_timers(self, (transaction.overlay(), &progress), &mut tally).await?;
        transaction.publish(ClientId::default(), &mut tally).await?;
        journal.forget_below(progress.number);
        deadlines.committed(self);
        for (open, dropped) in readers.feeds.iter().zip(dropped) {
            open.counters.dropped_entries.fetch_add(dropped as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Decides what the changes of one step mean.
struct Step<'a, 'e> {
    readers: &'a Readers,
    progress: &'a mut Progress,
    deadlines: DeadlineChanges,
    relayed: Vec<Relayed<'e>>,
}

impl<'e> Step<'_, 'e> {
    async fn take(&mut self, db: &mut Db<'_>, of: &Excerpt, change: Change<'e>) -> Result<()> {
        let mut made = Vec::new();
        let mut is_entry = true;
        match change.op {
            // The store's own work has changed a key that is not, or no longer, the shard's.
            op if op.has_key() && !self.readers.owns(change.key) => return Ok(()),
            // It was written before its shard knew it as a part.
            op if op.has_key() && self.readers.is_feed(change.database, change.key) => {
                return Ok(());
            }
            Op::Listing => {
                is_entry = false;
                listing::take_change(self.progress, self.readers, &change, &mut made);
            }
            Op::Truncate | Op::Swap if change.feed.is_none() => {
                let flushes = self.progress.flushes.get_mut(change.database.0 as usize);
                flushes.into_iter().for_each(|count| *count += 1);
                self.deadlines.has_stale = true;
                if change.op == Op::Swap {
                    is_entry = false;
                    self.take_swap(&change, of.number, &mut made);
                }
            }
            Op::Truncate | Op::Swap | Op::Marker => {}
            Op::Create | Op::Update | Op::Delete | Op::Read | Op::Expire | Op::Deadline => {
                is_entry = !matches!(change.op, Op::Expire | Op::Deadline);
                if DeadlineChanges::concern(db.store, &change) {
                    let is_captured = self.readers.feeds_taking(&change).next().is_some();
                    let seen = (&change, of.time, is_captured);
                    made = self.deadlines.take(db, self.progress, seen).await?;
                }
            }
        }
        if change.op == Op::Truncate
            && let Some(slots) = self.readers.sharding.as_ref().and(self.readers.slots.as_ref())
        {
            is_entry = false;
            let items = change.items().chain([Item::Note(b"slots", slots.as_bytes())]);
            change.push(&mut made, change.command, &Vec::from_iter(items));
        }
        let relayed = |encoded| Relayed { number: of.number, time: of.time, encoded };
        if !made.is_empty() {
            self.relayed.push(relayed(Cow::Owned(made)));
        }
        if is_entry {
            self.relayed.push(relayed(Cow::Borrowed(change.encoded)));
        }
        Ok(())
    }

    /// To a feed, a swap is a flush and a new snapshot.
    fn take_swap(&mut self, change: &Change<'_>, number: u64, made: &mut Vec<u8>) {
        Subject::new(Op::Truncate, change.database, &[]).push(
            made,
            "flushdb",
            &[Item::cause("swap")],
        );
        for open in self.readers.feeds_taking(change).filter(|it| it.feed.since <= number) {
            listing::begin(self.progress, open.feed.id, true, None);
        }
    }
}

/// Appends the changes that a feed takes, and trims it. Returns how many entries it has dropped that
/// a group had not acknowledged.
async fn append(mut db: Db<'_>, open: &OpenFeed, relayed: &[Relayed<'_>]) -> Result<usize> {
    let OpenFeed { feed, .. } = open;
    let recent = relayed.iter().filter(|it| it.number >= feed.since);
    let changes = recent.filter_map(|it| Some((it, Changes::new(&it.encoded).next()?)));
    let taken: Vec<_> = changes.filter(|(_, change)| open.takes(change)).collect();
    if taken.is_empty() || !feed.has_part {
        return Ok(0);
    }
    let store = db.store;
    let mut stream = db.write_collection(&feed.stream, Type::Stream).await?;
    let mut appender = Appender::new(&mut stream)?;
    open.follow(appender.size());
    let mut buffer = Vec::new();
    for (Relayed { number, time, .. }, change) in &taken {
        let sequence = appender.entries_added() + 1;
        let place = Place { time: *time, transaction: *number, sequence };
        let fields = EntryFields::new(&mut buffer, change, place, feed.options.has_old_values);
        let pairs = fields.pairs();
        appender.append(time.0, &pairs).await?;
        let bytes = pairs.iter().map(|(name, value)| name.len() + value.len() + FIELD_BYTES);
        lock(&open.counters.ledger).push(ENTRY_BYTES + bytes.sum::<usize>());
    }
    let dropped = store.retain(open, &mut appender).await?;
    appender.commit().await?;
    Ok(dropped)
}
