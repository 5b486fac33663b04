//! [`Backlog`]: what follows a position in a stream, for a reader that moves its group by itself.
//!
//! The lag of XINFO is unknown after some deletions, and hides what was trimmed unread. A backlog is
//! counted by ranks, so it is always exact.

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::Result;

use super::directory::Group;
use super::entries::{self, EntryRef, StreamEntry};
use super::state::State;
use crate::collection::{Collection, Deque, End};
use crate::db::Db;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;

/// The entries after a position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// They follow this id.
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
        backlog.lost = group.entries_read.map_or(0, |read| backlog.passed.saturating_sub(read));
        let len = Deque::len(&stream);
        let first = len - backlog.len;
        let mut bytes = 0;
        let mut copy = |entry: EntryRef<'_>| {
            bytes += entry.fields().map(|(name, value)| name.len() + value.len()).sum::<usize>();
            backlog.entries.push(entry.into());
            if bytes < limits.bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let ranks = first..first.saturating_add(limits.entries).min(len);
        if !ranks.is_empty() {
            entries::search(&mut stream, ranks, End::Front, &mut copy).await?;
        }
        Ok(Some(backlog))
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

async fn count_after(stream: &mut Collection<'_>, position: StreamId) -> Result<Backlog> {
    let state = State::of(stream)?;
    let len = match position.successor() {
        Some(next) => Deque::len(stream) - entries::count_below(stream, &state, next).await?,
        None => 0,
    };
    let passed = state.entries_added.saturating_sub(len as u64);
    Ok(Backlog { position, len, passed, ..Backlog::default() })
}
