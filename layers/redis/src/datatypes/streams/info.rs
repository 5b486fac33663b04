//! XINFO and XPENDING: descriptions of a stream, its groups and their consumers.

use std::collections::BTreeMap;

use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;

use super::directory::{Consumer, ELEMENTS_PER_SEARCH, Group, Owner};
use super::entries::{self, StreamEntry};
use super::idempotence::ProducerInfo;
use super::pending::{self, Delivery, PendingEntry, PendingFilter};
use super::queue::{self, Lane};
use super::shared;
use super::state::State;
use super::{DIRECTORY, PENDING};
use crate::collection::{Collection, Deque, End};
use crate::layout::stream_id::StreamId;

/// What XINFO STREAM tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamInfo {
    /// The number of entries.
    pub len: usize,
    /// The number of nodes, which are the units of approximate trimming.
    pub nodes: u64,
    /// The id of the first entry, or `0-0`.
    pub first_id: StreamId,
    /// The id above which new entries lie.
    pub last_id: StreamId,
    /// The highest id that XDEL has removed, or `0-0`.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub entries_added: u64,
    /// Entries and groups.
    pub details: StreamDetails,
}

/// A [`StreamInfo`], with what Redis 8 has added to XINFO STREAM.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamReport {
    /// Entries and groups.
    pub info: StreamInfo,
    /// The idempotent producers.
    pub producers: ProducerInfo,
    /// The number of released entries of each group, only with [`StreamDetails::Full`].
    pub released_counts: Vec<usize>,
}

/// The part of a [`StreamInfo`] that depends on FULL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamDetails {
    /// Without FULL.
    Brief {
        /// The number of groups.
        group_count: usize,
        /// The oldest entry.
        first_entry: Option<StreamEntry>,
        /// The newest entry.
        last_entry: Option<StreamEntry>,
    },
    /// With FULL.
    Full {
        /// The oldest entries.
        entries: Vec<StreamEntry>,
        /// All groups.
        groups: Vec<GroupInfo>,
    },
}

/// What XINFO tells about a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupInfo {
    /// Its name.
    pub name: Vec<u8>,
    /// The id up to which entries were delivered.
    pub last_id: StreamId,
    /// How many entries the stream has had up to there, if that is known.
    pub entries_read: Option<u64>,
    /// How many entries follow, if that is known. Counters set by a client can make it negative.
    pub lag: Option<i64>,
    /// The number of its consumers.
    pub consumer_count: usize,
    /// The number of its pending entries.
    pub pending_count: usize,
    /// Its consumers, only in [`StreamDetails::Full`].
    pub consumers: Vec<ConsumerInfo>,
    /// Its first pending entries, only in [`StreamDetails::Full`].
    pub pending: Vec<PendingEntry>,
}

/// What XINFO tells about a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerInfo {
    /// Its name.
    pub name: Vec<u8>,
    /// When it last tried to read or claim.
    pub seen_at: u64,
    /// When it last got a pending entry.
    pub active_at: Option<u64>,
    /// The number of its pending entries.
    pub pending_count: usize,
    /// Its first pending entries, only in [`StreamDetails::Full`].
    pub pending: Vec<Delivery>,
}

/// What XPENDING tells about a group that has pending entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingSummary {
    /// Their number.
    pub count: usize,
    /// The lowest id.
    pub first_id: StreamId,
    /// The highest id.
    pub last_id: StreamId,
    /// The consumers that have some.
    pub consumers: Vec<ConsumerInfo>,
}

pub(super) async fn info(stream: &mut Collection<'_>, full: Option<usize>) -> Result<StreamInfo> {
    let State { nodes, first_id, last_id, max_deleted_id, entries_added, .. } =
        State::of_present(stream)?;
    let details = match full {
        Some(count) => {
            let entries = entries::copy(stream, End::Front, count).await?;
            let _memory = Holding::of(entries.iter().map(StreamEntry::held_bytes).sum())?;
            StreamDetails::Full { entries, groups: groups(stream, full).await? }
        }
        None => StreamDetails::Brief {
            group_count: Owner::STREAM.ranks(stream, DIRECTORY).await?.len(),
            first_entry: entries::copy(stream, End::Front, 1).await?.pop(),
            last_entry: entries::copy(stream, End::Back, 1).await?.pop(),
        },
    };
    let len = Deque::len(stream);
    Ok(StreamInfo { len, nodes, first_id, last_id, max_deleted_id, entries_added, details })
}

