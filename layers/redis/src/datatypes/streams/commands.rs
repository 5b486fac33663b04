//! The methods of [`Db`] on streams and their consumer groups.

use std::ops::RangeInclusive;

use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::claim::{AutoClaimed, ClaimOptions, ClaimedParts, Takeover};
use super::directory::{Consumer, Group, Owner};
use super::entries::{self, EntryRef, VisitEntries};
use super::extras::Extras;
use super::groups::{ConsumerName, GroupPosition, GroupRefusal, destroy, group_at};
use super::idempotence::Message;
use super::info::{
    ConsumerInfo, GroupInfo, PendingSummary, StreamInfo, StreamReport, busy_consumers, consumers,
    groups, info, report,
};
use super::pending::{self, Cursor, Pending, PendingEntry, PendingFilter};
use super::read::{
    ClaimingRead, GroupRead, Idleness, ReadItem, ReadStart, VisitClaimingRead, VisitRead,
    deliver_again, deliver_idle, deliver_new,
};
use super::references::{References, Removal, remove_ids};
use super::release::{Recount, ReleaseOptions};
use super::shared::{self, Marks};
use super::state::State;
use super::trim::Trim;
use super::{
    AddOptions, DIRECTORY, PENDING, check_max_deleted_id, commit, notify, queue, steps, too_small,
};
use crate::collection::{Collection, Deque, End};
use crate::concurrency::pace::note_work;
use crate::db::Db;
use crate::layout::stream_id::{NewId, StreamId};
use crate::layout::value::Type;

/// XAUTOCLAIM looks at this many pending entries for each one that it may return.
const ATTEMPTS_PER_ENTRY: usize = 10;

