//! [`Consumer`]: the handle of a member of a consumer group.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::Awaited;
use ferrokit_redis::streams::{ClaimOptions, ConsumerName, EntryRef, GroupRead, ReadItem};

use super::target::{Target, on};
use super::wait::{AT_ONCE, Wait, until_some};
use super::{StreamEntry, StreamId};
use crate::Result;

/// A reader in a [`Group`](super::Group), with the errors of that. The entries that it gets are
/// pending until they are [acknowledged](super::Group::ack).
#[derive(Debug, Clone)]
pub struct Consumer<'a> {
    pub(super) stream: Target<'a>,
    pub(super) group: Bytes,
    pub(super) name: Bytes,
}

impl Consumer<'_> {
    /// Takes up to `count` entries that the group has not delivered yet.
    pub async fn read(&self, count: usize) -> Result<Vec<StreamEntry>> {
        self.deliver(None, count, AT_ONCE).await
    }

    /// Like [`read`](Self::read), but [waits](super#waiting) for an entry. Removing the group or
    /// the stream ends the wait with `NoSuchGroup`.
    pub async fn wait_read(
        &self,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<StreamEntry>> {
        self.deliver(None, count, if count == 0 { AT_ONCE } else { timeout }).await
    }

    /// Delivers again up to `count` of this consumer's pending entries that follow an id. Use it
    /// after a restart or a cancelled read, beginning with [`StreamId::MIN`].
    pub async fn read_pending(&self, after: StreamId, count: usize) -> Result<Vec<StreamEntry>> {
        self.deliver(Some(after), count, AT_ONCE).await
    }

    /// Takes over those of these pending entries whose last delivery is at least `idle_min` ago.
    pub async fn claim(
        &self,
        ids: impl IntoIterator<Item = StreamId> + Send,
        idle_min: Duration,
    ) -> Result<Vec<StreamEntry>> {
        let (ids, options, mut entries) = (Vec::from_iter(ids), idle_for(idle_min), Vec::new());
        let mut keep = |entry: EntryRef<'_>| entries.push(StreamEntry::of(entry));
        on!(self.stream, |db, key| db.stream_claim(key, self.name(), &ids, options, &mut keep))?;
        Ok(entries)
    }

    /// Takes over up to `count` pending entries whose last delivery is at least `idle_min` ago. The
    /// result is empty only if there are none. Entries that the stream has lost cease to be
    /// pending.
    pub async fn claim_idle(&self, count: usize, idle_min: Duration) -> Result<Vec<StreamEntry>> {
        let (name, options) = (self.name(), idle_for(idle_min));
        let (mut next_id, mut entries) = ((count > 0).then_some(StreamId::MIN), Vec::new());
        while let Some(id) = next_id.filter(|_| entries.is_empty()) {
            let keep = &mut |entry: EntryRef<'_>| entries.push(StreamEntry::of(entry));
            let claimed = on!(self.stream, |db, key| db
                .stream_auto_claim(key, name, id, count, options, keep));
            next_id = claimed?.next_id;
        }
        Ok(entries)
    }

    /// Removes the consumer. Its entries cease to be pending; returns how many.
    pub async fn destroy(&self) -> Result<usize> {
        on!(self.stream, |db, key| db.stream_remove_consumer(key, self.name()))
    }

    fn name(&self) -> ConsumerName<'_> {
        ConsumerName { group: &self.group, consumer: &self.name }
    }

    async fn deliver(
        &self,
        after: Option<StreamId>,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<StreamEntry>> {
        let (keys, mut entries) = ([&self.stream.key[..]], Vec::new());
        let mut keep = |item: ReadItem<'_>| entries.extend(StreamEntry::of_item(item));
        let mut read =
            GroupRead { name: self.name(), count, skips_pending: false, is_retry: false };
        until_some!(self.stream, Wait::new(&keys, Awaited::AnyWrite, timeout), |db, _| async {
            let streams = db.stream_read_group(&keys, &[after], read, &mut keep).await?;
            read.is_retry = true;
            Ok((streams > 0).then_some(()))
        })?;
        Ok(entries)
    }
}

fn idle_for(idle_min: Duration) -> ClaimOptions {
    let idle_ms_min = u64::try_from(idle_min.as_millis()).unwrap_or(u64::MAX);
    ClaimOptions { idle_ms_min, ..ClaimOptions::default() }
}