pub(super) async fn report(
    stream: &mut Collection<'_>,
    full: Option<usize>,
) -> Result<StreamReport> {
    let info = info(stream, full).await?;
    let mut released_counts = Vec::new();
    if full.is_some() {
        for (_, group) in Group::all(stream).await? {
            released_counts.push(queue::ranks(stream, group.owner, Lane::Released).await?.len());
            stream.pace(released_counts.len()).await;
        }
    }
    Ok(StreamReport { info, producers: ProducerInfo::of(stream).await?, released_counts })
}

pub(super) async fn groups(
    stream: &mut Collection<'_>,
    full: Option<usize>,
) -> Result<Vec<GroupInfo>> {
    let state = State::of_present(stream)?;
    let mut all = Vec::new();
    let mut memory = Holding::default();
    for (name, group @ Group { owner, last_id, entries_read }) in Group::all(stream).await? {
        let mut info = GroupInfo {
            name,
            last_id,
            entries_read,
            lag: state.lag(Deque::len(stream), last_id, entries_read),
            consumer_count: owner.ranks(stream, DIRECTORY).await?.len(),
            pending_count: owner.ranks(stream, PENDING).await?.len(),
            consumers: Vec::new(),
            pending: Vec::new(),
        };
        if stream.has_shared_key() {
            info.lag = Some(shared::lag(stream, group).await? as i64);
        }
        if let Some(count) = full {
            info.consumers = consumers(stream, owner, count).await?;
            info.pending = pending::list(stream, owner, owner, PendingFilter::first(count)).await?;
        }
        // Each pending entry is listed for the group, and again for its consumer.
        memory.add(2 * (size_of_val(&info) + size_of_val(info.pending.as_slice())))?;
        memory.add(size_of_val(info.consumers.as_slice()))?;
        all.push(info);
        stream.pace(all.len()).await;
    }
    Ok(all)
}

/// Returns the consumers of a group, each with up to `count` pending entries.
pub(super) async fn consumers(
    stream: &mut Collection<'_>,
    group: Owner,
    count: usize,
) -> Result<Vec<ConsumerInfo>> {
    let consumers = Consumer::all(stream, group).await?;
    let counts = pending::count_by_consumer(stream, group, consumers.len()).await?;
    describe(stream, group, consumers, counts.as_ref(), count).await
}

/// Returns the consumers that have pending entries. It reads the others only if they are few.
pub(super) async fn busy_consumers(
    stream: &mut Collection<'_>,
    group: Owner,
) -> Result<Vec<ConsumerInfo>> {
    let consumer_count = group.ranks(stream, DIRECTORY).await?.len();
    let counts = pending::count_by_consumer(stream, group, consumer_count).await?;
    let consumers = match &counts {
        Some(counts) if counts.len() * ELEMENTS_PER_SEARCH < consumer_count => {
            Consumer::with_numbers(stream, group, counts.keys().copied().collect()).await?
        }
        _ => Consumer::all(stream, group).await?,
    };
    let mut all = describe(stream, group, consumers, counts.as_ref(), 0).await?;
    all.retain(|consumer| consumer.pending_count > 0);
    Ok(all)
}

/// Adds to each consumer the number of its pending entries, and up to `count` of them.
async fn describe(
    stream: &mut Collection<'_>,
    group: Owner,
    consumers: Vec<(Vec<u8>, Consumer)>,
    counts: Option<&BTreeMap<Owner, usize>>,
    count: usize,
) -> Result<Vec<ConsumerInfo>> {
    let mut all = Vec::with_capacity(consumers.len());
    for (name, Consumer { owner, seen_at, active_at }) in consumers {
        let pending_count = match counts {
            Some(counts) => counts.get(&owner).copied().unwrap_or(0),
            None => owner.ranks(stream, PENDING).await?.len(),
        };
        let pending = match count.min(pending_count) {
            0 => Vec::new(),
            count => pending::deliveries(stream, group, owner, count).await?,
        };
        all.push(ConsumerInfo { name, seen_at, active_at, pending_count, pending });
        stream.pace(all.len()).await;
    }
    Ok(all)
}
