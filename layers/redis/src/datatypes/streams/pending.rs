//! The pending entries of a stream: those that were delivered and are not yet acknowledged.
//!
//! Each has two keys in one tree, and may have one in the [queue] of its group. A released entry
//! has the consumer 0, and lacks the second key.
//!
//! ```text
//! group id     -> consumer delivered_at count [place]        numbers are unsigned LEB128
//! consumer id  -> nothing
//! ```

use std::collections::BTreeMap;
use std::collections::hash_map::{Entry, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use ferrokit_primitives::leb128;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;

use super::PENDING;
use super::directory::{Consumer, ELEMENTS_PER_SEARCH, Owner, collect, encode};
use super::queue::{self, Lane};
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

/// How many pending entries a cursor reads at a time. Each batch takes three descents, so a long walk
/// reads as many as it has passed.
const BATCH_MIN: usize = 32;
const BATCH_MAX: usize = 512;

/// The last delivery of a pending entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Delivery {
    /// The id of the entry.
    pub id: StreamId,
    /// When it was delivered.
    pub delivered_at: u64,
    /// How often it has been delivered.
    pub count: u64,
}

impl Delivery {
    /// Returns the milliseconds since the delivery.
    pub fn idle_ms(self, now: u64) -> u64 {
        now.saturating_sub(self.delivered_at)
    }

    /// The count after one more delivery. That of `XNACK ... FATAL` stays.
    pub(super) fn next_count(self) -> u64 {
        if self.count == i64::MAX.cast_unsigned() { self.count } else { self.count.wrapping_add(1) }
    }
}

/// A pending entry with its consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingEntry {
    /// The name of the consumer.
    pub consumer: Arc<[u8]>,
    /// The last delivery.
    pub delivery: Delivery,
}

impl PendingEntry {
    /// Whether XNACK has released it, so that no consumer has it.
    pub fn is_released(&self) -> bool {
        self.consumer.is_empty() && self.delivery.delivered_at == 0
    }
}

/// Which pending entries XPENDING returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingFilter {
    /// Their ids.
    pub ids: RangeInclusive<StreamId>,
    /// The least time since their delivery.
    pub idle_ms_min: u64,
    /// The most entries to return.
    pub count: usize,
}

impl PendingFilter {
    /// Finds the `count` entries with the lowest ids.
    pub const fn first(count: usize) -> Self {
        Self { ids: StreamId::MIN..=StreamId::MAX, idle_ms_min: 0, count }
    }
}

/// A pending entry as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pending {
    pub(super) consumer: Owner,
    pub(super) delivery: Delivery,
    /// Orders the entries of a queue that have the same time. 0 if the entry has got none.
    pub(super) place: u64,
}

impl Pending {
    pub(super) fn new(consumer: Owner, delivery: Delivery) -> Self {
        Self { consumer, delivery, place: 0 }
    }

    pub(super) fn released(id: StreamId, count: u64) -> Self {
        Self::new(Owner::STREAM, Delivery { id, delivered_at: 0, count })
    }

    pub(super) fn is_released(self) -> bool {
        self.consumer == Owner::STREAM
    }

    /// Whether it was delivered at least so long ago. A released entry always was.
    pub(super) fn is_idle_for(self, idle_ms_min: u64, now: u64) -> bool {
        self.is_released() || self.delivery.idle_ms(now) >= idle_ms_min
    }

    pub(super) async fn find(
        stream: &mut Collection<'_>,
        group: Owner,
        id: StreamId,
    ) -> Result<Option<Self>> {
        let key = group.key(&id.key());
        let Some(value) = PENDING.get(stream, &key).await? else { return Ok(None) };
        Self::decode(&key, value).map(Some).ok_or_else(|| stream.damaged())
    }

    /// Stores this in place of `old`, which is what the group has had for the id.
    pub(super) async fn save(
        self,
        stream: &mut Collection<'_>,
        group: Owner,
        old: Option<Self>,
    ) -> Result<()> {
        if let Some(old) = old.filter(|old| queue::holds(stream, *old)) {
            Box::pin(queue::remove(stream, group, old)).await?;
        }
        let place = match queue::holds(stream, self) {
            true => Some(Box::pin(queue::add(stream, group, self)).await?),
            false => None,
        };
        let Delivery { id, delivered_at, count } = self.delivery;
        let id = id.key();
        let value = encode(&[self.consumer.0, delivered_at, count], place);
        PENDING.put(stream, &group.key(&id), &value).await?;
        if old.is_some_and(|old| old.consumer == self.consumer) {
            return Ok(());
        }
        if let Some(old) = old.filter(|old| !old.is_released()) {
            PENDING.remove(stream, &old.consumer.key(&id)).await?;
        }
        if !self.is_released() {
            PENDING.put(stream, &self.consumer.key(&id), &[]).await?;
        }
        Ok(())
    }

    pub(super) async fn remove(self, stream: &mut Collection<'_>, group: Owner) -> Result<()> {
        if queue::holds(stream, self) {
            Box::pin(queue::remove(stream, group, self)).await?;
        }
        let id = self.delivery.id.key();
        PENDING.remove(stream, &group.key(&id)).await?;
        if !self.is_released() {
            PENDING.remove(stream, &self.consumer.key(&id)).await?;
        }
        Ok(())
    }

