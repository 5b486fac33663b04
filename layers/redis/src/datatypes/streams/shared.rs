//! What commands do differently on a stream that [regions share](crate::shared).
//!
//! The last nine digits of a generated id are its *origin*, which stands for its writer. So ids are
//! unique, and the entries of one origin arrive in their order.
//!
//! A group has two further sets of ids, in the tree of the pending entries:
//!
//! ```text
//! 0 group 3 id  -> nothing       late: behind the last delivered id, and not yet delivered
//! 0 group 4 id  -> nothing       held: acknowledged, while an earlier entry is not
//! ```
//!
//! The replicator gets these steps of hidden items. An id has 16 bytes, big-endian.
//!
//! | step | items |
//! |---|---|
//! | `xdel` | `id` for each entry that any command has removed |
//! | `xack` | `group`; `first`, the first entry; `id` for each origin whose acknowledged prefix ends there |

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range, RangeInclusive};

use ferrokit_protocol::refusal::Result;

use super::directory::{Bytes, Group, Owner, collect};
use super::entries::{self, EntryRef, Label};
use super::read::{ReadItem, VisitRead};
use super::state::State;
use super::{PENDING, queue};
use crate::collection::{Collection, Deque, End};
use crate::concurrency::Boxed;
use crate::db::Db;
use crate::layout::changes::Item;
use crate::layout::stream_id::{NewId, StreamId};

const ORIGINS: u64 = 1_000_000_000;
const ALL: RangeInclusive<StreamId> = StreamId::MIN..=StreamId::MAX;
/// How many held ids an acknowledgement searches for one that it can replace.
const REPLACEABLE_MAX: usize = 8;

impl StreamId {
    /// Stands for the writer that has generated this id in a shared stream. It is 0 for the usual
    /// ids of other streams.
    pub const fn origin(self) -> u64 {
        if self.sequence < ORIGINS { 0 } else { ORIGINS + self.sequence % ORIGINS }
    }
}

impl Db<'_> {
    /// Like [`NewId::parse`]. In a shared stream, `millis` means `millis-*`.
    pub fn parse_new_id(&self, key: &[u8], text: &[u8]) -> Option<NewId> {
        match NewId::parse(text)? {
            NewId::Exactly(id) if self.is_shared(key) && !text.contains(&b'-') => {
                Some(NewId::Within(id.millis))
            }
            id => Some(id),
        }
    }
}

/// A set of ids that a group has.
#[derive(Clone, Copy)]
pub(super) enum Marks {
    Late = 3,
    Held = 4,
}

impl Marks {
    pub(super) fn key(self, group: Owner, id: StreamId) -> Bytes {
        let mut key = queue::prefix(group, &[self as u8]);
        key.extend_from_slice(&id.key());
        key
    }

    pub(super) async fn ranks(
        self,
        stream: &mut Collection<'_>,
        group: Owner,
        ids: RangeInclusive<StreamId>,
    ) -> Result<Range<usize>> {
        let (start, _) = PENDING.rank(stream, &self.key(group, *ids.start())).await?;
        let (end, has_end) = PENDING.rank(stream, &self.key(group, *ids.end())).await?;
        Ok(start..start.max(end + usize::from(has_end)))
    }

    /// Removes the marks up to an id.
    pub(super) fn clear<'a>(
        self,
        stream: &'a mut Collection<'_>,
        group: Owner,
        last: StreamId,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let ranks = self.ranks(stream, group, StreamId::MIN..=last).await?;
            PENDING.remove_range(stream, ranks).await
        })
    }
}

/// The ids with which some keys in the tree of the pending entries end.
pub(super) async fn ids_at(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
) -> Result<Vec<StreamId>> {
    collect(stream, PENDING, ranks, |it| StreamId::of_key(it.key)).await
}

async fn first_id_at(stream: &mut Collection<'_>, ranks: Range<usize>) -> Result<Option<StreamId>> {
    Ok(ids_at(stream, ranks.start..ranks.end.min(ranks.start + 1)).await?.pop())
}

/// Refuses a command if the stream is shared.
pub(super) fn check_local(stream: &Collection<'_>, cause: &str) -> Result<()> {
    if !stream.has_shared_key() {
        return Ok(());
    }
    Err(stream.store().no_merge(&format!("the stream is shared, and regions cannot merge {cause}")))
}

/// Returns the lowest id of this writer that XADD may give.
pub(super) fn new_id(stream: &Collection<'_>, id: NewId, last: StreamId) -> Result<StreamId> {
    if matches!(id, NewId::Exactly(_)) {
        check_local(stream, "a full ID in XADD: give * or only the milliseconds")?;
    }
    let origin = ORIGINS + stream.store().shared_writer() % ORIGINS;
    let now = stream.timestamp().0;
    let least = id.after(last, now)?;
    let turns = least.sequence.saturating_sub(origin).checked_next_multiple_of(ORIGINS);
    if let Some(sequence) = turns.and_then(|turns| turns.checked_add(origin)) {
        return Ok(StreamId::new(least.millis, sequence));
    }
    let next = id.after(StreamId::new(least.millis, u64::MAX), now)?;
    Ok(StreamId::new(next.millis, origin))
}

