//! Lists the keys that a feed has not seen being written: for a snapshot their values, and
//! otherwise only their expiries.
//!
//! A sweep finds the keys. A commit locks a few of them and records their values, so each has its
//! place among the changes of its key. A large collection takes several commits. Only the
//! beginning and the end are stored: a cursor means nothing to another engine, so the sweep begins
//! again after a restart or a failover.

use std::collections::hash_map::Entry as Place;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Entry, SweepCursor};
use ferrokit_protocol::refusal::Result;

use super::contents::is_unreadable;
use super::elements::{self, Order};
use super::pacing::Overdraft;
use super::reading::read_progress;
use crate::collection::Peeked;
use crate::concurrency::key_name::KeyName;
use crate::db::{self, Db};
use crate::layout::changes::{Change, Changes, Item, Op, Steps, Subject};
use crate::layout::header::Header;
use crate::layout::journal::{Listing, Progress};
use crate::layout::paged_strings::StringHead;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::{OpenFeed, Readers};
use crate::store::Store;
use crate::store::recording::Sweep;
use crate::write_path::transaction::{KeySet, Transaction};
use crate::write_path::{Tally, WholeKey, WholeReason};

/// The commands of [`Op::Listing`].
pub(super) const BEGIN_SNAPSHOT: &str = "snapshot";
pub(super) const BEGIN_DEADLINES: &str = "deadlines";
const END: &str = "end";
/// The note of a beginning that is only for some slots.
pub(super) const SLOTS: &str = "slots";

const SWEPT_AT_ONCE: usize = 256;
/// The keys that one commit locks.
const LISTED_AT_ONCE: usize = 32;
/// A step lists about so much. A collection that has more is listed in parts.
const STEP_BYTES: usize = 256 << 10;
/// A listing that must wait looks again after as long as it has waited, within these bounds.
const WAIT_MIN: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(100);

pub(super) fn begin(progress: &mut Progress, feed: u64, has_values: bool, slots: Option<String>) {
    progress.listings_begun += 1;
    progress.listings.retain(|it| it.feed != feed);
    progress.listings.push(Listing {
        feed,
        generation: progress.listings_begun,
        has_values,
        slots,
    });
}

/// Follows a change of [`Op::Listing`]. At the end of a snapshot, appends the marker to `made`.
pub(super) fn take_change(
    progress: &mut Progress,
    readers: &Readers,
    change: &Change<'_>,
    made: &mut Vec<u8>,
) {
    let Some(feed) = change.feed else { return };
    if change.command != END {
        // The new listing also does what is left of the one that it replaces.
        let earlier = progress.listings.iter().find(|it| it.feed == feed);
        let has_values =
            change.command == BEGIN_SNAPSHOT || earlier.is_some_and(|it| it.has_values);
        let slots = change.note(SLOTS).and_then(|slots| {
            let others = earlier.map_or(Some(""), |it| it.slots.as_deref())?;
            Some(readers.sharding.as_ref()?.union(str::from_utf8(slots).ok()?, others))
        });
        return begin(progress, feed, has_values, slots);
    }
    let is_ended = |it: &Listing| {
        it.feed == feed && change.note("generation") == Some(&it.generation.to_be_bytes())
    };
    if let Some(index) = progress.listings.iter().position(is_ended)
        && progress.listings.remove(index).has_values
    {
        Subject { op: Op::Marker, ..**change }.push(made, "snapshot-end", &[]);
    }
}

impl Store {
    /// Lists some keys for each feed that has a listing. Returns when the next step is due.
    pub(super) async fn list_step(&self) -> Result<Option<Duration>> {
        let readers = self.readers();
        if readers.feeds.is_empty() {
            return Ok(None);
        }
        let mut sweeps = self.recording().sweeps.lock().await;
        let listings = read_progress(self).await?.listings;
        sweeps.retain(|feed, sweep| {
            listings.iter().any(|it| it.feed == *feed && it.generation == sweep.generation)
        });
        let mut waits = Vec::new();
        for listing in &listings {
            let Some(open) = readers.feeds.iter().find(|it| it.feed.id == listing.feed) else {
                continue;
            };
            let sweep = match sweeps.entry(listing.feed) {
                Place::Occupied(known) if known.get().has_ended => continue,
                Place::Occupied(known) => known.into_mut(),
                Place::Vacant(place) => place.insert(self.begin_listing(open, listing).await),
            };
            let has_advanced = Box::pin(self.advance_listing(open, listing, sweep)).await?;
            let now = self.env().clock.monotonic();
            if has_advanced {
                sweep.advanced_at = now;
                waits.push(Duration::ZERO);
            } else {
                waits.push(now.saturating_sub(sweep.advanced_at).clamp(WAIT_MIN, WAIT_MAX));
            }
        }
        Ok(waits.into_iter().min())
    }

