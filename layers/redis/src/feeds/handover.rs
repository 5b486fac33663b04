//! What the feeds do during a move of slots: the old owner cuts them, and the new one keeps the
//! handover until it [owns](Store::follow_slots) the slots. So a move that fails leaves no entry.

use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, shrinking};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::definitions::{FeedStart, check_options};
use super::parts::{HELD_TIME, end_of};
use super::reading::read_progress;
use crate::concurrency::reservation::Selection;
use crate::db;
use crate::layout::feeds::Feed;
use crate::layout::handover::{FeedCut, Handover};
use crate::layout::journal::Listing;
use crate::layout::journal::OPERATION;
use crate::layout::keyspaces::DEADLINES;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;
use crate::write_path::transaction::{KeySet, Transaction};

const DATABASE: KeyspaceId = KeyspaceId::DEFAULT;
const UNFIT: Refusal = Refusal::text("ERR the feeds of a move do not fit its slots");
const BUSY: Refusal = Refusal::text("TRYAGAIN the shard is handing its own feeds over");

/// While it exists, the relay writes no part among its keys.
pub(crate) type Frozen = Arc<Selection>;

impl Store {
    /// Like [`relay_changes`](Self::relay_changes), but it waits while the relay is held.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn drain_journal(&self) -> Result<()> {
        let journal = &self.recording().journal;
        let end = journal.pending().end;
        loop {
            self.follow_slots().await?;
            self.relay_changes().await?;
            let pending = journal.pending();
            if pending.start >= end.min(pending.end) && !self.readers().lags_behind_slots() {
                return Ok(());
            }
            self.env().timer.sleep(HELD_TIME).await;
        }
    }

    /// Relays the last changes of some slots, whose keys are reserved and used by no command.
    /// Returns `None` if there is no feed.
    pub(crate) async fn cut_feeds(&self, slots: &str) -> Result<Option<(Handover, Frozen)>> {
        let readers = self.readers();
        let has_feeds = !readers.feeds.is_empty() || readers.failure.is_some();
        let Some(sharding) = readers.sharding.as_deref().filter(|_| has_feeds) else {
            return Ok(None);
        };
        // An eviction or a listing may have locked its keys before they were reserved.
        drop(Transaction::begin(self, KeySet::all()).await);
        self.drain_journal().await?;

        let mut tally = Tally::default();
        let mut db = self.db(DATABASE, ClientId::default(), &mut tally).unnoticed();
        let mut change = db.begin_feed_change().await?;
        let moves = sharding.select(slots);
        let listings = read_progress(self).await?.listings;
        let mut cuts = Vec::new();
        for feed in &change.feeds {
            let (last_id, groups) = end_of(&mut db, &feed.stream).await?;
            let closed = feed.streams().filter(|part| moves(part)).map(Vec::from).collect();
            let concerns = |it: &&Listing| {
                it.feed == feed.id && it.slots.as_ref().is_none_or(|it| sharding.overlap(it, slots))
            };
            let listing = listings.iter().find(concerns).map(|it| it.has_values);
            cuts.push(FeedCut { feed: Feed { closed, ..feed.clone() }, last_id, listing, groups });
        }
        let frozen = Arc::new(moves);
        self.change_readers(|readers| readers.frozen = Arc::downgrade(&frozen));
        change.shard.iter_mut().for_each(|shard| shard.departing = slots.to_owned());
        shrinking(true, change.commit(&mut db)).await?;
        Ok(Some((Handover { slots: slots.to_owned(), cuts }, frozen)))
    }

    /// Stores a handover, and creates the feeds of it that the shard lacks.
    pub(crate) async fn take_handover(
        &self,
        handover: Handover,
        arrives: &Selection,
        tally: &mut Tally,
    ) -> Result<()> {
        self.check_recordable(OPERATION)?;
        let mut db = self.db(DATABASE, ClientId::default(), tally).unnoticed();
        let mut change = db.begin_feed_change().await?;
        // A store without feeds that was opened during the move has not scheduled its deadlines.
        if change.feeds.is_empty() && self.stores_deadlines().await? {
            self.recording().deadlines().begin_sweep();
        }
        for FeedCut { feed, .. } in &handover.cuts {
            check_options(&feed.options)?;
            if feed.database != DATABASE || !feed.closed.iter().all(|part| arrives(part)) {
                return Err(UNFIT);
            }
            if change.index_of(DATABASE, &feed.name).is_ok() {
                continue;
            }
            // The new part could lie in a slot that is leaving.
            if self.readers().frozen.strong_count() > 0 {
                return Err(BUSY);
            }
            // If the shard has slots, the creation has not reached it, and may ask for a snapshot.
            change.add(&mut db, &feed.name, feed.options.clone(), FeedStart::Snapshot).await?;
        }
        change.shard.as_mut().ok_or(UNFIT)?.arriving = Some(handover);
        change.commit(&mut db).await
    }

    /// Removes the feeds of a shard without slots, which has missed the changes of their definitions.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn forget_feeds(&self, tally: &mut Tally) -> Result<()> {
        let readers = self.readers();
        if readers.sharding.is_none() || readers.feeds.is_empty() {
            return Ok(());
        }
        let mut db = self.db(DATABASE, ClientId::default(), tally).unnoticed();
        let mut change = db.begin_feed_change().await?;
        change.feeds.retain(|feed| feed.has_part);
        if let Some(shard) = &mut change.shard {
            // It belongs to a restore that has failed.
            shard.arriving.take_if(|handover| handover.slots.is_empty());
        }
        change.commit(&mut db).await
    }

    /// Whether [`forget_slots`](Self::forget_slots) may have work for the slots of these keys. The
    /// feeds need not be open.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn feeds_remember(&self, keys: &Selection) -> Result<bool> {
        if self.read_definitions().await?.shard.is_some_and(|it| it.arriving.is_some()) {
            return Ok(true);
        }
        let mut listing = db::Listing::begin();
        while self.has_keyspace(DEADLINES) && !listing.is_done() {
            let found = self.find_deadlines(&mut listing, keys).await?;
            if !found.is_empty() {
                return Ok(true);
            }
            self.pause().await;
        }
        Ok(false)
    }

    /// Removes what the feeds have of some slots that the shard does not own: the deadlines of their
    /// keys, and a handover that has not taken effect.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn forget_slots(&self, slots: &str) -> Result<()> {
        let readers = self.readers();
        let Some(sharding) = readers.sharding.as_deref().filter(|_| !slots.is_empty()) else {
            return Ok(());
        };
        // Such a part would refuse its removal.
        self.follow_slots().await?;
        let is_void = |handover: &Handover| sharding.overlap(&handover.slots, slots);
        let has_slots = self.readers().slots.is_some();
        let shard = if has_slots { self.read_definitions().await?.shard } else { None };
        if shard.and_then(|it| it.arriving).is_some_and(|it| is_void(&it)) {
            let mut tally = Tally::default();
            let mut db = self.db(DATABASE, ClientId::default(), &mut tally);
            let mut change = Box::pin(db.lock_feeds()).await?;
            change.shard.iter_mut().for_each(|it| _ = it.arriving.take_if(|it| is_void(it)));
            shrinking(true, Box::pin(change.commit(&mut db))).await?;
        }
        self.delete_deadlines(&sharding.select(slots)).await
    }
}