impl Db<'_> {
    /// XADD: appends an entry of at least one field, and returns its id. `None` if the key stays
    /// absent. Fails unless the id is above the stream's last one.
    pub async fn stream_add(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        options: AddOptions,
    ) -> Result<Option<StreamId>> {
        self.stream_add_with(key, fields, options, References::Keep).await
    }

    /// Like [`stream_add`](Self::stream_add), but its trimming may heed the groups.
    pub async fn stream_add_with(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        options: AddOptions,
        references: References,
    ) -> Result<Option<StreamId>> {
        check_addition(fields, options)?;
        let mut stream = self.write_collection(key, Type::Stream).await?;
        if options.only_if_present && !stream.exists() {
            return Ok(None);
        }
        let id = add_entry(&mut stream, fields, (options, references), None).await?;
        stream.commit().await?;
        Ok(Some(id))
    }

    /// XLEN.
    pub async fn stream_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(Deque::len_in(&self.read_header(key, Type::Stream).await?))
    }

    /// XRANGE and XREVRANGE: visits up to `count` entries from one end of a range, and returns how
    /// many. `None` if the key is absent.
    pub async fn stream_range(
        &mut self,
        key: &[u8],
        ids: RangeInclusive<StreamId>,
        from: End,
        count: usize,
        visit: &mut VisitEntries<'_>,
    ) -> Result<Option<usize>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let visited = entries::visit_ids(&mut stream, ids, from, count, visit).await?;
        Ok(stream.exists().then_some(visited))
    }

    /// XDEL: returns how many of the entries existed. Those that are pending stay pending.
    pub async fn stream_remove(&mut self, key: &[u8], ids: &[StreamId]) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let mut state = State::of(&stream)?;
        let mut removed = 0;
        for (done, id) in ids.iter().enumerate() {
            if let Some(ranks) = entries::find(&mut stream, *id).await? {
                entries::remove(&mut stream, &mut state, ranks).await?;
                state.max_deleted_id = state.max_deleted_id.max(*id);
                stream.describe_with(|out| steps::remove(out, *id));
                removed += 1;
            }
            stream.pace(done).await;
        }
        if removed > 0 {
            state.save(&mut stream);
            commit(stream.without_waking(), "xdel").await?;
        }
        Ok(removed)
    }

    /// XTRIM: removes the oldest entries, and returns how many.
    pub async fn stream_trim(&mut self, key: &[u8], trim: Trim) -> Result<usize> {
        self.stream_trim_with(key, trim, References::Keep).await
    }

    /// Like [`stream_trim`](Self::stream_trim), but it may heed the groups.
    pub async fn stream_trim_with(
        &mut self,
        key: &[u8],
        trim: Trim,
        references: References,
    ) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let mut state = State::of(&stream)?;
        let removed = trim.apply_with(&mut stream, &mut state, references).await?;
        if removed > 0 {
            state.save(&mut stream);
            stream.without_waking().commit().await?;
        }
        Ok(removed)
    }

    /// XSETID: sets the last id, and the counters that are given. Fails if the key is absent, or
    /// if they contradict each other or the entries.
    pub async fn stream_set_id(
        &mut self,
        key: &[u8],
        last_id: StreamId,
        entries_added: Option<u64>,
        max_deleted_id: Option<StreamId>,
    ) -> Result<()> {
        check_max_deleted_id(last_id, max_deleted_id.unwrap_or_default())?;
        let mut stream = self.write_collection(key, Type::Stream).await?;
        stream.check_no_feed()?;
        shared::check_local(&stream, "XSETID")?;
        let mut state = State::of_present(&stream)?;
        let len = Deque::len(&stream);
        if last_id < state.max_deleted_id {
            return Err(too_small("ID", "current max_deleted_entry_id"));
        }
        if entries::visit_after(&mut stream, last_id, 1, &mut |_| {}).await? > 0 {
            return Err(too_small("ID", "the target stream top item"));
        }
        if entries_added.is_some_and(|added| added < len as u64) {
            return Err(too_small("entries_added", "the target stream length"));
        }
        if last_id < state.last_id {
            queue::remove_bookmarks(&mut stream).await?;
        }
        state.last_id = last_id;
        state.entries_added = entries_added.unwrap_or(state.entries_added);
        state.max_deleted_id =
            max_deleted_id.filter(|id| *id != StreamId::MIN).unwrap_or(state.max_deleted_id);
        stream.describe_with(|out| steps::set_counters(out, &state));
        state.save(&mut stream);
        commit(stream.without_waking(), "xsetid").await
    }

    /// XDELEX: returns an outcome for each id.
    pub async fn stream_remove_with(
        &mut self,
        key: &[u8],
        ids: &[StreamId],
        references: References,
    ) -> Result<Vec<Removal>> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        remove_ids(&mut stream, None, ids, references).await
    }

    /// XACKDEL: acknowledges entries in a group, and removes those that were pending. Returns an
    /// outcome for each id.
    pub async fn stream_acknowledge_and_remove(
        &mut self,
        key: &[u8],
        group: &[u8],
        ids: &[StreamId],
        references: References,
    ) -> Result<Vec<Removal>> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        match Group::find(&mut stream, group).await? {
            Some(found) => remove_ids(&mut stream, Some((group, found)), ids, references).await,
            None => Ok(vec![Removal::Absent; ids.len()]),
        }
    }

    /// XNACK: returns how many entries were released.
    ///
    /// # Errors
    /// The group does not exist; `WRONG_TYPE`; the engine's errors.
    pub async fn stream_release(
        &mut self,
        key: &[u8],
        group: &[u8],
        ids: &[StreamId],
        options: ReleaseOptions,
    ) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let owner = GroupRefusal::Claiming.require(&mut stream, key, group).await?.owner;
        let mut released = 0;
        for (done, &id) in ids.iter().enumerate() {
            stream.pace(done).await;
            let old = Pending::find(&mut stream, owner, id).await?;
            let old_count = match old {
                Some(old) => old.delivery.count,
                None if options.is_forced && entries::find(&mut stream, id).await?.is_some() => 0,
                None => continue,
            };
            let count = match options.recount {
                Recount::Decrement => old_count.saturating_sub(1),
                Recount::Keep => old_count,
                Recount::Set(count) => count,
            };
            Pending::released(id, count).save(&mut stream, owner, old).await?;
            stream.describe_with(|out| steps::release(out, group, id, count));
            released += 1;
        }
        if released > 0 {
            commit_pending(&mut stream).await?;
        }
        Ok(released)
    }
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
            db.store.note_stream_read(db.keyspace, key, after);
            if keys.len() > 1 {
                note_work(entries);
                db.store.pause().await;
            }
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
        let mut pass = |item: ReadItem<'_>, _| visit(item);
        let read = self.stream_read_group_claiming(keys, after, (read, None), &mut pass).await?;
        Ok(read.streams)
    }

    /// Like [`stream_read_group`](Self::stream_read_group). If a time is given, `>` first claims the
    /// pending entries that have been idle for so many milliseconds, the longest idle first.
    ///
    /// The first such call on a stream sorts all its pending entries by time.
    pub async fn stream_read_group_claiming(
        &mut self,
        keys: &[&[u8]],
        after: &[Option<StreamId>],
        (read, idle_ms_min): (GroupRead<'_>, Option<u64>),
        visit: &mut VisitClaimingRead<'_>,
    ) -> Result<ClaimingRead> {
        let mut scope = self.begin_if_several(keys).await;
        let mut outcome = ClaimingRead::default();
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
            let mut entries = 0;
            let idle_ms_min = idle_ms_min.filter(|_| after.is_none());
            if let Some(idle_ms_min) = idle_ms_min {
                let claiming = deliver_idle(&mut stream, group, (read, idle_ms_min), visit);
                let (claimed, next_at) = Box::pin(claiming).await?;
                entries = claimed;
                outcome.next_claim_at = outcome.next_claim_at.into_iter().chain(next_at).min();
            }
            let read = GroupRead { count: read.count - entries, ..read };
            let mut pass =
                |item: ReadItem<'_>| visit(item, idle_ms_min.map(|_| Idleness::default()));
            entries += match after {
                Some(after) => deliver_again(&mut stream, group, after, read, &mut pass).await?,
                None => deliver_new(&mut stream, group, read, &mut pass).await?,
            };
            // A copy needs neither the time of an attempt nor the queues.
            stream.describe_nothing();
            stream.without_waking().commit().await?;
            if entries > 0 || after.is_some() {
                visit(ReadItem::EndOfStream { key, entries }, None);
                outcome.streams += 1;
            }
            drop(stream);
            if keys.len() > 1 {
                note_work(entries);
                db.store.pause().await;
            }
        }
        if let [key] = keys {
            db.looked_up(key, true);
        }
        self.commit(scope).await?;
        Ok(outcome)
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
        stream.describe_with(|out| steps::create_group(out, group, created));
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
        if stream.has_shared_key() {
            Marks::Late.clear(&mut stream, owner, StreamId::MAX).await?;
        }
        moved.advance(&mut stream, group).await?;
        commit(&mut stream, "xgroup-setid").await
    }

    /// XGROUP DESTROY: returns whether the group existed.
    pub async fn stream_remove_group(&mut self, key: &[u8], group: &[u8]) -> Result<bool> {
        let mut stream = self.manage_stream(key).await?;
        if !destroy(&mut stream, group).await? {
            return Ok(false);
        }
        stream.commit().await?;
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
        let consumer = Consumer::seen_now(&mut stream, group, name).await?;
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
        stream.describe_with(|out| steps::remove_consumer(out, name));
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
        let Some(found @ Group { owner, .. }) = Group::find(&mut stream, group).await? else {
            return Ok(0);
        };
        let mut acknowledged = 0;
        let mut shared_ids = Vec::new();
        for (done, id) in ids.iter().enumerate() {
            if let Some(pending) = Pending::find(&mut stream, owner, *id).await? {
                pending.remove(&mut stream, owner).await?;
                stream.describe_with(|out| steps::acknowledge(out, group, *id));
                acknowledged += 1;
                shared_ids.extend(stream.is_shared().then_some(*id));
            }
            stream.pace(done).await;
        }
        if !shared_ids.is_empty() {
            shared::acknowledge(&mut stream, (group, found), &shared_ids).await?;
        }
        stream.without_waking().commit().await?;
        Ok(acknowledged)
    }

    async fn manage_stream<'c>(&'c mut self, key: &'c [u8]) -> Result<Box<Collection<'c>>> {
        let stream = self.write_collection(key, Type::Stream).await?;
        if stream.exists() { Ok(stream) } else { Err(GroupRefusal::NO_STREAM) }
    }
}