    async fn begin_listing(&self, open: &OpenFeed, listing: &Listing) -> Sweep {
        open.counters.listed_keys.store(0, Ordering::Relaxed);
        open.counters.watch.end();
        if listing.has_values {
            open.counters.is_listing.store(true, Ordering::SeqCst);
            // A rename that is under way may not repeat its value.
            drop(Transaction::begin(self, KeySet::all()).await);
        }
        Sweep {
            generation: listing.generation,
            cursor: Some(SweepCursor::start()),
            keys: Default::default(),
            position: None,
            advanced_at: self.env().clock.monotonic(),
            has_ended: false,
        }
    }

    /// Returns `false` if it waits for the consumers, or for keys that are on their way to another shard.
    async fn advance_listing(
        &self,
        open: &OpenFeed,
        listing: &Listing,
        sweep: &mut Sweep,
    ) -> Result<bool> {
        let room = match listing.has_values {
            true => self.room_for_snapshot(open).await?,
            false => Amount::UNLIMITED,
        };
        if !room.is_positive() {
            return Ok(false);
        }
        if sweep.keys.is_empty() {
            self.sweep_keys(open, listing, sweep).await?;
        }
        if sweep.keys.is_empty() && sweep.cursor.is_none() {
            open.counters.set_overdraft(Amount::default());
            self.end_listing(open, listing).await?;
            sweep.has_ended = true;
            return Ok(true);
        }
        if !listing.has_values || sweep.keys.is_empty() {
            return self.list_keys(open, listing, sweep, room).await;
        }
        let overdraft = Overdraft::begin(open);
        let room = room.least(Amount::new(SWEPT_AT_ONCE, STEP_BYTES));
        let has_advanced = self.list_keys(open, listing, sweep, room).await?;
        overdraft.end(self.room_for_snapshot(open).await?);
        Ok(has_advanced)
    }

