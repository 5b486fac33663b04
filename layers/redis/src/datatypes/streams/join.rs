//! Applies what [other regions](crate::shared) have done to a stream.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use ferrokit_protocol::refusal::Result;

use super::directory::{Group, Owner};
use super::entries::{self, EntryRef};
use super::shared::{Marks, count_up_to, end_of_prefix, entry_ids, ids_at};
use super::state::State;
use super::{PENDING, groups, notify, steps};
use crate::collection::{Collection, Deque, End};
use crate::concurrency::Boxed;
use crate::db::Db;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;

/// The entries or marks that are looked at between two pauses.
const READ_AT_ONCE: usize = 256;

/// The names and values of an entry.
pub type Fields<'a> = Vec<(&'a [u8], &'a [u8])>;

/// The changes that a join makes to one stream.
#[derive(Debug, Default)]
pub struct StreamJoin<'a> {
    /// Entries with at least one field and any id but `0-0`. `None` removes one.
    pub entries: BTreeMap<StreamId, Option<Fields<'a>>>,
    /// The groups that are destroyed first.
    pub destroyed: Vec<&'a [u8]>,
    /// All groups that the stream has afterwards.
    pub groups: BTreeMap<&'a [u8], SharedProgress>,
    /// Whether the stream stays without entries.
    pub may_be_empty: bool,
}

/// The entries that a group need not deliver in this region.
#[derive(Debug, Default)]
pub struct SharedProgress {
    /// The group has begun behind this id.
    pub start: StreamId,
    /// For each [origin](StreamId::origin), up to where other regions have acknowledged its entries.
    pub acknowledged: BTreeMap<u64, StreamId>,
    /// Where that has grown with this join.
    pub grown: Vec<RangeInclusive<StreamId>>,
}

impl SharedProgress {
    fn covers(&self, id: StreamId) -> bool {
        id <= self.start || self.acknowledged.get(&id.origin()).is_some_and(|last| id <= *last)
    }
}

impl Db<'_> {
    /// Changes a stream, as one write of a join. Consumers and pending entries stay.
    pub fn stream_join<'a>(&'a mut self, key: &'a [u8], join: &'a StreamJoin<'a>) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut stream = self.write_collection(key, Type::Stream).await?;
            stream.check_no_feed()?;
            let mut state = State::of(&stream)?;
            let added = add_entries(&mut stream, &mut state, join).await?;
            remove_entries(&mut stream, &mut state, join).await?;
            state.save(&mut stream);
            for name in &join.destroyed {
                groups::destroy(&mut stream, name).await?;
            }
            for (done, (name, progress)) in join.groups.iter().enumerate() {
                join_group(&mut stream, name, progress, &added).await?;
                stream.pace(done).await;
            }
            if Deque::len(&stream) == 0 && !join.may_be_empty {
                stream.clear();
            }
            // A copy needs no marks.
            stream.describe_nothing();
            stream.commit().await
        })
    }

    /// Returns each group, and the id up to which it has no pending or unread entry.
    pub fn stream_acknowledged<'a>(
        &'a mut self,
        key: &'a [u8],
    ) -> Boxed<'a, Vec<(Vec<u8>, StreamId)>> {
        Box::pin(async move {
            let mut stream = self.read_collection(key, Type::Stream).await?;
            let mut all = Vec::new();
            for (name, group) in Group::all(&mut stream).await? {
                all.push((name, end_of_prefix(&mut stream, group).await?));
                stream.pace(all.len()).await;
            }
            Ok(all)
        })
    }
}

/// Returns the ids of the entries that are new.
async fn add_entries(
    stream: &mut Collection<'_>,
    state: &mut State,
    join: &StreamJoin<'_>,
) -> Result<Vec<StreamId>> {
    let mut added = Vec::new();
    for (done, (&id, fields)) in join.entries.iter().enumerate() {
        stream.pace(done).await;
        let Some(fields) = fields else { continue };
        if id > state.last_id {
            entries::append(stream, state, id, fields).await?;
            stream.describe_with(|out| steps::add(out, id, fields.iter().copied()));
        } else if !insert(stream, state, id, fields).await? {
            continue;
        }
        added.push(id);
    }
    if !added.is_empty() {
        stream.note_addition();
        notify(stream, "xadd");
    }
    Ok(added)
}