/// Precedes the removal of entries.
pub(super) fn describe_removal<'a>(
    stream: &'a mut Collection<'_>,
    ranks: Range<usize>,
) -> Boxed<'a, ()> {
    Box::pin(async move {
        for (done, id) in entry_ids(stream, ranks).await?.into_iter().enumerate() {
            stream.describe("xdel", &[], &[Item::Hidden(b"id", &id.key())]);
            stream.pace(done).await;
        }
        Ok(())
    })
}

pub(super) async fn entry_ids(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
) -> Result<Vec<StreamId>> {
    let mut ids = Vec::new();
    let mut keep = |label: Label| {
        ids.push(label.id);
        ControlFlow::Continue(())
    };
    entries::search_labels(stream, ranks, End::Front, &mut keep).await?;
    Ok(ids)
}

/// Returns how many entries have at most this id.
pub(super) async fn count_up_to(stream: &mut Collection<'_>, id: StreamId) -> Result<usize> {
    let (below, is_found) = Deque::rank(stream, &id.key()).await?;
    Ok(below + usize::from(is_found))
}

/// Visits up to `count` late entries, which cease to be late. Returns their ids.
pub(super) fn take_late<'a>(
    stream: &'a mut Collection<'_>,
    group: Owner,
    count: usize,
    visit: &'a mut VisitRead<'_>,
) -> Boxed<'a, Vec<StreamId>> {
    Box::pin(async move {
        let mut pass = |entry: EntryRef<'_>| visit(ReadItem::Entry(entry));
        let mut rest = Marks::Late.ranks(stream, group, ALL).await?;
        let start = rest.start;
        let mut taken = Vec::new();
        while taken.len() < count
            && let Some(id) = first_id_at(stream, rest.clone()).await?
        {
            if let Some(ranks) = entries::find(stream, id).await? {
                entries::visit_ranks(stream, ranks, End::Front, &mut pass).await?;
                taken.push(id);
            }
            rest.start += 1;
            stream.pace(rest.start - start).await;
        }
        PENDING.remove_range(stream, start..rest.start).await?;
        Ok(taken)
    })
}

/// Returns how many entries a group has yet to read. Its counters do not tell that here.
pub(super) fn lag<'a>(stream: &'a mut Collection<'_>, group: Group) -> Boxed<'a, usize> {
    Box::pin(async move {
        let len = Deque::len(stream);
        let passed = count_up_to(stream, group.last_id).await?;
        let ids = State::of(stream)?.first_id..=StreamId::MAX;
        let late = Marks::Late.ranks(stream, group.owner, ids).await?;
        Ok(len - passed + late.len().min(passed))
    })
}

/// Returns the id up to which no entry is pending or unread.
pub(super) async fn end_of_prefix(stream: &mut Collection<'_>, group: Group) -> Result<StreamId> {
    let pending = group.owner.ranks(stream, PENDING).await?;
    let late = Marks::Late.ranks(stream, group.owner, ALL).await?;
    let mut end = group.last_id;
    for ranks in [pending, late] {
        if let Some(first) = first_id_at(stream, ranks).await? {
            end = end.min(first.predecessor().unwrap_or_default());
        }
    }
    Ok(end)
}

/// Follows the acknowledgement of entries. Tells the replicator how far the prefix has grown.
pub(super) fn acknowledge<'a>(
    stream: &'a mut Collection<'_>,
    (name, group): (&'a [u8], Group),
    ids: &'a [StreamId],
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let end = end_of_prefix(stream, group).await?;
        let held = Marks::Held.ranks(stream, group.owner, StreamId::MIN..=end).await?;
        let released = ids_at(stream, held.clone()).await?;
        PENDING.remove_range(stream, held).await?;
        let mut ends = BTreeMap::<u64, StreamId>::new();
        for (done, &id) in released.iter().chain(ids).enumerate() {
            if id > end {
                hold(stream, group.owner, id).await?;
            } else {
                ends.entry(id.origin()).and_modify(|last| *last = id.max(*last)).or_insert(id);
            }
            stream.pace(done).await;
        }
        let first = State::of(stream)?.first_id.key();
        let leading = [Item::Hidden(b"group", name), Item::Hidden(b"first", &first)];
        for id in ends.into_values() {
            stream.describe_for_merge(|out| {
                out.add("xack", &leading, &[Item::Hidden(b"id", &id.key())])
            });
        }
        Ok(())
    })
}

/// Between two pending entries, only the last id of an origin matters. So an entry that stays
/// pending does not make the set grow.
async fn hold(stream: &mut Collection<'_>, group: Owner, id: StreamId) -> Result<()> {
    let pending = group.ranks(stream, PENDING).await?;
    let (rank, _) = PENDING.rank(stream, &group.key(&id.key())).await?;
    let before = first_id_at(stream, rank.saturating_sub(1).max(pending.start)..rank).await?;
    let after = first_id_at(stream, rank..pending.end).await?;
    let between = before.unwrap_or(StreamId::MIN)..=after.unwrap_or(StreamId::MAX);
    let mut ranks = Marks::Held.ranks(stream, group, between).await?;
    ranks.start = ranks.start.max(ranks.end.saturating_sub(REPLACEABLE_MAX));
    let mut last = id;
    for other in ids_at(stream, ranks).await? {
        if other.origin() == id.origin() {
            PENDING.remove(stream, &Marks::Held.key(group, other)).await?;
            last = last.max(other);
        }
    }
    PENDING.put(stream, &Marks::Held.key(group, last), &[]).await.map(drop)
}
