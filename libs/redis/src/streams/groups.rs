//! XGROUP and XACK: the commands that manage consumer groups.

use std::borrow::Cow;

use super::directory::{Consumer, Group, Owner};
use super::id::StreamId;
use super::pending::{Cursor, Pending};
use super::state::State;
use super::{DIRECTORY, commit};
use crate::collection::Collection;
use crate::db::Db;
use crate::refusal::{Refusal, Result};
use crate::value::Type;

/// Names a consumer within a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerName<'a> {
    /// The name of its group.
    pub group: &'a [u8],
    /// Its name within the group.
    pub consumer: &'a [u8],
}

/// How far a group has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupPosition {
    /// The group gets the entries after this id. `None` is the stream's last id, `$`.
    pub last_id: Option<StreamId>,
    /// How many entries the stream has had up to there, if that is known.
    pub entries_read: Option<u64>,
}

/// The words with which a command is refused if its group does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupRefusal {
    /// Those of XGROUP and XINFO.
    Managing,
    /// Those of XPENDING, XCLAIM and XAUTOCLAIM.
    Claiming,
    /// Those of XREADGROUP.
    Reading,
}

impl GroupRefusal {
    /// The refusal of XGROUP for an absent key.
    pub const NO_STREAM: Refusal = Refusal::text(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want \
         to use the MKSTREAM option to create an empty stream automatically.",
    );

    /// Returns the refusal, whose code is `NOGROUP`.
    #[cold]
    pub fn about(self, key: &[u8], group: &[u8]) -> Refusal {
        let key = up_to_zero(key);
        let group = up_to_zero(group);
        let missing = match self {
            Self::Managing => format!("consumer group '{group}' for key name '{key}'"),
            Self::Claiming | Self::Reading => format!("key '{key}' or consumer group '{group}'"),
        };
        let place = if self == Self::Reading { " in XREADGROUP with GROUP option" } else { "" };
        Refusal::Text(format!("NOGROUP No such {missing}{place}").into())
    }

    /// Returns a group, or this refusal.
    pub(super) async fn require(
        self,
        stream: &mut Collection<'_>,
        key: &[u8],
        group: &[u8],
    ) -> Result<Group> {
        Group::find(stream, group).await?.ok_or_else(|| self.about(key, group))
    }
}

