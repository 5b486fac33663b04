//! [`Unread`]: the stream entries that dropped reads have made pending without returning them.
//!
//! A delivery cannot be undone once the group has read on. So the entries stay pending, which keeps
//! them over a crash, and the consumer's next read returns them.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;
use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::lock;
use ferrokit_redis::streams::{ConsumerName, EntryRef, PendingFilter};
use ferrokit_redis::{Db, End, Result};

use super::{Kind, Take, Taken};
use crate::{StreamEntry, StreamId};

/// Beyond this many consumers the oldest is forgotten. Its entries stay pending.
const CONSUMERS_MAX: usize = 4096;

/// A consumer of a group.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(crate) group: Bytes,
    pub(crate) consumer: Bytes,
}

impl Reader {
    pub(super) fn name(&self) -> ConsumerName<'_> {
        ConsumerName { group: &self.group, consumer: &self.consumer }
    }
}

#[derive(Default)]
pub(crate) struct Unread(Mutex<VecDeque<Backlog>>);

struct Backlog {
    keyspace: KeyspaceId,
    stream: Bytes,
    reader: Reader,
    /// Ascending.
    ids: Vec<StreamId>,
}

impl Backlog {
    fn is_of(&self, keyspace: KeyspaceId, stream: &Bytes, reader: &Reader) -> bool {
        self.keyspace == keyspace && self.stream == stream && self.reader == *reader
    }
}

impl Unread {
    /// Keeps the entries of a dropped read for the next one.
    pub(super) fn keep(&self, keyspace: KeyspaceId, stream: &Bytes, reader: &Reader, of: &Taken) {
        let ids = of.entries.iter().map(|entry| entry.id);
        let mut backlogs = lock(&self.0);
        if let Some(backlog) = backlogs.iter_mut().find(|it| it.is_of(keyspace, stream, reader)) {
            backlog.ids.extend(ids);
            backlog.ids.sort_unstable();
            return;
        }
        if backlogs.len() == CONSUMERS_MAX {
            backlogs.pop_front();
        }
        backlogs.push_back(Backlog {
            keyspace,
            stream: stream.clone(),
            reader: reader.clone(),
            ids: ids.collect(),
        });
    }

    /// Serves a read of a consumer from its backlog. `None` if that is empty.
    pub(super) async fn deliver(&self, take: &Take, db: &mut Db<'_>) -> Result<Option<Taken>> {
        let Kind::Entries(reader) = &take.kind else { return Ok(None) };
        let mut entries = Vec::new();
        while entries.is_empty() {
            let ids = self.remove(db.keyspace(), &take.key, reader, take.count);
            if ids.is_empty() {
                return Ok(None);
            }
            for id in ids {
                Box::pin(read_if_unseen(db, &take.key, reader, id, &mut entries)).await?;
            }
        }
        Ok(Some(Taken { entries, ..Taken::default() }))
    }

    /// Removes the first `count` ids of a consumer.
    fn remove(
        &self,
        keyspace: KeyspaceId,
        stream: &Bytes,
        reader: &Reader,
        count: usize,
    ) -> Vec<StreamId> {
        let mut backlogs = lock(&self.0);
        let is_own = |backlog: &Backlog| backlog.is_of(keyspace, stream, reader);
        let Some(place) = backlogs.iter().position(is_own) else { return Vec::new() };
        let ids = &mut backlogs[place].ids;
        let first = ids.drain(..count.min(ids.len())).collect();
        if ids.is_empty() {
            backlogs.remove(place);
        }
        first
    }
}

/// Reads an entry, unless it has been acknowledged, claimed or delivered again meanwhile.
async fn read_if_unseen(
    db: &mut Db<'_>,
    stream: &[u8],
    reader: &Reader,
    id: StreamId,
    entries: &mut Vec<StreamEntry>,
) -> Result<()> {
    let filter = PendingFilter { ids: id..=id, idle_ms_min: 0, count: 1 };
    let pending = db.stream_pending(stream, &reader.group, Some(&reader.consumer), filter).await?;
    if pending.first().is_some_and(|entry| entry.delivery.count == 1) {
        let mut entry = StreamEntry { id, fields: Vec::new() };
        let mut keep = |found: EntryRef<'_>| entry = StreamEntry::of(found);
        db.stream_range(stream, id..=id, End::Front, 1, &mut keep).await?;
        entries.push(entry);
    }
    Ok(())
}
