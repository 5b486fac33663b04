//! XGROUP and XACK: the commands that manage consumer groups.

use std::borrow::Cow;

use ferrokit_protocol::refusal::{Refusal, Result};

use super::directory::{Consumer, Group, Owner};
use super::state::State;
use super::{DIRECTORY, notify, queue, steps};
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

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
    /// How many entries the stream has had up to there, if that is known. It is lowered to the
    /// number of all entries that were ever added.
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

pub(super) fn group_at(
    stream: &Collection<'_>,
    owner: Owner,
    position: GroupPosition,
) -> Result<Group> {
    let state = State::of(stream)?;
    let last_id = position.last_id.unwrap_or(state.last_id);
    let entries_read = position.entries_read.map(|read| read.min(state.entries_added));
    Ok(Group { owner, last_id, entries_read })
}

/// Removes a group with all that it owns, and returns whether it existed.
pub(super) async fn destroy(stream: &mut Collection<'_>, group: &[u8]) -> Result<bool> {
    let Some(found) = Group::find(stream, group).await? else { return Ok(false) };
    let consumers = Consumer::all(stream, found.owner).await?;
    for (done, (_, consumer)) in consumers.into_iter().enumerate() {
        consumer.owner.clear(stream).await?;
        stream.bound_memory().await?;
        stream.pace(done).await;
    }
    found.owner.clear(stream).await?;
    queue::clear(stream, found.owner).await?;
    DIRECTORY.remove(stream, &Owner::STREAM.key(group)).await?;
    stream.describe_with(|out| steps::remove_group(out, group));
    notify(stream, "xgroup-destroy");
    Ok(true)
}

/// A name as the errors of Redis show it.
fn up_to_zero(name: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(name.split(|byte| *byte == 0).next().unwrap_or_default())
}
