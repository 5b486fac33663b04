//! XCLAIM and XAUTOCLAIM: a consumer takes over pending entries.

use ferrokit_protocol::refusal::Result;

use super::directory::{Consumer, Group, Owner};
use super::entries::{self, EntryRef, VisitEntries};
use super::groups::{ConsumerName, GroupRefusal};
use super::pending::{Delivery, Pending};
use super::steps;
use crate::collection::{Collection, End};
use crate::layout::stream_id::StreamId;

/// Which entries are claimed, and what is recorded about them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClaimOptions {
    /// The least time since an entry's last delivery.
    pub idle_ms_min: u64,
    /// TIME and IDLE: the new time of delivery. The default and the latest is the present.
    pub delivered_at: Option<u64>,
    /// RETRYCOUNT: the new number of deliveries.
    pub delivery_count: Option<u64>,
    /// JUSTID: the claim does not count as a delivery.
    pub is_uncounted: bool,
    /// FORCE: an entry that is named by its id need not be pending.
    pub is_forced: bool,
    /// LASTID: the group advances to this id, unless it is further.
    pub last_id: StreamId,
}

/// The result of XAUTOCLAIM.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AutoClaimed {
    /// Where the next call begins. `None` if no pending entry follows.
    pub next_id: Option<StreamId>,
    /// How many entries were claimed.
    pub claimed: usize,
    /// Entries that have ceased to be pending, because the stream no longer has them.
    pub deleted: Vec<StreamId>,
}

/// What the visitor of a claim gets of each entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimedParts {
    /// The id and the fields.
    Whole,
    /// The id alone, as for JUSTID. The fields are not read.
    Id,
}

/// The claims of one command.
pub(super) struct Takeover<'a> {
    name: ConsumerName<'a>,
    pub(super) group: Owner,
    pub(super) consumer: Consumer,
    options: ClaimOptions,
    parts: ClaimedParts,
    pub(super) claimed: usize,
    pub(super) deleted: Vec<StreamId>,
}

impl<'a> Takeover<'a> {
    pub(super) async fn begin(
        stream: &mut Collection<'_>,
        key: &[u8],
        name: ConsumerName<'a>,
        options: ClaimOptions,
        parts: ClaimedParts,
    ) -> Result<Self> {
        let group = GroupRefusal::Claiming.require(stream, key, name.group).await?;
        if options.last_id > group.last_id {
            Group { last_id: options.last_id, ..group }.advance(stream, name.group).await?;
        }
        let consumer = Consumer::seen_now(stream, group.owner, name).await?;
        // A copy does not need the time of an attempt.
        stream.describe_nothing();
        let group = group.owner;
        Ok(Self { name, group, consumer, options, parts, claimed: 0, deleted: Vec::new() })
    }

    /// Claims and visits an entry, if it exists and has been idle for long enough.
    pub(super) async fn attempt(
        &mut self,
        stream: &mut Collection<'_>,
        id: StreamId,
        old: Option<Pending>,
        visit: &mut VisitEntries<'_>,
    ) -> Result<()> {
        let Some(ranks) = entries::find(stream, id).await? else {
            if let Some(old) = old {
                old.remove(stream, self.group).await?;
                stream.describe_with(|out| steps::acknowledge(out, self.name.group, id));
                self.deleted.push(id);
            }
            return Ok(());
        };
        let options = self.options;
        let now = self.consumer.seen_at;
        if old.is_some_and(|old| !old.is_idle_for(options.idle_ms_min, now)) {
            return Ok(());
        }
        let before = old.map_or(Delivery { id, delivered_at: now, count: 1 }, |old| old.delivery);
        let count = if options.is_uncounted { before.count } else { before.next_count() };
        let delivery = Delivery {
            id,
            delivered_at: options.delivered_at.unwrap_or(now).min(now),
            count: options.delivery_count.unwrap_or(count),
        };
        Pending::new(self.consumer.owner, delivery).save(stream, self.group, old).await?;
        stream.describe_with(|out| steps::deliver(out, self.name, delivery));
        self.consumer.active_at = Some(now);
        self.claimed += 1;
        match self.parts {
            ClaimedParts::Whole => entries::visit_ranks(stream, ranks, End::Front, visit).await?,
            ClaimedParts::Id => visit(EntryRef::without_fields(id)),
        }
        Ok(())
    }
}