    async fn sweep_keys(
        &self,
        open: &OpenFeed,
        listing: &Listing,
        sweep: &mut Sweep,
    ) -> Result<()> {
        let feed = &open.feed;
        if !listing.has_values && !self.may_expire(feed.database) {
            sweep.cursor = None;
        }
        let Some(cursor) = sweep.cursor.clone() else { return Ok(()) };
        let mut keys: Vec<(Box<[u8]>, usize)> = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            if (listing.has_values || entry.expire_at.is_some()) && feed.covers(feed.database, key)
            {
                keys.push((key.into(), if listing.has_values { bytes_of(entry) } else { 0 }));
            }
        };
        let mut swept = db::Listing::resume(cursor);
        swept.next_keys(self, feed.database, SWEPT_AT_ONCE, &mut visit).await?;
        let readers = self.readers();
        let slots = readers.sharding.as_ref().zip(listing.slots.as_ref());
        let selection = slots.map(|(sharding, slots)| sharding.select(slots));
        keys.retain(|(key, _)| selection.as_ref().is_none_or(|selects| selects(key)));
        sweep.keys = keys.into();
        sweep.cursor = swept.cursor().cloned();
        Ok(())
    }

    /// Lists keys that the sweep has met until the room is used up. Returns `false` at keys that may
    /// have been handed over.
    async fn list_keys(
        &self,
        open: &OpenFeed,
        listing: &Listing,
        sweep: &mut Sweep,
        mut room: Amount,
    ) -> Result<bool> {
        while room.is_positive() && !sweep.keys.is_empty() {
            let mut count = 0;
            for (_, bytes) in sweep.keys.iter().take(LISTED_AT_ONCE) {
                if count > 0 && (*bytes > STEP_BYTES || !room.is_positive()) {
                    break;
                }
                count += 1;
                room = room.minus(Amount::new(1, *bytes));
            }
            if !self.record_keys(open, listing, sweep, count).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lists the first keys of a sweep in one commit, or a part of the very first.
    async fn record_keys(
        &self,
        open: &OpenFeed,
        listing: &Listing,
        sweep: &mut Sweep,
        count: usize,
    ) -> Result<bool> {
        let feed = &open.feed;
        let database = feed.database;
        let mut keys = Vec::from_iter(sweep.keys.iter().take(count).map(|(key, _)| &**key));
        let mut tally = Tally::default();
        let mut db = self.db(database, ClientId::default(), &mut tally);
        let mut transaction = Transaction::begin(self, db.key_set(keys.iter().copied())).await;
        let readers = self.readers();
        keys.retain(|key| readers.owns(key) && !readers.is_feed(database, key));
        if keys.iter().any(|key| self.reservations().cover(key)) {
            return Ok(false);
        }
        let described = &mut transaction.overlay().described;
        described.is_upkeep = true;
        let is_large = sweep.keys.front().is_some_and(|(_, bytes)| *bytes > STEP_BYTES);
        let mut next_position = None;
        for key in &keys {
            if is_large && let Some(part) = read_part(&mut db, open, key, sweep.position).await? {
                described.changes = part.changes;
                next_position = part.next_position;
            } else if listing.has_values {
                let name = KeyName::new(database, key);
                described.listed.push(WholeKey { name, reason: WholeReason::Listed(feed.id) });
            } else if let Some(state) = db.key_state(key).await? {
                let mut subject = Subject::new(Op::Deadline, database, key);
                subject.key_type = Some(state.key_type);
                subject.expire_at = state.expire_at;
                subject.feed = Some(feed.id);
                subject.push(&mut described.changes, "", &[]);
            }
        }
        // The outcome of a failed commit is not known, so the value begins again after one.
        sweep.position = None;
        transaction.commit(ClientId::default(), &mut tally).await?;
        sweep.position = next_position;
        if next_position.is_none() {
            open.counters.watch.end();
            open.counters.listed_keys.fetch_add(keys.len() as u64, Ordering::Relaxed);
            sweep.keys.drain(..count);
        }
        Ok(true)
    }

    async fn end_listing(&self, open: &OpenFeed, listing: &Listing) -> Result<()> {
        let generation = listing.generation.to_be_bytes();
        let mut subject = Subject::new(Op::Listing, open.feed.database, &[]);
        subject.feed = Some(listing.feed);
        let mut changes = Vec::new();
        subject.push(&mut changes, END, &[Item::Note(b"generation", &generation)]);
        let (mut transaction, _) = self.begin_relaying().await;
        transaction.overlay().described.is_upkeep = true;
        transaction.overlay().described.changes = changes;
        transaction.commit(ClientId::default(), &mut Tally::default()).await?;
        open.counters.is_listing.store(false, Ordering::SeqCst);
        Ok(())
    }
}

/// About the bytes of a value. The head of a long string does not tell, so it counts as a step.
fn bytes_of(entry: Entry<'_>) -> usize {
    match StringHead::of(entry) {
        Some(_) => STEP_BYTES,
        None => entry.value.len() + Header::of(entry.value).map_or(0, |it| it.paged_bytes()),
    }
}

/// Some elements of a value.
struct Part {
    changes: Vec<u8>,
    next_position: Option<u64>,
}

/// `None` if the value must be listed whole. The caller holds the key.
async fn read_part(
    db: &mut Db<'_>,
    open: &OpenFeed,
    key: &[u8],
    position: Option<u64>,
) -> Result<Option<Part>> {
    if position.is_some() && !open.counters.watch.is_on() {
        return Ok(None);
    }
    match try_read_part(&mut db.at(db.keyspace).unnoticed(), open, key, position).await {
        // The listing of the whole value tells the consumers of that.
        Err(refusal) if is_unreadable(&refusal) => Ok(None),
        read => read,
    }
}

async fn try_read_part(
    db: &mut Db<'_>,
    open: &OpenFeed,
    key: &[u8],
    position: Option<u64>,
) -> Result<Option<Part>> {
    let Some(state) = db.key_state(key).await? else { return Ok(None) };
    let op = if position.is_none() { Op::Read } else { Op::Update };
    let mut subject = Subject::new(op, db.keyspace, key);
    subject.feed = Some(open.feed.id);
    subject.key_type = Some(state.key_type);
    subject.expire_at = state.expire_at;
    let Some(Peeked::Collection(mut collection)) = db.peek_any(key).await? else { return Ok(None) };
    let kind = collection.kind();
    if !elements::has_parts(&collection) {
        return Ok(None);
    }
    let mut steps = Steps::default();
    let mut next_position = Some(position.unwrap_or(0));
    while let Some(position) = next_position.filter(|_| steps.bytes() < STEP_BYTES / 4) {
        next_position =
            elements::read(&mut collection, position, Order::ByHash, &mut steps).await?;
    }
    let mut changes = Vec::new();
    subject.push_steps(&mut changes, &steps);
    let bytes_max = collection.store().change_bytes_max(1);
    if Changes::new(&changes).any(|change| change.encoded.len() > bytes_max) {
        // The listing of the whole value skips it, if the feed cannot take that element.
        return Ok(None);
    }
    if position.is_none() {
        let witness = match elements::has_names(kind).then(|| elements::lasting_name(&changes)) {
            Some(None) => return Ok(None),
            witness => witness.flatten().map(Vec::from),
        };
        open.counters.watch.begin(key, witness);
    }
    Ok(Some(Part { changes, next_position }))
}
