//! Removals that heed the consumer groups: XDELEX, XACKDEL, and trimming with DELREF or ACKED.
//!
//! A group *refers* to an entry that is pending in it, or that it has yet to read.

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::Result;

use super::directory::Group;
use super::entries::{self, Label};
use super::pending::Pending;
use super::shared::{self, Marks};
use super::state::State;
use super::trim::{Threshold, Trim, shared_node_len};
use super::{PENDING, notify, steps};
use crate::collection::{Collection, Deque, End};
use crate::layout::stream_id::StreamId;

/// What a removal does about the groups that refer to an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum References {
    /// KEEPREF: the entry goes, and stays pending.
    #[default]
    Keep,
    /// DELREF: the entry goes, and ceases to be pending.
    Remove,
    /// ACKED: the entry goes only if no group refers to it.
    Respect,
}

/// What XDELEX or XACKDEL has done to an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// There is no such entry. For XACKDEL, it is not pending in the group.
    Absent,
    /// The entry is gone.
    Removed,
    /// A group refers to it.
    Referred,
}

pub(super) async fn remove_ids(
    stream: &mut Collection<'_>,
    acknowledger: Option<(&[u8], Group)>,
    ids: &[StreamId],
    references: References,
) -> Result<Vec<Removal>> {
    let referrers = Referrers::of(stream, references).await?;
    let mut state = State::of(stream)?;
    let len_before = Deque::len(stream);
    let mut outcomes = Vec::with_capacity(ids.len());
    let mut shared_ids = Vec::new();
    for (done, &id) in ids.iter().enumerate() {
        stream.pace(done).await;
        if let Some((name, group)) = acknowledger {
            let Some(pending) = Pending::find(stream, group.owner, id).await? else {
                outcomes.push(Removal::Absent);
                continue;
            };
            pending.remove(stream, group.owner).await?;
            stream.describe_with(|out| steps::acknowledge(out, name, id));
            shared_ids.extend(stream.is_shared().then_some(id));
        }
        outcomes.push(if !referrers.release(stream, id).await? {
            Removal::Referred
        } else if let Some(ranks) = entries::find(stream, id).await? {
            entries::remove(stream, &mut state, ranks).await?;
            state.max_deleted_id = state.max_deleted_id.max(id);
            stream.describe_with(|out| steps::remove(out, id));
            Removal::Removed
        } else if acknowledger.is_some() {
            Removal::Removed
        } else {
            Removal::Absent
        });
    }
    if Deque::len(stream) < len_before {
        state.save(stream);
        notify(stream, "xdel");
    }
    if let Some(acknowledger) = acknowledger.filter(|_| !shared_ids.is_empty()) {
        shared::acknowledge(stream, acknowledger, &shared_ids).await?;
    }
    stream.without_waking().commit().await?;
    Ok(outcomes)
}

/// Trims a stream, and returns how many entries it has removed. As in Redis, it goes node by node,
/// and ends within the first node that reaches beyond the threshold, also with `~`.
pub(super) async fn trim(
    stream: &mut Collection<'_>,
    state: &mut State,
    trim: Trim,
    references: References,
) -> Result<usize> {
    let referrers = Referrers::of(stream, references).await?;
    if referrers.groups.is_empty() && matches!(trim, Trim::Exact(_)) {
        return trim.apply(stream, state).await;
    }
    let (threshold, limit) = trim.bounds(stream.store());
    let is_beyond = |len: usize, id: StreamId| match threshold {
        Threshold::MaxLen(kept) => len > kept,
        Threshold::MinId(first_kept) => id < first_kept,
    };
    let mut removed = 0;
    let mut rank = 0;
    // The removed entries that follow one which stays, if the trim is described.
    let mut inner_ids = Vec::new();
    loop {
        let ids = ids_of_node(stream, rank).await?;
        let Some(&last_id) = ids.last() else { break };
        let is_whole = is_beyond(Deque::len(stream) + 1 - ids.len(), last_id);
        if removed + ids.len() > limit {
            break;
        }
        for id in ids {
            if !is_beyond(Deque::len(stream), id) {
                break;
            }
            if referrers.release(stream, id).await? {
                entries::remove(stream, state, rank..rank + 1).await?;
                removed += 1;
                stream.describe_with(|_| inner_ids.extend((rank > 0).then_some(id)));
            } else {
                rank += 1;
            }
            stream.bound_memory().await?;
            stream.pace(rank + removed).await;
        }
        if !is_whole || referrers.is_unread(last_id) {
            break;
        }
    }
    if removed > inner_ids.len() {
        stream.describe_with(|out| steps::trim(out, state.first_id));
    }
    if removed > 0 {
        stream.describe_with(|out| steps::trim_acknowledged(out, &inner_ids));
        notify(stream, "xtrim");
    }
    Ok(removed)
}

/// Returns the ids from a rank to the end of its node.
async fn ids_of_node(stream: &mut Collection<'_>, rank: usize) -> Result<Vec<StreamId>> {
    let mut node = None;
    let mut ids = Vec::new();
    let mut keep = |label: Label| {
        if *node.get_or_insert(label.node) != label.node {
            return ControlFlow::Break(());
        }
        ids.push(label.id);
        ControlFlow::Continue(())
    };
    let ranks = match stream.has_shared_key() {
        true => rank..rank + shared_node_len(stream.store()),
        false => rank..Deque::len(stream),
    };
    entries::search_labels(stream, ranks, End::Front, &mut keep).await?;
    Ok(ids)
}

/// The groups that a removal heeds.
struct Referrers {
    references: References,
    groups: Vec<(Vec<u8>, Group)>,
}

impl Referrers {
    async fn of(stream: &mut Collection<'_>, references: References) -> Result<Self> {
        let groups = match references {
            References::Keep => Vec::new(),
            _ => Group::all(stream).await?,
        };
        Ok(Self { references, groups })
    }

    /// Whether an entry and all later ones must stay for a group that has yet to read them.
    fn is_unread(&self, id: StreamId) -> bool {
        self.references == References::Respect && self.groups.iter().any(|(_, it)| it.last_id < id)
    }

    /// Returns whether an entry may go. If so, it is pending in none of the groups afterwards.
    async fn release(&self, stream: &mut Collection<'_>, id: StreamId) -> Result<bool> {
        if self.is_unread(id) {
            return Ok(false);
        }
        for (done, (name, group)) in self.groups.iter().enumerate() {
            if self.references == References::Respect
                && stream.has_shared_key()
                && PENDING.get(stream, &Marks::Late.key(group.owner, id)).await?.is_some()
            {
                return Ok(false);
            }
            match Pending::find(stream, group.owner, id).await? {
                Some(_) if self.references == References::Respect => return Ok(false),
                Some(pending) => {
                    pending.remove(stream, group.owner).await?;
                    stream.describe_with(|out| steps::acknowledge(out, name, id));
                }
                None => {}
            }
            stream.pace(done).await;
        }
        Ok(true)
    }
}
