//! Finds the pending entries that `XREADGROUP ... CLAIM` can take.
//!
//! As in Redis, an entry that is trimmed or deleted stays pending, and is never claimed. Such entries
//! gather at the front of a [queue]. A search leaves a bookmark behind them, so that the next one
//! need not pass them again.

use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::directory::{Bytes, Owner, collect};
use super::pending::Pending;
use super::queue::{self, Lane};
use super::state::State;
use super::{PENDING, entries};
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

/// How many keys of a queue are read at a time.
const BATCH: usize = 32;

/// What a search has found.
#[derive(Default)]
pub(super) struct Due {
    /// The longest idle first, each with its ranks among the entries of the stream.
    pub(super) entries: Vec<(Pending, Range<usize>)>,
    /// From when on a further entry can be claimed, if there is one.
    pub(super) next_at: Option<u64>,
}

/// Finds up to `count` entries that have been idle for so long. The caller must deliver them all,
/// because a bookmark may lie behind them.
pub(super) async fn find(
    stream: &mut Collection<'_>,
    group: Owner,
    count: usize,
    idle_ms_min: u64,
) -> Result<Due> {
    queue::include_all(stream).await?;
    let now = stream.timestamp().0;
    let mut due = Due::default();
    for lane in Lane::ALL {
        let mut walk = Walk::begin(stream, group, lane).await?;
        while let Some((pending, ranks)) = walk.next(stream).await? {
            if due.entries.len() == count || pending.delivery.idle_ms(now) < idle_ms_min {
                due.next_at = Some(pending.delivery.delivered_at.saturating_add(idle_ms_min));
                break;
            }
            due.entries.push((pending, ranks));
        }
        if let Some(last_gone) = walk.last_gone {
            queue::set_bookmark(stream, group, lane, &last_gone).await?;
        }
        if due.next_at.is_some() {
            break;
        }
    }
    Ok(due)
}

/// Walks through a lane from its bookmark on, and skips the entries that the stream does not have.
struct Walk {
    group: Owner,
    state: State,
    /// The ranks of the keys behind the batch.
    unread: Range<usize>,
    batch: std::vec::IntoIter<Bytes>,
    done: usize,
    /// The key of the last skipped entry up to which all skipped ones are gone for good.
    last_gone: Option<Bytes>,
    /// Whether it has skipped an id that XADD can still give, after XSETID has lowered the last id.
    has_skipped_unused_id: bool,
}

impl Walk {
    async fn begin(stream: &mut Collection<'_>, group: Owner, lane: Lane) -> Result<Self> {
        Ok(Self {
            group,
            state: State::of(stream)?,
            unread: queue::ranks_behind_bookmark(stream, group, lane).await?,
            batch: Vec::new().into_iter(),
            done: 0,
            last_gone: None,
            has_skipped_unused_id: false,
        })
    }

    async fn next(
        &mut self,
        stream: &mut Collection<'_>,
    ) -> Result<Option<(Pending, Range<usize>)>> {
        while let Some(key) = self.next_key(stream).await? {
            let id = StreamId::of_key(&key).ok_or_else(|| stream.damaged())?;
            // A trimmed entry needs no search.
            if id >= self.state.first_id
                && let Some(ranks) = entries::find(stream, id).await?
            {
                let pending = Pending::find(stream, self.group, id).await?;
                return Ok(Some((pending.ok_or_else(|| stream.damaged())?, ranks)));
            }
            self.has_skipped_unused_id |= id > self.state.last_id;
            if !self.has_skipped_unused_id {
                self.last_gone = Some(key);
            }
        }
        Ok(None)
    }

    async fn next_key(&mut self, stream: &mut Collection<'_>) -> Result<Option<Bytes>> {
        if self.batch.as_slice().is_empty() {
            let ranks = self.unread.start..self.unread.end.min(self.unread.start + BATCH);
            self.unread.start = ranks.end;
            let keys = collect(stream, PENDING, ranks, |it| Some(Bytes::from_slice(it.key)));
            self.batch = keys.await?.into_iter();
        }
        stream.pace(self.done).await;
        self.done += 1;
        Ok(self.batch.next())
    }
}
