//! [`Group`]: the handle of a consumer group.

use bytes::Bytes;
use ferrokit_redis::streams::{GroupPosition, PendingFilter};

use super::elements::{Cursor, Elements};
use super::target::{Target, on};
use super::{Consumer, ConsumerInfo, PendingEntry, StreamId};
use crate::error::has_code;
use crate::operations::owned;
use crate::{ErrorKind, Result};

/// Consumers that share the entries of a [`Stream`](super::Stream). Each entry is delivered to one
/// of them, and is *pending* until it is acknowledged.
///
/// An operation that needs the group fails with `NoSuchGroup` without it, or with `NoSuchKey` if it
/// also needs the absent stream. The [module](super) describes other errors.
#[derive(Debug, Clone)]
pub struct Group<'a> {
    pub(super) stream: Target<'a>,
    pub(super) name: Bytes,
}

/// Which entries a [`Group`] gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupStart {
    /// All entries.
    Oldest,
    /// Those that are added from now on.
    New,
    /// Those that follow this id.
    After(StreamId),
}

impl GroupStart {
    fn position(self) -> GroupPosition {
        let last_id = match self {
            Self::Oldest => Some(StreamId::MIN),
            Self::New => None,
            Self::After(id) => Some(id),
        };
        GroupPosition { last_id, entries_read: None }
    }
}

impl<'a> Group<'a> {
    /// Creates the group, and the stream if that is absent. Returns `false`, and changes nothing,
    /// if the group exists.
    pub async fn create(&self, start: GroupStart) -> Result<bool> {
        on!(self.stream, |db, key| async {
            match db.stream_create_group(key, &self.name, start.position(), true).await {
                Err(refusal) if has_code(&refusal, "BUSYGROUP") => Ok(false),
                created => created.map(|()| true),
            }
        })
    }

    /// Removes the group with its consumers, and returns whether it existed.
    pub async fn destroy(&self) -> Result<bool> {
        match on!(self.stream, |db, key| db.stream_remove_group(key, &self.name)) {
            Err(error) if error.kind() == ErrorKind::NoSuchKey => Ok(false),
            existed => existed,
        }
    }

    /// Sets where the group reads on.
    pub async fn seek(&self, start: GroupStart) -> Result<()> {
        on!(self.stream, |db, key| db.stream_move_group(key, &self.name, start.position()))
    }

    /// Acknowledges entries, and returns how many were pending.
    pub async fn ack(&self, ids: impl IntoIterator<Item = StreamId> + Send) -> Result<usize> {
        let ids = Vec::from_iter(ids);
        on!(self.stream, |db, key| db.stream_acknowledge(key, &self.name, &ids))
    }

    /// The pending entries, by id.
    pub fn pending(&self) -> Elements<'a, PendingEntry> {
        Elements::new(&self.stream, Pending { group: self.name.clone(), first_id: StreamId::MIN })
    }

    /// A handle of a consumer. Its first read or claim creates it.
    pub fn consumer(&self, name: impl AsRef<[u8]>) -> Consumer<'a> {
        Consumer {
            stream: self.stream.clone(),
            group: self.name.clone(),
            name: owned(name.as_ref()),
        }
    }

    /// The consumers, by name.
    pub async fn consumers(&self) -> Result<Vec<ConsumerInfo>> {
        on!(self.stream, |db, key| db.stream_consumers(key, &self.name))
    }
}

#[derive(Clone)]
struct Pending {
    group: Bytes,
    first_id: StreamId,
}

impl Cursor for Pending {
    type Item = PendingEntry;

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let filter = PendingFilter { ids: self.first_id..=StreamId::MAX, idle_ms_min: 0, count };
        *chunk = on!(target, |db, key| db.stream_pending(key, &self.group, None, filter))?;
        let next_id = chunk.get(count - 1).and_then(|last| last.delivery.id.successor());
        self.first_id = next_id.unwrap_or(StreamId::MAX);
        Ok(next_id.is_some())
    }
}
