//! XREAD and XREADGROUP: reads of what follows an id, in several streams at once.

use smallvec::SmallVec;

use super::directory::{Consumer, Group};
use super::entries::{self, EntryRef};
use super::groups::{ConsumerName, GroupRefusal};
use super::id::StreamId;
use super::pending::{Cursor, Delivery, Pending};
use super::state::State;
use crate::collection::{Collection, Deque, End};
use crate::db::Db;
use crate::refusal::Result;
use crate::value::Type;

/// A part of the answer to a read.
#[derive(Debug, Clone, Copy)]
pub enum ReadItem<'a> {
    /// An entry.
    Entry(EntryRef<'a>),
    /// An entry that is pending, but no longer in the stream.
    Deleted(StreamId),
    /// Follows the entries of each stream that is part of the answer.
    EndOfStream {
        /// The key of the stream.
        key: &'a [u8],
        /// How many entries it has given.
        entries: usize,
    },
}

/// Receives the answer to a read.
pub type VisitRead<'a> = dyn FnMut(ReadItem<'_>) + Send + 'a;

/// Where XREAD begins in a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadStart {
    /// Behind an id.
    After(StreamId),
    /// `$`: behind the last id.
    End,
    /// `+`: at the last entry.
    LastEntry,
}

impl ReadStart {
    /// The id behind which the read begins, if that is known.
    pub const fn id(self) -> Option<StreamId> {
        match self {
            Self::After(id) => Some(id),
            Self::End | Self::LastEntry => None,
        }
    }

    async fn resolve(self, stream: &mut Collection<'_>) -> Result<StreamId> {
        match (self, Deque::len(stream).checked_sub(1)) {
            (Self::After(id), _) => Ok(id),
            (Self::End, _) => Ok(State::of(stream)?.last_id),
            (Self::LastEntry, None) => Ok(StreamId::MIN),
            (Self::LastEntry, Some(last)) => {
                let label = Box::pin(entries::label_at(stream, last)).await?;
                Ok(label.id.predecessor().unwrap_or_default())
            }
        }
    }
}

/// The options of XREADGROUP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupRead<'a> {
    /// The reader, which is created if necessary.
    pub name: ConsumerName<'a>,
    /// The most entries of each stream.
    pub count: usize,
    /// NOACK: new entries do not become pending.
    pub skips_pending: bool,
    /// Whether the caller has waited. A stream without new entries is then left unchanged, so that
    /// a turn in vain writes nothing.
    pub is_retry: bool,
}

/// `after` has one id for each key. As in Redis, each key counts as two hits or misses.
impl Db<'_> {
    /// XREAD: visits up to `count` entries of each stream, and returns how many streams had some.
    /// `None` in `after` is `$`, and is replaced by the stream's last id for the next call.
    pub async fn stream_read(
        &mut self,
        keys: &[&[u8]],
        after: &mut [Option<StreamId>],
        count: usize,
        visit: &mut VisitRead<'_>,
    ) -> Result<usize> {
        let mut starts: SmallVec<[_; 2]> =
            after.iter().map(|id| id.map_or(ReadStart::End, ReadStart::After)).collect();
        let answered = self.stream_read_from(keys, &mut starts, count, visit).await;
        after.iter_mut().zip(starts).for_each(|(after, start)| *after = start.id());
        answered
    }

    /// Like [`stream_read`](Self::stream_read), for any start. Each is replaced by an id for the
    /// next call.
    pub async fn stream_read_from(
        &mut self,
        keys: &[&[u8]],
        starts: &mut [ReadStart],
        count: usize,
        visit: &mut VisitRead<'_>,
    ) -> Result<usize> {
        let mut scope = self.begin_if_several(keys).await;
        let mut answered = 0;
        let mut db = self.within(&mut scope);
        for (&key, start) in keys.iter().zip(starts) {
            let mut stream = db.read_collection(key, Type::Stream).await?;
            let exists = stream.exists();
            let after = start.resolve(&mut stream).await?;
            *start = ReadStart::After(after);
            let mut pass = |entry: EntryRef<'_>| visit(ReadItem::Entry(entry));
            let entries = entries::visit_after(&mut stream, after, count, &mut pass).await?;
            if entries > 0 {
                visit(ReadItem::EndOfStream { key, entries });
                answered += 1;
            }
            drop(stream);
            db.looked_up(key, exists);
        }
        self.commit(scope).await?;
        Ok(answered)
    }

    /// XREADGROUP: returns how many streams are part of the answer. `None` in `after` is `>`, and
    /// delivers new entries. An id delivers the consumer's pending entries again. Fails unless each
    /// stream has the group.
    pub async fn stream_read_group(
        &mut self,
        keys: &[&[u8]],
        after: &[Option<StreamId>],
        read: GroupRead<'_>,
        visit: &mut VisitRead<'_>,
    ) -> Result<usize> {
        let mut scope = self.begin_if_several(keys).await;
        let mut answered = 0;
        let mut db = self.within(&mut scope);
        if keys.len() > 1 {
            // A transaction of the caller would keep the deliveries that precede a refusal.
            for key in keys {
                let mut stream = db.read_collection(key, Type::Stream).await?;
                GroupRefusal::Reading.require(&mut stream, key, read.name.group).await?;
            }
        }
        for (&key, &after) in keys.iter().zip(after) {
            let mut stream = db.write_collection_counted(key, Type::Stream).await?;
            let group = GroupRefusal::Reading.require(&mut stream, key, read.name.group).await?;
            let entries = match after {
                Some(after) => deliver_again(&mut stream, group, after, read, visit).await?,
                None => deliver_new(&mut stream, group, read, visit).await?,
            };
            stream.without_waking().commit().await?;
            if entries > 0 || after.is_some() {
                visit(ReadItem::EndOfStream { key, entries });
                answered += 1;
            }
        }
        if let [key] = keys {
            db.looked_up(key, true);
        }
        self.commit(scope).await?;
        Ok(answered)
    }
}

