//! The stream of a [feed](crate::feeds), as its relay uses it.

use ferrokit_protocol::refusal::Result;

use super::directory::Group;
use super::pending::Cursor;
use super::state::State;
use super::{entries, notify, steps};
use crate::collection::{Collection, Deque};
use crate::layout::stream_id::{NewId, StreamId};
use crate::listeners::backlog::ENTRY_OVERHEAD_BYTES;

/// Appends entries to a stream. Nothing else may change it before the [commit](Self::commit).
pub(crate) struct Appender<'a, 'c> {
    stream: &'a mut Collection<'c>,
    state: State,
}

impl<'a, 'c> Appender<'a, 'c> {
    pub(crate) fn new(stream: &'a mut Collection<'c>) -> Result<Self> {
        Ok(Self { state: State::of(stream)?, stream })
    }

    /// How many entries the stream has ever got.
    pub(crate) fn entries_added(&self) -> u64 {
        self.state.entries_added
    }

    /// Appends an entry whose id has this time, or that of the last one if that is later.
    pub(crate) async fn append(&mut self, millis: u64, fields: &[(&[u8], &[u8])]) -> Result<()> {
        let id = NewId::Automatic.after(self.state.last_id, millis)?;
        entries::append(self.stream, &mut self.state, id, fields).await?;
        self.stream.describe_with(|out| steps::add(out, id, fields.iter().copied()));
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        Deque::len(self.stream)
    }

    /// The id of the oldest entry.
    pub(crate) fn first_id(&self) -> Option<StreamId> {
        (self.len() > 0).then_some(self.state.first_id)
    }

    /// How many entries have this id or a later one.
    pub(crate) async fn len_from(&mut self, id: StreamId) -> Result<usize> {
        Ok(self.len() - entries::count_below(self.stream, &self.state, id).await?)
    }

    pub(crate) fn size(&self) -> StreamSize {
        StreamSize::with(self.stream, &self.state)
    }

    /// Removes the oldest entries beyond `max_len`, but only acknowledged ones if `keeps_backlog`.
    /// Returns how many it has removed that were not acknowledged.
    pub(crate) async fn trim(&mut self, max_len: usize, keeps_backlog: bool) -> Result<usize> {
        let excess = Deque::len(self.stream).saturating_sub(max_len);
        if excess == 0 {
            return Ok(0);
        }
        let acknowledged = count_acknowledged(self.stream, &self.state).await?;
        let count = if keeps_backlog { excess.min(acknowledged.unwrap_or(0)) } else { excess };
        if count > 0 {
            entries::remove(self.stream, &mut self.state, 0..count).await?;
            self.stream.describe_with(|out| steps::trim(out, self.state.first_id));
            notify(self.stream, "xtrim");
        }
        Ok(acknowledged.map_or(0, |acknowledged| count.saturating_sub(acknowledged)))
    }

    /// Writes a stream that has got no entry.
    pub(crate) async fn commit_trimmed(self) -> Result<()> {
        self.state.save(self.stream);
        self.stream.without_waking().commit().await
    }

    /// Writes the stream. It exists afterwards, even without entries.
    pub(crate) async fn commit(self) -> Result<()> {
        self.state.save(self.stream);
        self.stream.note_addition();
        notify(self.stream, "xadd");
        self.stream.commit().await
    }
}

/// The entries from the first one on that some group has not acknowledged. Without a group these
/// are all.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Backlog {
    pub(crate) len: usize,
    pub(crate) first_id: Option<StreamId>,
}

impl Backlog {
    pub(crate) async fn of(stream: &mut Collection<'_>) -> Result<Self> {
        let state = State::of(stream)?;
        let acknowledged = count_acknowledged(stream, &state).await?.unwrap_or(0);
        let len = Deque::len(stream) - acknowledged;
        if len == 0 {
            return Ok(Self::default());
        }
        Ok(Self { len, first_id: Some(entries::label_at(stream, acknowledged).await?.id) })
    }
}

/// What a stream takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamSize {
    pub(crate) entries_added: u64,
    pub(crate) len: usize,
    /// With the removed entries whose pages are not free yet.
    pub(crate) entry_bytes: usize,
    /// What the engine counts for these. The groups are left out: no limit of a feed bounds their
    /// pending entries, so they must count as data.
    pub(crate) stored_bytes: u64,
    /// Whether it has such removed entries.
    pub(crate) is_shrinking: bool,
}

impl StreamSize {
    pub(crate) fn of(stream: &Collection<'_>) -> Result<Self> {
        Ok(Self::with(stream, &State::of(stream)?))
    }

    fn with(stream: &Collection<'_>, state: &State) -> Self {
        let entry_bytes = Deque::bytes(stream);
        let share = entry_bytes as f64 / stream.stored_bytes().max(entry_bytes).max(1) as f64;
        let overhead = (stream.node_count() * ENTRY_OVERHEAD_BYTES) as f64 * share;
        Self {
            entries_added: state.entries_added,
            len: Deque::len(stream),
            entry_bytes,
            stored_bytes: entry_bytes as u64 + overhead as u64,
            is_shrinking: stream.has_detached(),
        }
    }
}

/// How far a consumer is behind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lag {
    /// The first id that it needs.
    pub(crate) id: StreamId,
    pub(crate) len: usize,
}

impl Lag {
    pub(crate) async fn of_groups(stream: &mut Collection<'_>) -> Result<Vec<Self>> {
        let state = State::of(stream)?;
        let mut lags = Vec::new();
        for id in needed_ids(stream, &state).await? {
            lags.push(Self::from(stream, id).await?);
        }
        Ok(lags)
    }

    pub(crate) async fn from(stream: &mut Collection<'_>, id: StreamId) -> Result<Self> {
        let taken = entries::count_below(stream, &State::of(stream)?, id).await?;
        Ok(Self { id, len: Deque::len(stream) - taken })
    }
}

/// How many of the oldest entries all groups have acknowledged. `None` if there is no group.
async fn count_acknowledged(stream: &mut Collection<'_>, state: &State) -> Result<Option<usize>> {
    match needed_ids(stream, state).await?.into_iter().min() {
        Some(id) => entries::count_below(stream, state, id).await.map(Some),
        None => Ok(None),
    }
}

/// The first id that each group has not acknowledged.
async fn needed_ids(stream: &mut Collection<'_>, state: &State) -> Result<Vec<StreamId>> {
    let mut ids = Vec::new();
    for (_, group) in Group::all(stream).await? {
        let unread = group.last_id.successor().unwrap_or(StreamId::MAX);
        // An entry that was trimmed stays pending.
        let pending = Cursor::new(group.owner, group.owner, state.first_id).next(stream).await?;
        ids.push(pending.map_or(unread, |it| it.delivery.id.min(unread)));
    }
    Ok(ids)
}