/// The forms of XGROUP fail if the key is absent, and those that need the group if that is.
impl Db<'_> {
    /// Whether a stream has a group. `None` if the key is absent. Counts no hit or miss.
    pub async fn stream_has_group(&mut self, key: &[u8], group: &[u8]) -> Result<Option<bool>> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let found = Group::find(&mut stream, group).await?;
        Ok(stream.exists().then_some(found.is_some()))
    }

    /// XGROUP CREATE, with MKSTREAM if `creates_stream`. Fails if the group exists.
    pub async fn stream_create_group(
        &mut self,
        key: &[u8],
        group: &[u8],
        position: GroupPosition,
        creates_stream: bool,
    ) -> Result<()> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        if !stream.exists() && !creates_stream {
            return Err(GroupRefusal::NO_STREAM);
        }
        if Group::find(&mut stream, group).await?.is_some() {
            return Err(Refusal::text("BUSYGROUP Consumer Group name already exists"));
        }
        let owner = Owner::allocate(&mut stream)?;
        let created = group_at(&stream, owner, position)?;
        created.save(&mut stream, group).await?;
        commit(stream.without_waking(), "xgroup-create").await
    }

    /// XGROUP SETID.
    pub async fn stream_move_group(
        &mut self,
        key: &[u8],
        group: &[u8],
        position: GroupPosition,
    ) -> Result<()> {
        let mut stream = self.manage_stream(key).await?;
        let owner = GroupRefusal::Managing.require(&mut stream, key, group).await?.owner;
        let moved = group_at(&stream, owner, position)?;
        moved.save(&mut stream, group).await?;
        commit(&mut stream, "xgroup-setid").await
    }

    /// XGROUP DESTROY: returns whether the group existed.
    pub async fn stream_remove_group(&mut self, key: &[u8], group: &[u8]) -> Result<bool> {
        let mut stream = self.manage_stream(key).await?;
        let Some(found) = Group::find(&mut stream, group).await? else { return Ok(false) };
        let consumers = Consumer::all(&mut stream, found.owner).await?;
        for (done, (_, consumer)) in consumers.into_iter().enumerate() {
            consumer.owner.clear(&mut stream).await?;
            stream.bound_memory().await?;
            stream.pace(done).await;
        }
        found.owner.clear(&mut stream).await?;
        DIRECTORY.remove(&mut stream, &Owner::STREAM.key(group)).await?;
        commit(&mut stream, "xgroup-destroy").await?;
        Ok(true)
    }

    /// XGROUP CREATECONSUMER: returns whether the consumer is new.
    pub async fn stream_create_consumer(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
    ) -> Result<bool> {
        let mut stream = self.manage_stream(key).await?;
        let group = GroupRefusal::Managing.require(&mut stream, key, name.group).await?.owner;
        if Consumer::find(&mut stream, group, name.consumer).await?.is_some() {
            return Ok(false);
        }
        let consumer = Consumer::seen_now(&mut stream, group, name.consumer).await?;
        consumer.save(&mut stream, group, name.consumer).await?;
        stream.without_waking().commit().await?;
        Ok(true)
    }

    /// XGROUP DELCONSUMER: returns how many entries are no longer pending.
    pub async fn stream_remove_consumer(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
    ) -> Result<usize> {
        let mut stream = self.manage_stream(key).await?;
        let group = GroupRefusal::Managing.require(&mut stream, key, name.group).await?.owner;
        let Some(consumer) = Consumer::find(&mut stream, group, name.consumer).await? else {
            return Ok(0);
        };
        let mut cursor = Cursor::new(group, consumer.owner, StreamId::MIN);
        let mut removed = 0;
        while let Some(pending) = cursor.next(&mut stream).await? {
            pending.remove(&mut stream, group).await?;
            stream.bound_memory().await?;
            removed += 1;
        }
        consumer.owner.clear(&mut stream).await?;
        DIRECTORY.remove(&mut stream, &group.key(name.consumer)).await?;
        commit(stream.without_waking(), "xgroup-delconsumer").await?;
        Ok(removed)
    }

    /// XACK: returns how many of the entries were pending, which is 0 without the group.
    pub async fn stream_acknowledge(
        &mut self,
        key: &[u8],
        group: &[u8],
        ids: &[StreamId],
    ) -> Result<usize> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        let Some(group) = Group::find(&mut stream, group).await? else { return Ok(0) };
        let mut acknowledged = 0;
        for (done, id) in ids.iter().enumerate() {
            if let Some(pending) = Pending::find(&mut stream, group.owner, *id).await? {
                pending.remove(&mut stream, group.owner).await?;
                acknowledged += 1;
            }
            stream.pace(done).await;
        }
        stream.without_waking().commit().await?;
        Ok(acknowledged)
    }

    async fn manage_stream<'c>(&'c mut self, key: &'c [u8]) -> Result<Collection<'c>> {
        let stream = self.write_collection(key, Type::Stream).await?;
        if stream.exists() { Ok(stream) } else { Err(GroupRefusal::NO_STREAM) }
    }
}

fn group_at(stream: &Collection<'_>, owner: Owner, position: GroupPosition) -> Result<Group> {
    let last_id = position.last_id.unwrap_or(State::of(stream)?.last_id);
    Ok(Group { owner, last_id, entries_read: position.entries_read })
}

/// A name as the errors of Redis show it.
fn up_to_zero(name: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(name.split(|byte| *byte == 0).next().unwrap_or_default())
}
