//! The parts of the feeds on one shard of a cluster. `layers/slots/docs/design.md` has the design.
//!
//! A part is a stream in a slot of the shard. When the shard's slots have changed, one transaction
//! follows that: it appends the markers, and opens and closes parts. The relay waits for it.

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{KeyspaceId, shrinking};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::definitions::FeedChange;
use super::markers::{self, Marker, Parent};
use crate::concurrency::Boxed;
use crate::concurrency::reservation::Selection;
use crate::datatypes::streams::GroupPosition;
use crate::datatypes::streams::transfer::Counters;
use crate::db::Db;
use crate::layout::feeds::{Feed, WhenFull};
use crate::layout::handover::{FeedCut, Handover};
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::OpenFeed;
use crate::listeners::sharding::Sharding;
use crate::store::Store;
use crate::write_path::Tally;

/// Nothing tells when the relay may go on, so it looks this often.
pub(super) const HELD_TIME: Duration = Duration::from_millis(5);
/// The closed parts of a feed are looked at this often.
pub(super) const PRUNING_PERIOD: Duration = Duration::from_secs(1);
/// A feed that drops entries keeps so many on a shard.
const CLOSED_PARTS_MAX: usize = 64;
/// One of about 16,384 tags lies in a given slot.
const TAGS_TRIED_MAX: u64 = 1 << 20;
const FROM_START: GroupPosition =
    GroupPosition { last_id: Some(StreamId::MIN), entries_read: Some(0) };

/// How the slots of the shard have changed.
struct Shift<'a> {
    sharding: &'a dyn Sharding,
    owned: String,
    owns: Selection,
    gained: String,
    /// The keys that were handed over, if they are gone.
    departed: Selection,
    handover: Option<Handover>,
}

impl Store {
    /// Makes the store a shard, whose feeds have parts. Call it before the first write, and before
    /// [`run_feeds`](Self::run_feeds).
    pub fn set_sharding(&self, sharding: Arc<dyn Sharding>) {
        self.change_readers(|readers| {
            readers.sharding = Some(sharding);
            readers.set_slots(readers.slots.clone());
        });
    }

    /// Brings the parts of the feeds into line with the slots that the shard owns. Call it before new
    /// slots are served, and before the keys of lost ones are removed.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn follow_slots(&self) -> Result<()> {
        let readers = self.readers();
        let Some(sharding) = readers.sharding.as_deref() else { return Ok(()) };
        if self.is_replica() || readers.failure.is_none() && !readers.lags_behind_slots() {
            return Ok(());
        }
        self.shift_parts(sharding).await
    }

    fn shift_parts<'a>(&'a self, sharding: &'a dyn Sharding) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut tally = Tally::default();
            let mut db = self.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally).unnoticed();
            let mut change = Box::pin(db.lock_feeds()).await?;
            let Some(shift) = change.take_shift(sharding) else { return Ok(()) };
            Box::pin(change.follow(&mut db, &shift)).await?;
            // The purge that frees a full device waits for this.
            shrinking(true, Box::pin(change.commit(&mut db))).await?;
            Ok(self.committed(tally.ticket).await?)
        })
    }

    /// Removes the closed parts that are consumed, or that exceed the retention of their feed.
    pub(super) async fn prune_parts(&self) -> Result<()> {
        let now = self.env().clock.monotonic().as_millis() as u64;
        let readers = self.readers();
        for open in readers.feeds.iter().filter(|it| !it.feed.closed.is_empty()) {
            let next = &open.counters.next_pruning_ms;
            if now < next.load(Ordering::Relaxed) {
                continue;
            }
            next.store(now + PRUNING_PERIOD.as_millis() as u64, Ordering::Relaxed);
            if !self.needless_parts(&open.feed).await?.is_empty() {
                Box::pin(self.remove_needless_parts(open)).await?;
            }
        }
        Ok(())
    }

    /// Each comes with the number of its entries that a group has not acknowledged.
    async fn needless_parts(&self, feed: &Feed) -> Result<Vec<(Vec<u8>, usize)>> {
        let may_drop = feed.options.when_full == WhenFull::Drop;
        let mut needless = Vec::new();
        let mut kept_parts = 0;
        let mut room = self.limits_of(feed);
        let oldest_ms = feed.options.max_age_ms().map_or(0, |age| self.now().0.saturating_sub(age));
        for part in feed.closed.iter().rev() {
            let (backlog, counters, size) = self.read_backlog(feed.database, part).await?;
            let rest = room.minus(Amount::new(size.len, size.entry_bytes));
            let exceeds = kept_parts == CLOSED_PARTS_MAX
                || kept_parts > 0 && (rest.entries < 0 || rest.bytes < 0)
                || counters.last_id.millis < oldest_ms;
            if backlog.len > 0 && !(may_drop && exceeds) {
                kept_parts += 1;
                room = rest;
            } else if !self.reservations().cover(part) {
                needless.push((part.clone(), backlog.len));
            }
        }
        Ok(needless)
    }

    async fn remove_needless_parts(&self, open: &OpenFeed) -> Result<()> {
        let mut tally = Tally::default();
        let mut db = self.db(open.feed.database, ClientId::default(), &mut tally).unnoticed();
        let mut change = db.lock_feeds().await?;
        let Ok(index) = change.index_of(open.feed.database, &open.feed.name) else { return Ok(()) };
        if self.readers().is_relay_held() {
            return Ok(());
        }
        let (parts, unread): (Vec<_>, Vec<_>) =
            self.needless_parts(&change.feeds[index]).await?.into_iter().unzip();
        change.feeds[index].closed.retain(|part| !parts.contains(part));
        change.delete_parts(&mut db, parts.iter().map(Vec::as_slice)).await?;
        shrinking(true, change.commit(&mut db)).await?;
        let dropped = unread.into_iter().sum::<usize>() as u64;
        open.counters.dropped_entries.fetch_add(dropped, Ordering::Relaxed);
        Ok(())
    }
}

