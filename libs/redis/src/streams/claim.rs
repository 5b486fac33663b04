//! XCLAIM and XAUTOCLAIM: a consumer takes over pending entries.

use super::directory::{Consumer, Group, Owner};
use super::entries::{self, EntryRef, VisitEntries};
use super::groups::{ConsumerName, GroupRefusal};
use super::id::StreamId;
use super::pending::{Cursor, Delivery, Pending};
use crate::collection::{Collection, End};
use crate::db::Db;
use crate::refusal::Result;
use crate::value::Type;

/// XAUTOCLAIM looks at this many pending entries for each one that it may return.
const ATTEMPTS_PER_ENTRY: usize = 10;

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

/// These methods create the consumer if necessary, and fail if the group does not exist.
impl Db<'_> {
    /// XCLAIM: visits the entries that the consumer gets, and returns how many.
    pub async fn stream_claim(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        ids: &[StreamId],
        options: ClaimOptions,
        visit: &mut VisitEntries<'_>,
    ) -> Result<usize> {
        self.stream_claim_with(key, name, ids, (options, ClaimedParts::Whole), visit).await
    }

    /// Like [`stream_claim`](Self::stream_claim), for a visitor that may need no fields.
    pub async fn stream_claim_with(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        ids: &[StreamId],
        (options, parts): (ClaimOptions, ClaimedParts),
        visit: &mut VisitEntries<'_>,
    ) -> Result<usize> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        let mut takeover = Takeover::begin(&mut stream, key, name, options, parts).await?;
        for (done, &id) in ids.iter().enumerate() {
            let old = Pending::find(&mut stream, takeover.group, id).await?;
            if old.is_some() || options.is_forced {
                takeover.attempt(&mut stream, id, old, visit).await?;
            }
            stream.pace(done).await;
        }
        takeover.consumer.save(&mut stream, takeover.group, name.consumer).await?;
        stream.without_waking().commit().await?;
        Ok(takeover.claimed)
    }

    /// XAUTOCLAIM: goes through the pending entries from `first_id` on, and visits those that the
    /// consumer gets. At most `count` are claimed or found deleted.
    pub async fn stream_auto_claim(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        first_id: StreamId,
        count: usize,
        options: ClaimOptions,
        visit: &mut VisitEntries<'_>,
    ) -> Result<AutoClaimed> {
        let whole = (options, ClaimedParts::Whole);
        self.stream_auto_claim_with(key, name, first_id, count, whole, visit).await
    }

    /// Like [`stream_auto_claim`](Self::stream_auto_claim), for a visitor that may need no fields.
    pub async fn stream_auto_claim_with(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        first_id: StreamId,
        count: usize,
        (options, parts): (ClaimOptions, ClaimedParts),
        visit: &mut VisitEntries<'_>,
    ) -> Result<AutoClaimed> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        let mut takeover = Takeover::begin(&mut stream, key, name, options, parts).await?;
        let mut cursor = Cursor::new(takeover.group, takeover.group, first_id);
        let mut attempts = count.saturating_mul(ATTEMPTS_PER_ENTRY);
        let next_id = loop {
            let Some(old) = cursor.next(&mut stream).await? else { break None };
            if attempts == 0 || takeover.claimed + takeover.deleted.len() == count {
                break Some(old.delivery.id);
            }
            takeover.attempt(&mut stream, old.delivery.id, Some(old), visit).await?;
            attempts -= 1;
        };
        takeover.consumer.save(&mut stream, takeover.group, name.consumer).await?;
        stream.without_waking().commit().await?;
        Ok(AutoClaimed { next_id, claimed: takeover.claimed, deleted: takeover.deleted })
    }
}

/// The claims of one command.
struct Takeover {
    group: Owner,
    consumer: Consumer,
    options: ClaimOptions,
    parts: ClaimedParts,
    claimed: usize,
    deleted: Vec<StreamId>,
}

impl Takeover {
    async fn begin(
        stream: &mut Collection<'_>,
        key: &[u8],
        name: ConsumerName<'_>,
        options: ClaimOptions,
        parts: ClaimedParts,
    ) -> Result<Self> {
        let group = GroupRefusal::Claiming.require(stream, key, name.group).await?;
        if options.last_id > group.last_id {
            Group { last_id: options.last_id, ..group }.save(stream, name.group).await?;
        }
        let consumer = Consumer::seen_now(stream, group.owner, name.consumer).await?;
        Ok(Self { group: group.owner, consumer, options, parts, claimed: 0, deleted: Vec::new() })
    }

    /// Claims and visits an entry, if it exists and has been idle for long enough.
    async fn attempt(
        &mut self,
        stream: &mut Collection<'_>,
        id: StreamId,
        old: Option<Pending>,
        visit: &mut VisitEntries<'_>,
    ) -> Result<()> {
        let Some(ranks) = entries::find(stream, id).await? else {
            if let Some(old) = old {
                old.remove(stream, self.group).await?;
                self.deleted.push(id);
            }
            return Ok(());
        };
        let options = self.options;
        let now = self.consumer.seen_at;
        if old.is_some_and(|old| old.delivery.idle_ms(now) < options.idle_ms_min) {
            return Ok(());
        }
        let old_count: u64 = old.map_or(1, |old| old.delivery.count);
        let count = old_count.wrapping_add(u64::from(!options.is_uncounted));
        let delivery = Delivery {
            id,
            delivered_at: options.delivered_at.unwrap_or(now).min(now),
            count: options.delivery_count.unwrap_or(count),
        };
        Pending { consumer: self.consumer.owner, delivery }.save(stream, self.group, old).await?;
        self.consumer.active_at = Some(now);
        self.claimed += 1;
        match self.parts {
            ClaimedParts::Whole => entries::visit_ranks(stream, ranks, End::Front, visit).await?,
            ClaimedParts::Id => visit(EntryRef::without_fields(id)),
        }
        Ok(())
    }
}
