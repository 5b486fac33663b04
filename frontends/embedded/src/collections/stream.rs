//! [`Stream`]: the handle of a stream.

use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::streams::{AddOptions, EntryRef, NewId, ReadItem, Threshold, Trim};
use ferrokit_redis::{Awaited, End, Refusal, Type};

use super::elements::{Cursor, Elements};
use super::target::{Target, boxed, on};
use super::wait::{AT_ONCE, Wait};
use super::{Group, GroupInfo, StreamId, pairs};
use crate::Result;
use crate::operations::owned;

/// A log of entries with ascending ids. The [module](super) describes errors and waiting.
#[derive(Debug, Clone)]
pub struct Stream<'a>(pub(super) Target<'a>);

/// An entry of a [`Stream`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamEntry {
    /// Its id.
    pub id: StreamId,
    /// Its fields with their values. Empty for a pending entry that the stream no longer has.
    pub fields: Vec<(Bytes, Bytes)>,
}

impl<'a> Stream<'a> {
    /// The number of entries.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| db.stream_len(key))
    }

    /// Whether the stream is empty or absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Appends an entry, and returns its id. An entry without fields is `Refused`.
    pub async fn add(
        &self,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<StreamId> {
        let fields = Vec::from_iter(fields);
        self.append(&pairs(&fields), AddOptions::default()).await
    }

    /// Like [`add`](Self::add), with a given id. It is `Refused` unless it is above the last one.
    pub async fn add_with_id(
        &self,
        id: StreamId,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<()> {
        let fields = Vec::from_iter(fields);
        let options = AddOptions { id: NewId::Exactly(id), ..AddOptions::default() };
        self.append(&pairs(&fields), options).await.map(drop)
    }

    /// [`add`](Self::add) and [`trim`](Self::trim) in one write.
    pub async fn add_capped(
        &self,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
        len_max: usize,
    ) -> Result<StreamId> {
        let fields = Vec::from_iter(fields);
        let trim = Some(Trim::Exact(Threshold::MaxLen(len_max)));
        self.append(&pairs(&fields), AddOptions { trim, ..AddOptions::default() }).await
    }

    /// The entry with an id.
    pub async fn get(&self, id: StreamId) -> Result<Option<StreamEntry>> {
        self.range(id..=id).next().await.transpose()
    }

    /// The id of the last entry that was added, or [`StreamId::MIN`]. A read after it returns only
    /// new entries.
    pub async fn last_id(&self) -> Result<StreamId> {
        let mut last = [None];
        on!(self.0, |db, key| db.stream_read(&[key], &mut last, 1, &mut |_| {}))?;
        Ok(last[0].unwrap_or(StreamId::MIN))
    }

    /// Up to `count` entries that follow an id. It changes nothing, so dropping the future loses
    /// nothing.
    pub async fn read(&self, after: StreamId, count: usize) -> Result<Vec<StreamEntry>> {
        self.read_within(after, count, AT_ONCE).await
    }

    /// Like [`read`](Self::read), but [waits](super#waiting) for an entry. It changes nothing, so
    /// dropping the future loses nothing.
    pub async fn wait_read(
        &self,
        after: StreamId,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<StreamEntry>> {
        // A reader takes nothing from earlier waiters, so it need not queue for what is there.
        let entries = self.read(after, count).await?;
        if count == 0 || !entries.is_empty() {
            return Ok(entries);
        }
        self.read_within(after, count, timeout).await
    }

    /// Removes entries, and returns how many existed. Those that are pending stay pending.
    pub async fn remove(&self, ids: impl IntoIterator<Item = StreamId> + Send) -> Result<usize> {
        let ids = Vec::from_iter(ids);
        on!(self.0, |db, key| db.stream_remove(key, &ids))
    }

    /// Removes all but the newest `len_max` entries, and returns how many it removed.
    pub async fn trim(&self, len_max: usize) -> Result<usize> {
        on!(self.0, |db, key| db.stream_trim(key, Trim::Exact(Threshold::MaxLen(len_max))))
    }

    /// Removes the entries below an id, and returns how many.
    pub async fn trim_before(&self, id: StreamId) -> Result<usize> {
        on!(self.0, |db, key| db.stream_trim(key, Trim::Exact(Threshold::MinId(id))))
    }

    /// The entries with these ids, oldest first. An entry that exists throughout is returned once.
    pub fn range(&self, ids: impl RangeBounds<StreamId>) -> Elements<'a, StreamEntry> {
        Elements::new(&self.0, Ids(inclusive(ids), End::Front))
    }

    /// Like [`range`](Self::range), newest first.
    pub fn rev_range(&self, ids: impl RangeBounds<StreamId>) -> Elements<'a, StreamEntry> {
        Elements::new(&self.0, Ids(inclusive(ids), End::Back))
    }

    /// A handle of a consumer group, which exists once it is [created](Group::create).
    pub fn group(&self, name: impl AsRef<[u8]>) -> Group<'a> {
        Group { stream: self.0.clone(), name: owned(name.as_ref()) }
    }

    /// The consumer groups, by name. Fails with `NoSuchKey` if the stream is absent.
    pub async fn groups(&self) -> Result<Vec<GroupInfo>> {
        on!(self.0, |db, key| db.stream_groups(key))
    }

    async fn append(&self, fields: &[(&[u8], &[u8])], options: AddOptions) -> Result<StreamId> {
        Ok(on!(self.0, |db, key| db.stream_add(key, fields, options))?
            .ok_or(Refusal::NO_SUCH_KEY)?)
    }

    async fn read_within(
        &self,
        after: StreamId,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<StreamEntry>> {
        let keys = [&self.key()[..]];
        let mut entries = Vec::new();
        let mut keep = |item: ReadItem<'_>| entries.extend(StreamEntry::of_item(item));
        let mut call = self.0.call().await?;
        let mut wait = Wait::new(&keys, Awaited::Type(Type::Stream), timeout);
        let mut streams = Ok(0);
        while matches!(streams, Ok(0)) && wait.turn(&mut call).await? {
            let (mut db, _) = call.view();
            streams = boxed(db.stream_read(&keys, &mut [Some(after)], count, &mut keep)).await;
        }
        // The next waiter need not wait until these entries are durable.
        drop(wait);
        call.settle(streams).await?;
        Ok(entries)
    }
}

