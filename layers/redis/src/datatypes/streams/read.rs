//! XREAD and XREADGROUP: reads of what follows an id, in several streams at once.

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::directory::{Consumer, Group};
use super::due;
use super::entries::{self, EntryRef};
use super::groups::ConsumerName;
use super::pending::{Cursor, Delivery, Pending};
use super::state::State;
use super::{shared, steps};
use crate::collection::{Collection, Deque, End};
use crate::layout::stream_id::StreamId;

/// A part of the answer to a read.
#[derive(Debug, Clone, Copy)]
pub enum ReadItem<'a> {
    /// An entry.
    Entry(EntryRef<'a>),
    /// An entry that is pending, but no longer in the stream.
    Deleted(StreamId),
    /// Follows the entries of each stream that is part of the answer.
    EndOfStream {
        /// The key of the stream.
        key: &'a [u8],
        /// How many entries it has given.
        entries: usize,
    },
}

/// Receives the answer to a read.
pub type VisitRead<'a> = dyn FnMut(ReadItem<'_>) + Send + 'a;

/// What `XREADGROUP ... CLAIM` tells about an entry. Both are 0 for a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Idleness {
    /// The time since its last delivery.
    pub idle_ms: u64,
    /// How often it was delivered before.
    pub deliveries: u64,
}

/// Receives the answer to a read that may claim. The entries for `>` come with their idleness.
pub type VisitClaimingRead<'a> = dyn FnMut(ReadItem<'_>, Option<Idleness>) + Send + 'a;

/// The result of `XREADGROUP ... CLAIM`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ClaimingRead {
    /// How many streams are part of the answer.
    pub streams: usize,
    /// From when on a further pending entry can be claimed, if there is one.
    pub next_claim_at: Option<u64>,
}

/// Where XREAD begins in a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadStart {
    /// Behind an id.
    After(StreamId),
    /// `$`: behind the last id.
    End,
    /// `+`: at the last entry.
    LastEntry,
}

impl ReadStart {
    /// The id behind which the read begins, if that is known.
    pub const fn id(self) -> Option<StreamId> {
        match self {
            Self::After(id) => Some(id),
            Self::End | Self::LastEntry => None,
        }
    }

    pub(super) async fn resolve(self, stream: &mut Collection<'_>) -> Result<StreamId> {
        match (self, Deque::len(stream).checked_sub(1)) {
            (Self::After(id), _) => Ok(id),
            (Self::End, _) => Ok(State::of(stream)?.last_id),
            (Self::LastEntry, None) => Ok(StreamId::MIN),
            (Self::LastEntry, Some(last)) => {
                let label = Box::pin(entries::label_at(stream, last)).await?;
                Ok(label.id.predecessor().unwrap_or_default())
            }
        }
    }
}

/// The options of XREADGROUP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupRead<'a> {
    /// The reader, which is created if necessary.
    pub name: ConsumerName<'a>,
    /// The most entries of each stream.
    pub count: usize,
    /// NOACK: new entries do not become pending.
    pub skips_pending: bool,
    /// Whether the caller has waited. A stream without new entries is then left unchanged, so that
    /// a turn in vain writes nothing.
    pub is_retry: bool,
}