/// These methods create the consumer if necessary, and fail if the group does not exist.
impl Db<'_> {
    /// XCLAIM: visits the entries that the consumer gets, and returns how many.
    pub async fn stream_claim(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        ids: &[StreamId],
        options: ClaimOptions,
        visit: &mut VisitEntries<'_>,
    ) -> Result<usize> {
        self.stream_claim_with(key, name, ids, (options, ClaimedParts::Whole), visit).await
    }

    /// Like [`stream_claim`](Self::stream_claim), for a visitor that may need no fields.
    pub async fn stream_claim_with(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        ids: &[StreamId],
        (options, parts): (ClaimOptions, ClaimedParts),
        visit: &mut VisitEntries<'_>,
    ) -> Result<usize> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        let mut takeover = Takeover::begin(&mut stream, key, name, options, parts).await?;
        for (done, &id) in ids.iter().enumerate() {
            let old = Pending::find(&mut stream, takeover.group, id).await?;
            if old.is_some() || options.is_forced {
                takeover.attempt(&mut stream, id, old, visit).await?;
            }
            stream.pace(done).await;
        }
        takeover.consumer.save(&mut stream, takeover.group, name.consumer).await?;
        commit_pending(&mut stream).await?;
        Ok(takeover.claimed)
    }

    /// XAUTOCLAIM: goes through the pending entries from `first_id` on, and visits those that the
    /// consumer gets. At most `count` are claimed or found deleted.
    pub async fn stream_auto_claim(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        first_id: StreamId,
        count: usize,
        options: ClaimOptions,
        visit: &mut VisitEntries<'_>,
    ) -> Result<AutoClaimed> {
        let whole = (options, ClaimedParts::Whole);
        self.stream_auto_claim_with(key, name, first_id, count, whole, visit).await
    }

    /// Like [`stream_auto_claim`](Self::stream_auto_claim), for a visitor that may need no fields.
    pub async fn stream_auto_claim_with(
        &mut self,
        key: &[u8],
        name: ConsumerName<'_>,
        first_id: StreamId,
        count: usize,
        (options, parts): (ClaimOptions, ClaimedParts),
        visit: &mut VisitEntries<'_>,
    ) -> Result<AutoClaimed> {
        let mut stream = self.write_collection_counted(key, Type::Stream).await?;
        let mut takeover = Takeover::begin(&mut stream, key, name, options, parts).await?;
        let mut cursor = Cursor::new(takeover.group, takeover.group, first_id);
        let mut attempts = count.saturating_mul(ATTEMPTS_PER_ENTRY);
        let next_id = loop {
            let Some(old) = cursor.next(&mut stream).await? else { break None };
            if attempts == 0 || takeover.claimed + takeover.deleted.len() == count {
                break Some(old.delivery.id);
            }
            takeover.attempt(&mut stream, old.delivery.id, Some(old), visit).await?;
            attempts -= 1;
        };
        takeover.consumer.save(&mut stream, takeover.group, name.consumer).await?;
        stream.without_waking().commit().await?;
        Ok(AutoClaimed { next_id, claimed: takeover.claimed, deleted: takeover.deleted })
    }
}