impl StreamEntry {
    /// The value of the first field with this name.
    pub fn get(&self, field: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.fields.iter().find(|(name, _)| name == field.as_ref()).map(|(_, value)| value)
    }

    pub(crate) fn of(entry: EntryRef<'_>) -> Self {
        let fields = entry.fields().map(|(name, value)| (owned(name), owned(value))).collect();
        Self { id: entry.id, fields }
    }

    pub(crate) fn of_item(item: ReadItem<'_>) -> Option<Self> {
        match item {
            ReadItem::Entry(entry) => Some(Self::of(entry)),
            ReadItem::Deleted(id) => Some(Self { id, fields: Vec::new() }),
            ReadItem::EndOfStream { .. } => None,
        }
    }
}

fn inclusive(ids: impl RangeBounds<StreamId>) -> RangeInclusive<StreamId> {
    let side = |bound: Bound<&StreamId>, inwards: fn(StreamId) -> Option<StreamId>, end| match bound
    {
        Bound::Included(id) => Some(*id),
        Bound::Excluded(id) => inwards(*id),
        Bound::Unbounded => Some(end),
    };
    let first = side(ids.start_bound(), StreamId::successor, StreamId::MIN);
    let last = side(ids.end_bound(), StreamId::predecessor, StreamId::MAX);
    first.zip(last).map_or(StreamId::MAX..=StreamId::MIN, |(first, last)| first..=last)
}

#[derive(Clone)]
struct Ids(RangeInclusive<StreamId>, End);

impl Cursor for Ids {
    type Item = StreamEntry;

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let Self(ids, from) = self;
        let mut keep = |entry: EntryRef<'_>| chunk.push(StreamEntry::of(entry));
        on!(target, |db, key| db.stream_range(key, ids.clone(), *from, count, &mut keep))?;
        let Some(last) = chunk.get(count - 1) else { return Ok(false) };
        *ids = match from {
            End::Front => inclusive((Bound::Excluded(last.id), Bound::Included(*ids.end()))),
            End::Back => inclusive(*ids.start()..last.id),
        };
        Ok(true)
    }
}