/// Delivers the entries that have been pending longest. Returns how many, and when the next is due.
pub(super) async fn deliver_idle(
    stream: &mut Collection<'_>,
    group: Group,
    (read, idle_ms_min): (GroupRead<'_>, u64),
    visit: &mut VisitClaimingRead<'_>,
) -> Result<(usize, Option<u64>)> {
    let due = due::find(stream, group.owner, read.count, idle_ms_min).await?;
    let claimed = due.entries.len();
    if claimed == 0 {
        return Ok((0, due.next_at));
    }
    let consumer = Consumer::seen_now(stream, group.owner, read.name).await?;
    let now = consumer.seen_at;
    for (done, (old, ranks)) in due.entries.into_iter().enumerate() {
        let Delivery { id, count, .. } = old.delivery;
        let idleness = Idleness { idle_ms: old.delivery.idle_ms(now), deliveries: count };
        let mut pass = |entry: EntryRef<'_>| visit(ReadItem::Entry(entry), Some(idleness));
        entries::visit_ranks(stream, ranks, End::Front, &mut pass).await?;
        let delivery = Delivery { id, delivered_at: now, count: old.delivery.next_count() };
        Pending::new(consumer.owner, delivery).save(stream, group.owner, Some(old)).await?;
        stream.describe_with(|out| steps::deliver(out, read.name, delivery));
        stream.pace(done).await;
    }
    let consumer = Consumer { active_at: Some(consumer.seen_at), ..consumer };
    consumer.save(stream, group.owner, read.name.consumer).await?;
    Ok((claimed, due.next_at))
}

pub(super) async fn deliver_new(
    stream: &mut Collection<'_>,
    mut group: Group,
    read: GroupRead<'_>,
    visit: &mut VisitRead<'_>,
) -> Result<usize> {
    let state = State::of(stream)?;
    let len = Deque::len(stream);
    let after = group.last_id;
    let mut pending_ids = SmallVec::<[StreamId; 16]>::new();
    let is_shared = stream.has_shared_key();
    if is_shared {
        pending_ids.extend(shared::take_late(stream, group.owner, read.count, visit).await?);
    }
    let late = pending_ids.len();
    group.entries_read = group.entries_read.map(|read| read.wrapping_add(late as u64));
    let mut deliver = |entry: EntryRef<'_>| {
        group.entries_read = state.count_read(len, group.last_id, entry.id, group.entries_read);
        group.last_id = entry.id;
        if !read.skips_pending || is_shared {
            pending_ids.push(entry.id);
        }
        visit(ReadItem::Entry(entry));
    };
    let delivered =
        late + entries::visit_after(stream, after, read.count - late, &mut deliver).await?;
    if delivered > 0 {
        group.advance(stream, read.name.group).await?;
    } else if read.is_retry {
        return Ok(0);
    }
    if is_shared && read.skips_pending {
        shared::acknowledge(stream, (read.name.group, group), &pending_ids).await?;
        pending_ids.clear();
    }
    let mut consumer = Consumer::seen_now(stream, group.owner, read.name).await?;
    for (done, &id) in pending_ids.iter().enumerate() {
        // The entry may be pending already, after XGROUP SETID or a forced XCLAIM.
        let old = Pending::find(stream, group.owner, id).await?;
        let delivery = Delivery { id, delivered_at: consumer.seen_at, count: 1 };
        Pending::new(consumer.owner, delivery).save(stream, group.owner, old).await?;
        consumer.active_at = Some(consumer.seen_at);
        stream.pace(done).await;
    }
    consumer.save(stream, group.owner, read.name.consumer).await?;
    stream.describe_with(|out| {
        steps::deliver_all(out, read.name, &pending_ids, (consumer.seen_at, 1))
    });
    Ok(delivered)
}

pub(super) async fn deliver_again(
    stream: &mut Collection<'_>,
    group: Group,
    after: StreamId,
    read: GroupRead<'_>,
    visit: &mut VisitRead<'_>,
) -> Result<usize> {
    let consumer = Consumer::seen_now(stream, group.owner, read.name).await?;
    consumer.save(stream, group.owner, read.name.consumer).await?;
    let Some(first_id) = after.successor() else { return Ok(0) };
    let mut cursor = Cursor::new(group.owner, consumer.owner, first_id);
    let mut delivered = 0;
    while delivered < read.count
        && let Some(old) = cursor.next(stream).await?
    {
        delivered += 1;
        let id = old.delivery.id;
        let count = old.delivery.next_count();
        let Some(ranks) = entries::find(stream, id).await? else {
            visit(ReadItem::Deleted(id));
            continue;
        };
        let mut pass = |entry: EntryRef<'_>| visit(ReadItem::Entry(entry));
        entries::visit_ranks(stream, ranks, End::Front, &mut pass).await?;
        let delivery = Delivery { id, delivered_at: consumer.seen_at, count };
        Pending { delivery, ..old }.save(stream, group.owner, Some(old)).await?;
        stream.describe_with(|out| steps::deliver(out, read.name, delivery));
    }
    Ok(delivered)
}