async fn deliver_new(
    stream: &mut Collection<'_>,
    mut group: Group,
    read: GroupRead<'_>,
    visit: &mut VisitRead<'_>,
) -> Result<usize> {
    let state = State::of(stream)?;
    let len = Deque::len(stream);
    let after = group.last_id;
    let mut pending_ids = SmallVec::<[StreamId; 16]>::new();
    let mut deliver = |entry: EntryRef<'_>| {
        group.entries_read = state.count_read(len, group.last_id, entry.id, group.entries_read);
        group.last_id = entry.id;
        if !read.skips_pending {
            pending_ids.push(entry.id);
        }
        visit(ReadItem::Entry(entry));
    };
    let delivered = entries::visit_after(stream, after, read.count, &mut deliver).await?;
    if delivered > 0 {
        group.save(stream, read.name.group).await?;
    } else if read.is_retry {
        return Ok(0);
    }
    let mut consumer = Consumer::seen_now(stream, group.owner, read.name.consumer).await?;
    for (done, &id) in pending_ids.iter().enumerate() {
        // The entry may be pending already, after XGROUP SETID or a forced XCLAIM.
        let old = Pending::find(stream, group.owner, id).await?;
        let delivery = Delivery { id, delivered_at: consumer.seen_at, count: 1 };
        Pending { consumer: consumer.owner, delivery }.save(stream, group.owner, old).await?;
        consumer.active_at = Some(consumer.seen_at);
        stream.pace(done).await;
    }
    consumer.save(stream, group.owner, read.name.consumer).await?;
    Ok(delivered)
}

async fn deliver_again(
    stream: &mut Collection<'_>,
    group: Group,
    after: StreamId,
    read: GroupRead<'_>,
    visit: &mut VisitRead<'_>,
) -> Result<usize> {
    let consumer = Consumer::seen_now(stream, group.owner, read.name.consumer).await?;
    consumer.save(stream, group.owner, read.name.consumer).await?;
    let Some(first_id) = after.successor() else { return Ok(0) };
    let mut cursor = Cursor::new(group.owner, consumer.owner, first_id);
    let mut delivered = 0;
    while delivered < read.count
        && let Some(old) = cursor.next(stream).await?
    {
        delivered += 1;
        let id = old.delivery.id;
        let count = old.delivery.count.wrapping_add(1);
        let Some(ranks) = entries::find(stream, id).await? else {
            visit(ReadItem::Deleted(id));
            continue;
        };
        let mut pass = |entry: EntryRef<'_>| visit(ReadItem::Entry(entry));
        entries::visit_ranks(stream, ranks, End::Front, &mut pass).await?;
        let delivery = Delivery { id, delivered_at: consumer.seen_at, count };
        Pending { delivery, ..old }.save(stream, group.owner, Some(old)).await?;
    }
    Ok(delivered)
}