/// These methods fail if the key or the group is absent. Groups and consumers are ordered by name.
impl Db<'_> {
    /// XINFO STREAM. `full` asks for FULL, with at most this many entries in each list.
    pub async fn stream_info(&mut self, key: &[u8], full: Option<usize>) -> Result<StreamInfo> {
        info(&mut *self.read_collection(key, Type::Stream).await?, full).await
    }

    /// Like [`stream_info`](Self::stream_info), with producers and released entries.
    pub async fn stream_report(&mut self, key: &[u8], full: Option<usize>) -> Result<StreamReport> {
        report(&mut *self.read_collection(key, Type::Stream).await?, full).await
    }

    /// XINFO GROUPS.
    pub async fn stream_groups(&mut self, key: &[u8]) -> Result<Vec<GroupInfo>> {
        groups(&mut *self.read_collection(key, Type::Stream).await?, None).await
    }

    /// XINFO CONSUMERS.
    pub async fn stream_consumers(
        &mut self,
        key: &[u8],
        group: &[u8],
    ) -> Result<Vec<ConsumerInfo>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        if !stream.exists() {
            return Err(Refusal::NO_SUCH_KEY);
        }
        let group = GroupRefusal::Managing.require(&mut stream, key, group).await?.owner;
        consumers(&mut stream, group, 0).await
    }

    /// XPENDING without a range. `None` if no entry is pending.
    pub async fn stream_pending_summary(
        &mut self,
        key: &[u8],
        group: &[u8],
    ) -> Result<Option<PendingSummary>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let group = GroupRefusal::Claiming.require(&mut stream, key, group).await?.owner;
        let ranks = group.ranks(&mut stream, PENDING).await?;
        if ranks.is_empty() {
            return Ok(None);
        }
        let first_id = StreamId::of_key(PENDING.at(&mut stream, ranks.start).await?.key);
        let last_id = StreamId::of_key(PENDING.at(&mut stream, ranks.end - 1).await?.key);
        let (first_id, last_id) = first_id.zip(last_id).ok_or_else(|| stream.damaged())?;
        let consumers = busy_consumers(&mut stream, group).await?;
        Ok(Some(PendingSummary { count: ranks.len(), first_id, last_id, consumers }))
    }

    /// XPENDING with a range: returns pending entries of a group, or of one of its consumers.
    pub async fn stream_pending(
        &mut self,
        key: &[u8],
        group: &[u8],
        consumer: Option<&[u8]>,
        filter: PendingFilter,
    ) -> Result<Vec<PendingEntry>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let group = GroupRefusal::Claiming.require(&mut stream, key, group).await?.owner;
        let owner = match consumer {
            Some(name) => Consumer::find(&mut stream, group, name).await?.map(|it| it.owner),
            None => Some(group),
        };
        let Some(owner) = owner else { return Ok(Vec::new()) };
        pending::list(&mut stream, group, owner, filter).await
    }
}

