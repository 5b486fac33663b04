//! [`Consumer`]: the handle of a member of a consumer group.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::streams::{ClaimOptions, ConsumerName, EntryRef, GroupRead, ReadItem};

use super::target::{Target, on};
use super::wait::AT_ONCE;
use super::{StreamEntry, StreamId};
use crate::Result;
use crate::take::{Kind, Reader};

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
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, this consumer's next read
    /// outside a transaction returns the entries. After a restart, use
    /// [`read_pending`](Self::read_pending).
    pub async fn read(&self, count: usize) -> Result<Vec<StreamEntry>> {
        self.wait_read(count, AT_ONCE).await
    }

    /// Like [`read`](Self::read), but [waits](super#waiting) for an entry. Removing the group or
    /// the stream ends the wait with `NoSuchGroup`.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, this consumer's next read
    /// outside a transaction returns the entries. After a restart, use
    /// [`read_pending`](Self::read_pending).
    pub async fn wait_read(
        &self,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<StreamEntry>> {
        let reader = Reader { group: self.group.clone(), consumer: self.name.clone() };
        let timeout = if count == 0 { AT_ONCE } else { timeout };
        Ok(self.stream.take(Kind::Entries(reader), count, timeout).await?.entries)
    }

    /// Delivers again up to `count` of this consumer's pending entries that follow an id. Use it
    /// after a restart, beginning with [`StreamId::MIN`]. If the future is dropped, the entries stay
    /// pending, and the same call returns them.
    pub async fn read_pending(&self, after: StreamId, count: usize) -> Result<Vec<StreamEntry>> {
        let read = GroupRead { name: self.name(), count, skips_pending: false, is_retry: false };
        let mut entries = Vec::new();
        let mut keep = |item: ReadItem<'_>| entries.extend(StreamEntry::of_item(item));
        on!(self.stream, |db, key| db.stream_read_group(&[key], &[Some(after)], read, &mut keep))?;
        Ok(entries)
    }

    /// Takes over those of these pending entries whose last delivery is at least `idle_min` ago.
    ///
    /// If the future is dropped, the entries stay pending, perhaps for this consumer. A claim finds
    /// them again when they have been idle for `idle_min`.
    pub async fn claim(
        &self,
        ids: impl IntoIterator<Item = StreamId> + Send,
        idle_min: Duration,
    ) -> Result<Vec<StreamEntry>> {
        let ids = Vec::from_iter(ids);
        let options = idle_for(idle_min);
        let mut entries = Vec::new();
        let mut keep = |entry: EntryRef<'_>| entries.push(StreamEntry::of(entry));
        on!(self.stream, |db, key| db.stream_claim(key, self.name(), &ids, options, &mut keep))?;
        Ok(entries)
    }

    /// Takes over up to `count` pending entries whose last delivery is at least `idle_min` ago. The
    /// result is empty only if there are none. Entries that the stream has lost cease to be
    /// pending.
    ///
    /// If the future is dropped, the entries stay pending, perhaps for this consumer. A claim finds
    /// them again when they have been idle for `idle_min`.
    pub async fn claim_idle(&self, count: usize, idle_min: Duration) -> Result<Vec<StreamEntry>> {
        let name = self.name();
        let options = idle_for(idle_min);
        let mut next_id = (count > 0).then_some(StreamId::MIN);
        let mut entries = Vec::new();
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
}

fn idle_for(idle_min: Duration) -> ClaimOptions {
    let idle_ms_min = u64::try_from(idle_min.as_millis()).unwrap_or(u64::MAX);
    ClaimOptions { idle_ms_min, ..ClaimOptions::default() }
}
