//! [`StreamContents`]: a whole stream in memory, for DUMP and RESTORE.

use ferrokit_protocol::refusal::Result;

use super::directory::{Consumer, Group, Owner};
use super::entries::{self, StreamEntry};
use super::info::{self, ConsumerInfo};
use super::pending::{Delivery, Pending};
use super::state::State;
use crate::collection::{Collection, End};
use crate::layout::stream_id::StreamId;

/// All that a stream holds.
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

/// Reads a whole stream. Names and ids ascend.
pub(crate) async fn export(stream: &mut Collection<'_>) -> Result<StreamContents> {
    let mut groups = Vec::new();
    for (name, Group { owner, last_id, entries_read }) in Group::all(stream).await? {
        let mut consumers = Vec::new();
        for consumer in info::consumers(stream, owner, usize::MAX).await? {
            let ConsumerInfo { name, seen_at, active_at, pending, .. } = consumer;
            consumers.push(ConsumerContents { name, seen_at, active_at, pending });
        }
        groups.push(GroupContents { name, last_id, entries_read, consumers });
        stream.pace(groups.len()).await;
    }
    let State { last_id, max_deleted_id, entries_added, .. } = State::of(stream)?;
    let entries = entries::copy(stream, End::Front, usize::MAX).await?;
    Ok(StreamContents { entries, last_id, max_deleted_id, entries_added, groups })
}

/// Fills an empty collection.
pub(crate) async fn import(stream: &mut Collection<'_>, contents: &StreamContents) -> Result<()> {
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
        import_group(stream, group).await?;
        stream.pace(done).await;
    }
    Ok(())
}

async fn import_group(stream: &mut Collection<'_>, contents: &GroupContents) -> Result<()> {
    let GroupContents { last_id, entries_read, .. } = *contents;
    let group = Owner::allocate(stream)?;
    Group { owner: group, last_id, entries_read }.save(stream, &contents.name).await?;
    for (done, consumer) in contents.consumers.iter().enumerate() {
        let ConsumerContents { seen_at, active_at, .. } = *consumer;
        let owner = Consumer::register(stream, &consumer.name).await?;
        Consumer { owner, seen_at, active_at }.save(stream, group, &consumer.name).await?;
        for (done, &delivery) in consumer.pending.iter().enumerate() {
            Pending { consumer: owner, delivery }.save(stream, group, None).await?;
            stream.pace(done).await;
        }
        stream.pace(done).await;
    }
    Ok(())
}