pub(super) fn check_addition(fields: &[(&[u8], &[u8])], options: AddOptions) -> Result<()> {
    if fields.is_empty() {
        return Err(Refusal::wrong_arity("xadd"));
    }
    if options.id == NewId::Exactly(StreamId::MIN) {
        return Err(Refusal::text("ERR The ID specified in XADD must be greater than 0-0"));
    }
    Ok(())
}

/// Appends an entry and trims the stream. If it is a `message`, the caller remembers that.
#[inline]
pub(super) async fn add_entry(
    stream: &mut Collection<'_>,
    fields: &[(&[u8], &[u8])],
    (options, references): (AddOptions, References),
    message: Option<Message<'_>>,
) -> Result<StreamId> {
    stream.check_no_feed()?;
    let mut state = State::of(stream)?;
    let id = match stream.has_shared_key() {
        true => shared::new_id(stream, options.id, state.last_id)?,
        false => options.id.after(state.last_id, stream.timestamp().0)?,
    };
    entries::append(stream, &mut state, id, fields).await?;
    stream.describe_with(|out| {
        steps::add(out, id, fields.iter().copied());
        // The trim may remove the entry.
        message.into_iter().for_each(|message| steps::record_message(out, message, id));
    });
    stream.note_addition();
    notify(stream, "xadd");
    if let Some(trim) = options.trim {
        trim.apply_with(stream, &mut state, references).await?;
    }
    state.save(stream);
    Ok(id)
}

/// Commits changes of pending entries. They can serve a waiter only if that may claim.
async fn commit_pending(stream: &mut Collection<'_>) -> Result<()> {
    if !Extras::of(stream).queues_all {
        stream.without_waking();
    }
    stream.commit().await
}
