//! [`StreamContents`]: a whole stream in memory, for DUMP and RESTORE.

use std::collections::BTreeMap;

use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::Result;

use super::directory::{Consumer, Group, Owner};
use super::entries::{self, StreamEntry};
use super::idempotence::Idempotence;
use super::info::{self, ConsumerInfo};
use super::pending::{self, Delivery, Pending};
use super::state::State;
use crate::collection::{Collection, End};
use crate::layout::stream_id::StreamId;

/// All that a stream holds, except what it remembers of idempotent producers. The entries that XNACK
/// has released belong to a consumer with the empty name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct StreamContents {
    /// The entries, with strictly ascending ids.
    pub entries: Vec<StreamEntry>,
    /// No entry has a higher id.
    pub last_id: StreamId,
    /// The highest id that XDEL has removed, or `0-0`.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub entries_added: u64,
    /// The groups, with different names.
    pub groups: Vec<GroupContents>,
}

/// All that a group holds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct GroupContents {
    /// Its name.
    pub name: Vec<u8>,
    /// The id up to which entries were delivered.
    pub last_id: StreamId,
    /// How many entries the stream has had up to there, if that is known.
    pub entries_read: Option<u64>,
    /// The consumers, with different names.
    pub consumers: Vec<ConsumerContents>,
}

/// All that a consumer holds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ConsumerContents {
    /// Its name.
    pub name: Vec<u8>,
    /// When it last tried to read or claim.
    pub seen_at: u64,
    /// When it last got a pending entry.
    pub active_at: Option<u64>,
    /// Its pending entries. An id is pending at most once in a group.
    pub pending: Vec<Delivery>,
}

/// What a stream has beyond those of Redis 7.
#[derive(Default)]
pub(crate) struct Additions {
    /// The released entries of each group that has some, in the order of their release.
    pub(crate) released: BTreeMap<Vec<u8>, Vec<Delivery>>,
    pub(crate) idempotence: Option<Idempotence>,
}

impl Additions {
    pub(crate) fn is_empty(&self) -> bool {
        self.released.is_empty() && self.idempotence.is_none()
    }

    /// Gives the released entries of each group to a consumer with the empty name.
    pub(crate) fn fold_into(mut self, mut contents: StreamContents) -> StreamContents {
        for group in &mut contents.groups {
            let Some(released) = self.released.remove(&group.name) else { continue };
            if group.consumers.first().is_none_or(|first| !first.name.is_empty()) {
                group.consumers.insert(0, ConsumerContents::default());
            }
            let pending = &mut group.consumers[0].pending;
            pending.extend(released);
            sort::by_key(pending, |delivery| delivery.id);
        }
        contents
    }
}

/// Reads a whole stream. Names and ids ascend.
pub(crate) async fn export(stream: &mut Collection<'_>) -> Result<StreamContents> {
    let (contents, additions) = export_whole(stream).await?;
    Ok(additions.fold_into(contents))
}

/// Like [`export`], but the released entries are among the additions.
pub(crate) async fn export_whole(
    stream: &mut Collection<'_>,
) -> Result<(StreamContents, Additions)> {
    let idempotence = Idempotence::export(stream).await?;
    let mut additions = Additions { idempotence, ..Additions::default() };
    let mut groups = Vec::new();
    for (name, Group { owner, last_id, entries_read }) in Group::all(stream).await? {
        let mut consumers = Vec::new();
        for consumer in info::consumers(stream, owner, usize::MAX).await? {
            let ConsumerInfo { name, seen_at, active_at, pending, .. } = consumer;
            consumers.push(ConsumerContents { name, seen_at, active_at, pending });
        }
        let released = pending::released(stream, owner).await?;
        if !released.is_empty() {
            additions.released.insert(name.clone(), released);
        }
        groups.push(GroupContents { name, last_id, entries_read, consumers });
        stream.pace(groups.len()).await;
    }
    let State { last_id, max_deleted_id, entries_added, .. } = State::of(stream)?;
    let entries = entries::copy(stream, End::Front, usize::MAX).await?;
    Ok((StreamContents { entries, last_id, max_deleted_id, entries_added, groups }, additions))
}

/// Fills an empty collection.
pub(crate) async fn import(
    stream: &mut Collection<'_>,
    contents: &StreamContents,
    additions: &Additions,
) -> Result<()> {
    let mut state = State::default();
    let mut fields = Vec::<(&[u8], &[u8])>::new();
    for (done, entry) in contents.entries.iter().enumerate() {
        fields.clear();
        fields.extend(entry.fields.iter().map(|(name, value)| (name.as_slice(), value.as_slice())));
        entries::append(stream, &mut state, entry.id, &fields).await?;
        stream.pace(done).await;
    }
    let StreamContents { last_id, max_deleted_id, entries_added, .. } = *contents;
    State { last_id, max_deleted_id, entries_added, ..state }.save(stream);
    for (done, group) in contents.groups.iter().enumerate() {
        let released = additions.released.get(&group.name).map(Vec::as_slice);
        import_group(stream, group, released.unwrap_or_default()).await?;
        stream.pace(done).await;
    }
    if let Some(idempotence) = &additions.idempotence {
        idempotence.import(stream).await?;
    }
    Ok(())
}

async fn import_group(
    stream: &mut Collection<'_>,
    contents: &GroupContents,
    released: &[Delivery],
) -> Result<()> {
    let GroupContents { last_id, entries_read, .. } = *contents;
    let group = Owner::allocate(stream)?;
    Group { owner: group, last_id, entries_read }.save(stream, &contents.name).await?;
    for (done, delivery) in released.iter().enumerate() {
        Pending::released(delivery.id, delivery.count).save(stream, group, None).await?;
        stream.pace(done).await;
    }
    for (done, consumer) in contents.consumers.iter().enumerate() {
        let ConsumerContents { seen_at, active_at, .. } = *consumer;
        let owner = Consumer::register(stream, &consumer.name).await?;
        Consumer { owner, seen_at, active_at }.save(stream, group, &consumer.name).await?;
        for (done, &delivery) in consumer.pending.iter().enumerate() {
            Pending::new(owner, delivery).save(stream, group, None).await?;
            stream.pace(done).await;
        }
        stream.pace(done).await;
    }
    Ok(())
}
