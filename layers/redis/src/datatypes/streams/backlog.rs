//! [`Backlog`]: what follows a position in a stream, for a reader that moves its group by itself.
//!
//! The lag of XINFO is unknown after some deletions, and hides what was trimmed unread. A backlog is
//! counted by ranks, so it is always exact.
//!
//! In a [shared](super::shared) stream, an entry may arrive behind the position. Such a late entry
//! comes first in the backlog of a group.

use std::ops::{ControlFlow, Range};

use ferrokit_protocol::refusal::Result;

use super::directory::Group;
use super::entries::{self, EntryRef, StreamEntry};
use super::groups::GroupRefusal;
use super::shared::{Marks, count_up_to, entry_ids, ids_at};
use super::state::State;
use super::{PENDING, notify};
use crate::collection::{Collection, Deque, End};
use crate::concurrency::Boxed;
use crate::db::Db;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;

/// The entries after a position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// They follow this id, unless they are late.
    pub position: StreamId,
    /// How many the stream has.
    pub len: usize,
    /// How many entries were ever added, apart from these.
    pub passed: u64,
    /// How many of the passed ones the group has not counted as read: they were removed before it
    /// got to them. It is 0 if the group's count is unknown.
    pub lost: u64,
    /// Copies of the first ones.
    pub entries: Vec<StreamEntry>,
}

/// How much of a [`Backlog`] is copied. The default copies nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BatchLimits {
    /// The most entries.
    pub entries: usize,
    /// No entry is added once the names and values have so many bytes.
    pub bytes: usize,
}

impl Db<'_> {
    /// The entries that a group has yet to read. `None` if the key or the group is absent.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn stream_backlog(
        &mut self,
        key: &[u8],
        group: &[u8],
        limits: BatchLimits,
    ) -> Result<Option<Backlog>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let Some(group) = Group::find(&mut stream, group).await? else { return Ok(None) };
        let mut backlog = count_after(&mut stream, group.last_id).await?;
        let len = Deque::len(&stream);
        let first = len - backlog.len;
        let late = late_ranks(&mut stream, group).await?;
        backlog.len += late.len();
        backlog.passed = backlog.passed.saturating_sub(late.len() as u64);
        backlog.lost = group.entries_read.map_or(0, |read| backlog.passed.saturating_sub(read));
        let mut batch = Batch { limits, entries: Vec::new(), bytes: 0 };
        if late.is_empty() {
            batch.copy(&mut stream, first..len).await?;
        } else {
            Box::pin(batch.copy_late(&mut stream, late)).await?;
        }
        Ok(Some(Backlog { entries: batch.entries, ..backlog }))
    }

    /// Moves the group of a shared stream past the first entries of its backlog, which have these
    /// ids, and past so many `lost` ones. Entries that have arrived between them since stay unread.
    ///
    /// # Errors
    /// If the group is absent; `WRONG_TYPE`; the engine's errors.
    pub fn stream_pass<'a>(
        &'a mut self,
        key: &'a [u8],
        name: &'a [u8],
        ids: &'a [StreamId],
        lost: u64,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut stream = self.write_collection(key, Type::Stream).await?;
            let mut group = GroupRefusal::Managing.require(&mut stream, key, name).await?;
            let last_id = ids.last().map_or(group.last_id, |last| group.last_id.max(*last));
            let start = count_up_to(&mut stream, group.last_id).await?;
            let end = count_up_to(&mut stream, last_id).await?;
            for id in entry_ids(&mut stream, start..end).await? {
                if ids.binary_search(&id).is_err() {
                    PENDING.put(&mut stream, &Marks::Late.key(group.owner, id), &[]).await?;
                }
            }
            for id in ids.iter().filter(|id| **id <= group.last_id) {
                PENDING.remove(&mut stream, &Marks::Late.key(group.owner, *id)).await?;
            }
            forget_removed(&mut stream, group).await?;
            group.last_id = last_id;
            group.entries_read = group.entries_read.map(|read| read + lost + ids.len() as u64);
            group.advance(&mut stream, name).await?;
            notify(&mut stream, "xgroup-setid");
            stream.commit().await
        })
    }

    /// Counts the entries after an id, which is lowered to the stream's last one. An absent key is an
    /// empty stream.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn stream_backlog_after(&mut self, key: &[u8], id: StreamId) -> Result<Backlog> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let last_id = State::of(&stream)?.last_id;
        count_after(&mut stream, id.min(last_id)).await
    }
}

/// The copies of the first entries of a backlog.
struct Batch {
    limits: BatchLimits,
    entries: Vec<StreamEntry>,
    bytes: usize,
}

impl Batch {
    fn room(&self) -> usize {
        let is_full = !self.entries.is_empty() && self.bytes >= self.limits.bytes;
        if is_full { 0 } else { self.limits.entries - self.entries.len() }
    }

    async fn copy(&mut self, stream: &mut Collection<'_>, mut ranks: Range<usize>) -> Result<()> {
        ranks.end = ranks.end.min(ranks.start.saturating_add(self.room()));
        if ranks.is_empty() {
            return Ok(());
        }
        let mut copy = |entry: EntryRef<'_>| {
            let lengths = entry.fields().map(|(name, value)| name.len() + value.len());
            self.bytes += lengths.sum::<usize>();
            self.entries.push(entry.into());
            if self.room() > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        entries::search(stream, ranks, End::Front, &mut copy).await.map(drop)
    }

    /// It ends at the mark of a removed entry, so that the reader notices the loss in its order.
    async fn copy_late(
        &mut self,
        stream: &mut Collection<'_>,
        mut marks: Range<usize>,
    ) -> Result<()> {
        marks.end = marks.end.min(marks.start.saturating_add(self.room()));
        for id in ids_at(stream, marks).await? {
            let Some(ranks) = entries::find(stream, id).await? else { break };
            self.copy(stream, ranks).await?;
        }
        Ok(())
    }
}

/// The ranks of the marks of a group's late entries, without those that were trimmed.
async fn late_ranks(stream: &mut Collection<'_>, group: Group) -> Result<Range<usize>> {
    if !stream.has_shared_key() || Deque::len(stream) == 0 {
        return Ok(0..0);
    }
    let ids = State::of(stream)?.first_id..=StreamId::MAX;
    Box::pin(Marks::Late.ranks(stream, group.owner, ids)).await
}

/// Removes the first marks of late entries, as far as those are gone.
async fn forget_removed(stream: &mut Collection<'_>, group: Group) -> Result<()> {
    let marks = Marks::Late.ranks(stream, group.owner, StreamId::MIN..=StreamId::MAX).await?;
    let mut end = marks.start;
    while end < marks.end
        && let Some(id) = ids_at(stream, end..end + 1).await?.pop()
        && entries::find(stream, id).await?.is_none()
    {
        end += 1;
        stream.pace(end - marks.start).await;
    }
    PENDING.remove_range(stream, marks.start..end).await
}

async fn count_after(stream: &mut Collection<'_>, position: StreamId) -> Result<Backlog> {
    let state = State::of(stream)?;
    let len = match position.successor() {
        Some(next) => Deque::len(stream) - entries::count_below(stream, &state, next).await?,
        None => 0,
    };
    let passed = state.entries_added.saturating_sub(len as u64);
    Ok(Backlog { position, len, passed, ..Backlog::default() })
}