/// Returns `false` if the stream has this entry already.
async fn insert(
    stream: &mut Collection<'_>,
    state: &mut State,
    id: StreamId,
    fields: &Fields<'_>,
) -> Result<bool> {
    let (rank, is_found) = Deque::rank(stream, &id.key()).await?;
    if is_found {
        let mut is_same = false;
        let mut compare = |old: EntryRef<'_>| is_same = old.fields().eq(fields.iter().copied());
        entries::visit_ranks(stream, rank..rank + 1, End::Front, &mut compare).await?;
        if is_same {
            return Ok(false);
        }
        entries::remove(stream, state, rank..rank + 1).await?;
    }
    entries::insert(stream, state, (rank, id), fields).await?;
    stream.describe_whole_for_tap();
    stream.describe_with(|out| steps::insert(out, id, fields));
    Ok(true)
}

/// Entries at the front count as trimmed, and others as deleted.
async fn remove_entries(
    stream: &mut Collection<'_>,
    state: &mut State,
    join: &StreamJoin<'_>,
) -> Result<()> {
    let len = Deque::len(stream);
    let mut trimmed = 0;
    for (done, (&id, fields)) in join.entries.iter().enumerate() {
        stream.pace(done).await;
        if fields.is_some() {
            continue;
        }
        match entries::find(stream, id).await? {
            None => {}
            Some(ranks) if ranks.start == trimmed => trimmed += 1,
            Some(ranks) => {
                entries::remove(stream, state, ranks).await?;
                state.max_deleted_id = state.max_deleted_id.max(id);
                stream.describe_with(|out| steps::remove(out, id));
            }
        }
    }
    if Deque::len(stream) < len {
        notify(stream, "xdel");
    }
    if trimmed > 0 {
        entries::remove(stream, state, 0..trimmed).await?;
        stream.describe_with(|out| steps::trim(out, state.first_id));
        notify(stream, "xtrim");
    }
    Ok(())
}

async fn join_group(
    stream: &mut Collection<'_>,
    name: &[u8],
    progress: &SharedProgress,
    added: &[StreamId],
) -> Result<()> {
    let Some(mut group) = Group::find(stream, name).await? else {
        let owner = Owner::allocate(stream)?;
        let group = Group { owner, last_id: progress.start, entries_read: None };
        group.save(stream, name).await?;
        stream.describe_with(|out| steps::create_group(out, name, group));
        notify(stream, "xgroup-create");
        let last = progress.acknowledged.values().max().copied();
        return skip(stream, (name, group), progress, last.unwrap_or_default()).await;
    };
    let mut last_covered = StreamId::MIN;
    let mut passed = 0;
    for (done, &id) in added.iter().enumerate() {
        if progress.covers(id) {
            last_covered = id;
            passed += u64::from(id <= group.last_id);
        } else if id <= group.last_id {
            PENDING.put(stream, &Marks::Late.key(group.owner, id), &[]).await?;
        }
        stream.pace(done).await;
    }
    // Otherwise its backlog would count these as lost.
    if let Some(read) = group.entries_read.as_mut().filter(|_| passed > 0) {
        *read += passed;
        group.advance(stream, name).await?;
    }
    for ids in &progress.grown {
        last_covered = last_covered.max(*ids.end());
        let late = Marks::Late.ranks(stream, group.owner, ids.clone()).await?;
        for (done, id) in ids_at(stream, late).await?.into_iter().enumerate() {
            if progress.covers(id) {
                PENDING.remove(stream, &Marks::Late.key(group.owner, id)).await?;
            }
            stream.pace(done).await;
        }
    }
    // Without a reader in this region, the marks of trimmed entries would stay.
    let trimmed = State::of(stream)?.first_id.predecessor().unwrap_or(StreamId::MAX);
    Marks::Late.clear(stream, group.owner, trimmed).await?;
    skip(stream, (name, group), progress, last_covered).await
}

/// Moves a group past the entries up to an id. Those that it still has to deliver become late.
fn skip<'a>(
    stream: &'a mut Collection<'_>,
    (name, mut group): (&'a [u8], Group),
    progress: &'a SharedProgress,
    last: StreamId,
) -> Boxed<'a, ()> {
    Box::pin(async move {
        if last <= group.last_id {
            return Ok(());
        }
        let ranks = count_up_to(stream, group.last_id).await?..count_up_to(stream, last).await?;
        for start in ranks.clone().step_by(READ_AT_ONCE) {
            for id in entry_ids(stream, start..ranks.end.min(start + READ_AT_ONCE)).await? {
                if !progress.covers(id) {
                    PENDING.put(stream, &Marks::Late.key(group.owner, id), &[]).await?;
                }
                group.last_id = id;
                group.entries_read = None;
            }
            stream.bound_memory().await?;
            stream.store().pause().await;
        }
        group.advance(stream, name).await
    })
}
