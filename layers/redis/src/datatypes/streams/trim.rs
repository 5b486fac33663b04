//! [`Trim`]: the removal of a stream's oldest entries, by XTRIM and XADD.

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::Result;

use super::entries::{self, COUNTED_ENTRIES_MAX, Label};
use super::references::{self, References};
use super::state::State;
use super::{notify, steps};
use crate::collection::{Collection, Deque, End};
use crate::layout::stream_id::StreamId;
use crate::store::Store;
use crate::store::settings::EncodingLimit;

/// Which entries have to stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Threshold {
    /// MAXLEN: this many of the newest.
    MaxLen(usize),
    /// MINID: those from this id on.
    MinId(StreamId),
}

/// How a stream is trimmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trim {
    /// Removes all entries beyond the threshold.
    Exact(Threshold),
    /// `~`: removes only whole nodes, whose size [`EncodingLimit`] sets. Most calls then have
    /// nothing to do.
    Approximate {
        /// Which entries have to stay.
        threshold: Threshold,
        /// The most entries to remove. The default is those of 100 nodes.
        limit: Option<usize>,
    },
}

/// Entries from the front of a stream on.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Run {
    pub(super) len: u64,
    pub(super) last_id: StreamId,
}

impl Trim {
    /// The threshold, and the most entries to remove.
    pub(super) fn bounds(self, store: &Store) -> (Threshold, usize) {
        match self {
            Self::Exact(threshold) => (threshold, usize::MAX),
            Self::Approximate { threshold, limit } => {
                (threshold, limit.unwrap_or_else(|| default_limit(store)))
            }
        }
    }

    /// Like [`apply`](Self::apply), but it may heed the groups.
    pub(super) async fn apply_with(
        self,
        stream: &mut Collection<'_>,
        state: &mut State,
        references: References,
    ) -> Result<usize> {
        match references {
            References::Keep => self.apply(stream, state).await,
            _ => Box::pin(references::trim(stream, state, self, references)).await,
        }
    }

    /// Removes entries, and returns how many.
    pub(super) async fn apply(
        self,
        stream: &mut Collection<'_>,
        state: &mut State,
    ) -> Result<usize> {
        let (count, front) = match self {
            Self::Exact(Threshold::MaxLen(len)) => (Deque::len(stream).saturating_sub(len), None),
            Self::Exact(Threshold::MinId(id)) => {
                (entries::count_below(stream, state, id).await?, None)
            }
            Self::Approximate { .. } if stream.has_shared_key() => {
                let (threshold, limit) = self.bounds(stream.store());
                let beyond = count_beyond(stream, state, threshold).await?;
                let count = beyond.min(limit);
                let is_all = count == Deque::len(stream);
                (if is_all { count } else { count - count % shared_node_len(stream.store()) }, None)
            }
            Self::Approximate { .. } => {
                let (threshold, limit) = self.bounds(stream.store());
                whole_nodes(stream, state, threshold, limit).await?
            }
        };
        if count > 0 {
            entries::remove(stream, state, 0..count).await?;
            stream.describe_with(|out| steps::trim(out, state.first_id));
            notify(stream, "xtrim");
        }
        state.front = front.unwrap_or(state.front);
        Ok(count)
    }
}

/// Other regions can insert any number of entries into a node, which no limit would then allow to
/// remove. So a shared stream is trimmed as if its nodes had this many entries.
pub(super) fn shared_node_len(store: &Store) -> usize {
    default_limit(store) / 100
}

async fn count_beyond(
    stream: &mut Collection<'_>,
    state: &State,
    threshold: Threshold,
) -> Result<usize> {
    match threshold {
        Threshold::MaxLen(kept) => Ok(Deque::len(stream).saturating_sub(kept)),
        Threshold::MinId(id) => entries::count_below(stream, state, id).await,
    }
}

fn default_limit(store: &Store) -> usize {
    match store.encoding_limit(EncodingLimit::StreamNodeEntries) {
        entries @ 1.. => entries.min(10_000) as usize * 100,
        _ => 10_000,
    }
}

/// Returns the number of entries in the nodes that can be removed whole, and the next node if it
/// was read.
async fn whole_nodes(
    stream: &mut Collection<'_>,
    state: &State,
    threshold: Threshold,
    limit: usize,
) -> Result<(usize, Option<Run>)> {
    let len = Deque::len(stream);
    let may_go = move |run: Run| match threshold {
        Threshold::MaxLen(kept) => run.len <= limit.min(len.saturating_sub(kept)) as u64,
        Threshold::MinId(id) => run.len <= limit as u64 && run.last_id < id,
    };
    let first_node_at_least = Run {
        len: if state.nodes == 1 { len as u64 } else { state.front.len.max(1) },
        last_id: state.front.last_id.max(state.first_id),
    };
    if !may_go(first_node_at_least) {
        return Ok((0, None));
    }
    let removable = limit.min(count_beyond(stream, state, threshold).await?);
    // All nodes before that of the last removable entry go, so the search can begin there.
    let start = match removable > COUNTED_ENTRIES_MAX {
        true => entries::start_of_node(stream, removable - 1).await?,
        false => 0,
    };
    let mut seen = Run { len: start as u64, ..Run::default() };
    let mut node = None;
    let mut count = 0;
    let mut extend = |entry: Label| {
        if node.replace(entry.node) != Some(entry.node) {
            if !may_go(seen) {
                return ControlFlow::Break(());
            }
            count = seen.len;
        }
        seen = Run { len: seen.len + 1, last_id: entry.id };
        ControlFlow::Continue(())
    };
    entries::search_labels(stream, start..len, End::Front, &mut extend).await?;
    if may_go(seen) {
        return Ok((len, None));
    }
    Ok((count as usize, Some(Run { len: seen.len - count, ..seen })))
}