impl FeedChange<'_> {
    /// Gives a feed a part in one of the shard's slots, unless the shard has none.
    pub(super) async fn open_part(
        &mut self,
        db: &mut Db<'_>,
        feed: &mut Feed,
        markers: &[Marker],
        groups: &[Vec<u8>],
    ) -> Result<()> {
        feed.has_part = false;
        let sharding = self.store.readers().sharding.clone();
        let Some((sharding, shard)) = sharding.zip(self.shard.as_ref()) else { return Ok(()) };
        if shard.slots.is_empty() {
            return Ok(());
        }
        let random = self.store.env().random.next_u64();
        feed.stream = key_of_part(&feed.name, &sharding.select(&shard.slots), random)?;
        feed.has_part = true;
        let mut db = db.at(feed.database).inside(self.transaction.overlay());
        markers::append(&mut db, feed, &feed.stream, markers).await?;
        for group in groups {
            db.stream_create_group(&feed.stream, group, FROM_START, false).await?;
        }
        Ok(())
    }

    /// `None` if the slots are the same, or if the outcome of a handover from here is still open.
    fn take_shift<'a>(&mut self, sharding: &'a dyn Sharding) -> Option<Shift<'a>> {
        let readers = self.store.readers();
        let shard = self.shard.as_mut().filter(|_| readers.lags_behind_slots())?;
        let owned = sharding.owned();
        if readers.frozen.strong_count() > 0 && sharding.overlap(&shard.departing, &owned) {
            return None;
        }
        let before = replace(&mut shard.slots, owned.clone());
        let has_lost = !sharding.without(&before, &owned).is_empty();
        let departed = if has_lost { take(&mut shard.departing) } else { String::new() };
        Some(Shift {
            sharding,
            owns: sharding.select(&owned),
            gained: sharding.without(&owned, &before),
            departed: sharding.select(&departed),
            handover: shard.arriving.take_if(|it| sharding.without(&it.slots, &owned).is_empty()),
            owned,
        })
    }

    async fn follow(&mut self, db: &mut Db<'_>, shift: &Shift<'_>) -> Result<()> {
        let mut cuts: Vec<&FeedCut> = shift.handover.iter().flat_map(|it| &it.cuts).collect();
        for mut feed in take(&mut self.feeds) {
            let own = Vec::from_iter(cuts.extract_if(.., |cut| cut.feed.name == feed.name));
            self.follow_in(db, &mut feed, shift, &own).await?;
            self.feeds.push(feed);
        }
        // These feeds were dropped here during the move.
        let parts = cuts.iter().flat_map(|cut| &cut.feed.closed).map(Vec::as_slice);
        db.at(KeyspaceId::DEFAULT)
            .inside(self.transaction.overlay())
            .delete(&Vec::from_iter(parts))
            .await?;
        Ok(())
    }

    async fn follow_in(
        &mut self,
        db: &mut Db<'_>,
        feed: &mut Feed,
        shift: &Shift<'_>,
        cuts: &[&FeedCut],
    ) -> Result<()> {
        let Shift { sharding, owned, owns, gained, departed, handover } = shift;
        let mut markers = Vec::new();
        let groups = BTreeSet::from_iter(cuts.iter().flat_map(|cut| &cut.groups));
        let mut groups = Vec::from_iter(groups.into_iter().cloned());
        // No part has the earlier changes of these slots.
        let mut unknown = gained.clone();
        feed.closed.retain(|part| owns(part));
        if feed.has_part && !owns(&feed.stream) {
            feed.has_part = false;
            let kept = sharding.without(owned, gained);
            let id;
            (id, groups) = end_of(&mut db.at(feed.database), &feed.stream).await?;
            if departed(&feed.stream) {
                let parent = Some(Parent { part: feed.stream.clone(), id });
                markers.push(Marker::SlotsIn { slots: kept, parent });
            } else {
                unknown = owned.clone();
            }
        }
        if let Some(Handover { slots, .. }) = handover.as_ref().filter(|_| !cuts.is_empty()) {
            unknown = sharding.without(&unknown, slots);
            let slots = if slots.is_empty() { gained } else { slots };
            for cut in cuts {
                markers.extend(self.take_cut(db, feed, cut, slots).await?);
            }
        }
        if !unknown.is_empty() {
            self.list_slots(feed, true, &unknown);
            markers.push(Marker::SlotsIn { slots: unknown.clone(), parent: None });
            markers.push(Marker::Reset { slots: unknown });
        }
        if !feed.has_part {
            return self.open_part(db, feed, &markers, &groups).await;
        }
        if markers.is_empty() {
            return Ok(());
        }
        let mut db = db.at(feed.database).inside(self.transaction.overlay());
        markers::append(&mut db, feed, &feed.stream, &markers).await
    }

    /// Takes over the parts that have arrived. Returns the marker for the shard's own.
    async fn take_cut(
        &mut self,
        db: &mut Db<'_>,
        feed: &mut Feed,
        cut: &FeedCut,
        slots: &str,
    ) -> Result<Option<Marker>> {
        let Feed { stream: parent, closed, .. } = &cut.feed;
        feed.closed.extend_from_slice(closed);
        if closed.contains(parent) {
            let mut db = db.at(feed.database).inside(self.transaction.overlay());
            markers::append(&mut db, feed, parent, &[Marker::End]).await?;
        }
        if let Some(has_values) = cut.listing {
            self.list_slots(feed, has_values, slots);
        }
        let parent = Some(Parent { part: parent.clone(), id: cut.last_id });
        Ok(cut.feed.has_part.then(|| Marker::SlotsIn { slots: slots.to_owned(), parent }))
    }
}

/// The last id of a part, and the names of its groups.
pub(crate) fn end_of<'a>(
    db: &'a mut Db<'_>,
    part: &'a [u8],
) -> Boxed<'a, (StreamId, Vec<Vec<u8>>)> {
    Box::pin(async move {
        let stream = db.read_collection(part, Type::Stream).await?;
        let last_id = Counters::of(&stream)?.last_id;
        let exists = stream.exists();
        drop(stream);
        let groups = if exists { db.stream_groups(part).await? } else { Vec::new() };
        Ok((last_id, groups.into_iter().map(|group| group.name).collect()))
    })
}

/// The tag is random, so that no two parts ever have one key.
fn key_of_part(name: &[u8], owns: &Selection, random: u64) -> Result<Vec<u8>> {
    let key_with = |number: u64| {
        let tag = format!("{{{:016x}}}", random.wrapping_add(number)).into_bytes();
        // Only the first brace of a key begins a tag.
        if name.contains(&b'{') { [&tag, name].concat() } else { [name, &tag].concat() }
    };
    let key = (0..TAGS_TRIED_MAX).map(key_with).find(|key| owns(key));
    key.ok_or(Refusal::text("ERR no key for the part of a feed lies in the shard's slots"))
}
