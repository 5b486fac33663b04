//! Lists the keys that a feed has not seen being written: for a snapshot their values, and
//! otherwise only their expiries.
//!
//! A sweep finds the keys. A commit locks a few of them and records their values, so each has its
//! place among the changes of its key. Only the beginning and the end are stored: a cursor means
//! nothing to another engine, so the sweep begins again after a restart or a failover.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Entry, SweepCursor};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use super::reading::read_progress;
use crate::concurrency::key_name::KeyName;
use crate::datatypes::streams::feed::lagging_groups;
use crate::db;
use crate::layout::changes::{Change, Item, Op, Subject};
use crate::layout::feeds::{Feed, WhenFull};
use crate::layout::journal::{Listing, Progress};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::readers::{OpenFeed, Readers};
use crate::store::Store;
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
/// A group that acknowledges nothing for so long does not keep a snapshot from the other groups.
const STALLED_TIME: Duration = Duration::from_secs(60);

/// What is left after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unlisted {
    Nothing,
    /// Only the keys of feeds that are full, or keys that are on their way to another shard.
    Waiting,
    Keys,
}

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
    /// Lists some keys for each feed that has a listing.
    pub(super) async fn list_step(&self) -> Result<Unlisted> {
        let readers = self.readers();
        if readers.feeds.is_empty() {
            return Ok(Unlisted::Nothing);
        }
        let mut sweeps = self.recording().sweeps.lock().await;
        let listings = read_progress(self).await?.listings;
        sweeps.retain(|feed, (generation, _)| {
            listings.iter().any(|it| it.feed == *feed && it.generation == *generation)
        });
        let mut unlisted = Unlisted::Nothing;
        for listing in &listings {
            let Some(open) = readers.feeds.iter().find(|it| it.feed.id == listing.feed) else {
                continue;
            };
            let cursor = match sweeps.get(&listing.feed) {
                Some((_, Some(cursor))) => cursor.clone(),
                Some((_, None)) => continue,
                None => self.begin_listing(open, listing).await,
            };
            let is_full = listing.has_values && self.is_full(open).await?;
            let listed =
                if is_full { None } else { self.list_keys(open, listing, &cursor).await? };
            let Some(sweep) = listed else {
                sweeps.insert(listing.feed, (listing.generation, Some(cursor)));
                unlisted = unlisted.max(Unlisted::Waiting);
                continue;
            };
            if sweep.is_done() {
                self.end_listing(open, listing).await?;
            }
            sweeps.insert(listing.feed, (listing.generation, sweep.cursor().cloned()));
            unlisted = Unlisted::Keys;
        }
        Ok(unlisted)
    }

    /// Whether a snapshot waits for the consumers. Otherwise it would push its own entries out of a
    /// feed that drops some. The other half of that feed is for the writers, who never wait.
    async fn is_full(&self, open: &OpenFeed) -> Result<bool> {
        let feed = &open.feed;
        if feed.options.when_full == WhenFull::Refuse {
            return Ok(self.lookups().room(self, feed).await? <= 0);
        }
        let mut tally = Tally::default();
        let mut db = self.db(feed.database, ClientId::default(), &mut tally).unnoticed();
        let mut stream = db.read_collection(&feed.stream, Type::Stream).await?;
        let bytes_max = self.bytes_max_of_each_feed();
        let groups = lagging_groups(&mut stream, feed.options.max_len, bytes_max).await?;
        let now = self.env().clock.monotonic();
        let mut awaited = lock(&open.counters.awaited);
        awaited.retain(|id, _| groups.contains(&Some(*id)));
        for id in groups.iter().flatten() {
            awaited.entry(*id).or_insert(now);
        }
        let is_any_ready = groups.contains(&None);
        Ok(awaited.values().any(|since| !is_any_ready || now < *since + STALLED_TIME))
    }

    async fn begin_listing(&self, open: &OpenFeed, listing: &Listing) -> SweepCursor {
        open.counters.listed_keys.store(0, Ordering::Relaxed);
        if listing.has_values {
            open.counters.is_listing.store(true, Ordering::SeqCst);
            // A rename that is under way may not repeat its value.
            drop(Transaction::begin(self, KeySet::all()).await);
        }
        SweepCursor::start()
    }

    /// Returns the sweep after this step. `None` if the step must be repeated when a move has ended.
    async fn list_keys(
        &self,
        open: &OpenFeed,
        listing: &Listing,
        cursor: &SweepCursor,
    ) -> Result<Option<db::Listing>> {
        let feed = &open.feed;
        if !listing.has_values && !self.may_expire(feed.database) {
            return Ok(Some(db::Listing::default()));
        }
        let readers = self.readers();
        let slots = readers.sharding.as_ref().zip(listing.slots.as_ref());
        let selection = slots.map(|(sharding, slots)| sharding.select(slots));
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            if (listing.has_values || entry.expire_at.is_some()) && feed.covers(feed.database, key)
            {
                keys.push(key.into());
            }
        };
        let mut sweep = db::Listing::resume(cursor.clone());
        sweep.next_keys(self, feed.database, SWEPT_AT_ONCE, &mut visit).await?;
        keys.retain(|key| readers.owns(key) && !self.is_feed(feed.database, key));
        keys.retain(|key| selection.as_ref().is_none_or(|selects| selects(key)));
        if self.is_any_moving(&keys) {
            return Ok(None);
        }
        for keys in keys.chunks(LISTED_AT_ONCE) {
            if !self.record_keys(feed, listing, keys).await? {
                return Ok(None);
            }
        }
        open.counters.listed_keys.fetch_add(keys.len() as u64, Ordering::Relaxed);
        Ok(Some(sweep))
    }

    fn is_any_moving(&self, keys: &[Box<[u8]>]) -> bool {
        keys.iter().any(|key| self.reservations().cover(key))
    }

    /// Returns `false` if the keys may have been handed over.
    async fn record_keys(
        &self,
        feed: &Feed,
        listing: &Listing,
        keys: &[Box<[u8]>],
    ) -> Result<bool> {
        let database = feed.database;
        let mut tally = Tally::default();
        let mut db = self.db(database, ClientId::default(), &mut tally);
        let mut transaction =
            Transaction::begin(self, db.key_set(keys.iter().map(|it| &**it))).await;
        if self.is_any_moving(keys) {
            return Ok(false);
        }
        let described = &mut transaction.overlay().described;
        described.is_upkeep = true;
        for key in keys {
            if listing.has_values {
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
        transaction.commit(ClientId::default(), &mut tally).await.map(|()| true)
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