    fn decode(key: &[u8], mut value: &[u8]) -> Option<Self> {
        let mut next = || leb128::take(&mut value);
        Some(Self {
            consumer: Owner(next()?),
            delivery: Delivery {
                id: StreamId::of_key(key)?,
                delivered_at: next()?,
                count: next()?,
            },
            place: next().unwrap_or(0),
        })
    }
}

/// Walks through pending entries in the order of their ids. The caller may change or remove those
/// that it has got.
pub(super) struct Cursor {
    group: Owner,
    /// The group itself, or one of its consumers.
    owner: Owner,
    /// Where the next batch begins. `None` after the last one.
    next_id: Option<StreamId>,
    /// The keys of a consumer give only the ids.
    batch: std::vec::IntoIter<(StreamId, Option<Pending>)>,
    done: usize,
}

impl Cursor {
    pub(super) fn new(group: Owner, owner: Owner, first_id: StreamId) -> Self {
        Self { group, owner, next_id: Some(first_id), batch: Vec::new().into_iter(), done: 0 }
    }

    pub(crate) async fn next(&mut self, stream: &mut Collection<'_>) -> Result<Option<Pending>> {
        if self.batch.as_slice().is_empty() {
            self.read_batch(stream).await?;
        }
        stream.pace(self.done).await;
        self.done += 1;
        match self.batch.next() {
            None => Ok(None),
            Some((_, Some(pending))) => Ok(Some(pending)),
            Some((id, None)) => {
                let pending = Pending::find(stream, self.group, id).await?;
                pending.map(Some).ok_or_else(|| stream.damaged())
            }
        }
    }

    async fn read_batch(&mut self, stream: &mut Collection<'_>) -> Result<()> {
        let Some(first_id) = self.next_id else { return Ok(()) };
        let (start, _) = PENDING.rank(stream, &self.owner.key(&first_id.key())).await?;
        let (end, has_max) = PENDING.rank(stream, &self.owner.key(&StreamId::MAX.key())).await?;
        let count = self.done.clamp(BATCH_MIN, BATCH_MAX);
        let ranks = start..(end + usize::from(has_max)).min(start + count);
        let batch: Vec<(StreamId, Option<Pending>)> = collect(stream, PENDING, ranks, |it| {
            Some((StreamId::of_key(it.key)?, Pending::decode(it.key, it.value)))
        })
        .await?;
        self.next_id = batch.get(count - 1).and_then(|(id, _)| id.successor());
        self.batch = batch.into_iter();
        Ok(())
    }
}

/// Returns pending entries of `owner`, which is the group or one of its consumers.
pub(super) async fn list(
    stream: &mut Collection<'_>,
    group: Owner,
    owner: Owner,
    filter: PendingFilter,
) -> Result<Vec<PendingEntry>> {
    let mut cursor = Cursor::new(group, owner, *filter.ids.start());
    let now = stream.timestamp().0;
    let mut found = Vec::new();
    let mut memory = Holding::default();
    let mut names = HashMap::<Owner, Arc<[u8]>>::from([(Owner::STREAM, Arc::default())]);
    while found.len() < filter.count
        && let Some(pending @ Pending { consumer, delivery, .. }) = cursor.next(stream).await?
        && filter.ids.contains(&delivery.id)
    {
        if pending.is_idle_for(filter.idle_ms_min, now) {
            let name = match names.entry(consumer) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => place.insert(Consumer::name_of(stream, consumer).await?),
            };
            memory.add(2 * size_of::<PendingEntry>())?;
            found.push(PendingEntry { consumer: Arc::clone(name), delivery });
        }
    }
    Ok(found)
}

/// Counts the pending entries of each consumer that has some, in one walk. Returns `None` if a search
/// for each of the group's consumers is cheaper.
pub(super) async fn count_by_consumer(
    stream: &mut Collection<'_>,
    group: Owner,
    consumer_count: usize,
) -> Result<Option<BTreeMap<Owner, usize>>> {
    let ranks = group.ranks(stream, PENDING).await?;
    if ranks.len() > consumer_count * ELEMENTS_PER_SEARCH {
        return Ok(None);
    }
    let owners = collect(stream, PENDING, ranks, |mut it| leb128::take(&mut it.value).map(Owner));
    let mut counts = BTreeMap::<Owner, usize>::new();
    owners.await?.into_iter().for_each(|owner| *counts.entry(owner).or_default() += 1);
    counts.remove(&Owner::STREAM);
    Ok(Some(counts))
}

/// Returns the first `count` pending entries of a consumer.
pub(super) async fn deliveries(
    stream: &mut Collection<'_>,
    group: Owner,
    consumer: Owner,
    count: usize,
) -> Result<Vec<Delivery>> {
    let found = list(stream, group, consumer, PendingFilter::first(count)).await?;
    Ok(found.into_iter().map(|entry| entry.delivery).collect())
}

/// Returns the released entries of a group, in the order of their release.
pub(super) async fn released(stream: &mut Collection<'_>, group: Owner) -> Result<Vec<Delivery>> {
    let mut all = Vec::new();
    for rank in queue::ranks(stream, group, Lane::Released).await? {
        all.push(queue::at(stream, group, rank).await?.delivery);
        stream.pace(all.len()).await;
    }
    Ok(all)
}
