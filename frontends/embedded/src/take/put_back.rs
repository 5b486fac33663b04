//! [`PutBacks`]: undoes the takes whose futures were dropped.
//!
//! A put-back is one transaction. It usually ends inside the drop. If it has to wait for a lock or
//! for the device, the [upkeep job](crate::upkeep) finishes it. Later operations on its keys wait for
//! it, and so do those that name no keys.
//!
//! A put-back only restores what its take has removed, so it may use the reserve of a full device.
//! If the engine refuses the write even so, the elements are *stranded*: they stay in memory for the
//! next take of their key, or for one that is waiting.
//!
//! Lock order: `table` is a leaf. No waker is woken or dropped under it.

use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Durability, Error as EngineError, KeyspaceId, shrinking};
use ferrokit_primitives::lock;
use ferrokit_redis::pace::before;
use ferrokit_redis::{Refusal, Tally};

use super::{Kind, Take, Taken};
use crate::collections::boxed;
use crate::{Ferrokit, Result};

/// How long closing waits for put-backs while a locking transaction is open. The caller itself may
/// hold that transaction.
const CLOSING_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct PutBacks {
    table: Mutex<Table>,
    /// The records that are returning or stranded. It keeps other operations away from the mutex.
    dropped: AtomicUsize,
    /// The open locking transactions.
    open_locks: AtomicUsize,
}

/// Numbers the records in the order of their takes.
type RecordId = u64;

#[derive(Default)]
struct Table {
    records: BTreeMap<RecordId, Record>,
    last_id: RecordId,
    waiters: Vec<Waker>,
    /// The takes that wait for an element. No write tells them of a stranded one.
    idle_takes: BTreeMap<RecordId, Waker>,
}

struct Record {
    keyspace: KeyspaceId,
    durability: Option<Durability>,
    take: Take,
    state: State,
    /// Elements that earlier takes have put back to the same end of a list.
    ahead: Vec<Bytes>,
}

enum State {
    /// The caller waits until the take is durable.
    Syncing(Taken),
    Returning,
    Stranded(Taken, EngineError),
}

/// Counts a locking transaction while it is open.
pub(crate) struct OpenLock<'p>(&'p PutBacks);

/// A take that waits for its sync. Dropping it puts the elements back.
pub(super) struct Syncing<'k> {
    kv: &'k Ferrokit,
    /// `None` once it is released.
    id: Option<RecordId>,
}

/// The entry of a waiting take in [`Table::idle_takes`].
struct IdleTake<'p> {
    put_backs: &'p PutBacks,
    id: Option<RecordId>,
}

/// Which stranded elements a take may get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Adoption {
    /// Those of its own end, which come before the stored elements.
    SameEnd,
    /// Those of the other end, which come after them.
    OtherEnd,
}

/// A running put-back. Dropping it wakes the operations that wait for it.
struct Returning {
    kv: Ferrokit,
    id: RecordId,
    stranded: Option<State>,
}

impl PutBacks {
    pub(crate) fn open_lock(&self) -> OpenLock<'_> {
        self.open_locks.fetch_add(1, Ordering::AcqRel);
        OpenLock(self)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.dropped.load(Ordering::Acquire) == 0
    }

    fn has_open_locks(&self) -> bool {
        self.open_locks.load(Ordering::Acquire) > 0
    }

    fn insert(&self, kv: &Ferrokit, take: &Take, state: State) -> RecordId {
        let record = Record {
            keyspace: kv.keyspace,
            durability: kv.durability,
            take: take.clone(),
            state,
            ahead: Vec::new(),
        };
        let table = &mut *lock(&self.table);
        table.last_id += 1;
        table.records.insert(table.last_id, record);
        table.last_id
    }

    /// The running put-backs that meet a condition.
    fn returning(&self, condition: impl Fn(&Record) -> bool) -> Vec<RecordId> {
        let is_wanted = |record: &Record| record.is_returning() && condition(record);
        let table = lock(&self.table);
        table.records.iter().filter(|(_, it)| is_wanted(it)).map(|(id, _)| *id).collect()
    }

    /// Tells later takes of the same list that these elements belong before theirs. Returns what
    /// this one was told. The caller holds the key.
    fn exchange_order(&self, id: RecordId, taken: &Taken) -> Vec<Bytes> {
        let mut table = lock(&self.table);
        let mut records = table.records.range_mut(id..).map(|(_, record)| record);
        let Some(own) = records.next().filter(|own| own.take.list_end().is_some()) else {
            return Vec::new();
        };
        let key = own.take.keys()[taken.key_index];
        for later in records {
            if later.take.list_end() == own.take.list_end() && later.writes(own.keyspace, &[key]) {
                later.ahead.extend_from_slice(&taken.values);
            }
        }
        own.ahead.clone()
    }
}

impl Record {
    fn is_returning(&self) -> bool {
        matches!(self.state, State::Returning)
    }

    /// If the elements are stranded and a take may get them, the place of their key among its keys.
    fn offers(&self, keyspace: KeyspaceId, take: &Take) -> Option<(Adoption, usize)> {
        let State::Stranded(taken, _) = &self.state else { return None };
        let adoption = match (&self.take.kind, &take.kind) {
            (own, wanted) if own == wanted => Adoption::SameEnd,
            (Kind::List(_), Kind::List(_)) | (Kind::SortedSet(_), Kind::SortedSet(_)) => {
                Adoption::OtherEnd
            }
            _ => return None,
        };
        let key = self.take.keys()[taken.key_index];
        let key_index = take.keys().iter().position(|wanted| *wanted == key)?;
        (self.keyspace == keyspace && take.count > 0).then_some((adoption, key_index))
    }

    fn writes(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.keyspace == keyspace && self.take.written_keys().iter().any(|key| keys.contains(key))
    }
}

impl Ferrokit {
    /// Waits until the dropped takes of some keys are undone, or with `None` those of all keys. A
    /// put-back may be waiting for a locking transaction of the caller. So this does not wait while
    /// one is open.
    #[inline]
    pub(crate) async fn wait_for_put_backs(&self, keys: Option<&[&[u8]]>) {
        let put_backs = &self.shared.put_backs;
        if !put_backs.is_idle() && !put_backs.has_open_locks() {
            let ids =
                put_backs.returning(|it| keys.is_none_or(|keys| it.writes(self.keyspace, keys)));
            boxed(self.wait_for_records(ids)).await;
        }
    }

    /// Waits until the dropped takes of the keys that the caller will lock are undone.
    #[inline]
    pub(crate) async fn wait_for_put_backs_to_lock(&self, keys: &[&[u8]]) {
        let put_backs = &self.shared.put_backs;
        if !put_backs.is_idle() {
            let ids = put_backs.returning(|it| it.writes(self.keyspace, keys));
            boxed(self.wait_for_records(ids)).await;
        }
    }

    /// Waits for the `turn` of a take, which stranded elements for it also give.
    pub(crate) async fn turn_or_stranded(
        &self,
        take: &Take,
        turn: impl Future<Output = ferrokit_redis::Result<bool>>,
    ) -> ferrokit_redis::Result<bool> {
        let mut turn = pin!(turn);
        let mut idle = IdleTake { put_backs: &self.shared.put_backs, id: None };
        poll_fn(|cx| match turn.as_mut().poll(cx) {
            Poll::Pending => idle.poll_stranded(self.keyspace, take, cx).map(|()| Ok(true)),
            ready => ready,
        })
        .await
    }

    /// Puts back all that has not reached its caller, before the engine is closed.
    ///
    /// # Errors
    /// That of the engine, if it has refused to take elements back.
    pub(crate) async fn put_back_all(&self) -> Result<()> {
        let put_backs = &self.shared.put_backs;
        // The entries of a stream would only stay pending, so their readers may as well get them.
        let is_stored = |record: &Record| !matches!(record.take.kind, Kind::Entries(_));
        let stored = |(id, record): (&RecordId, &Record)| is_stored(record).then_some(*id);
        let ids: Vec<_> = lock(&put_backs.table).records.iter().filter_map(stored).collect();
        ids.into_iter().for_each(|id| self.put_back(id));

        let ended = self.wait_for_records(put_backs.returning(|_| true));
        if put_backs.has_open_locks() {
            let mut limit = self.shared.store.env().timer.sleep(CLOSING_WAIT_MAX);
            before(limit.as_mut(), ended).await;
        } else {
            ended.await;
        }

        let mut outcome = Ok(());
        lock(&put_backs.table).records.retain(|_, record| {
            let State::Stranded(_, error) = &record.state else { return true };
            let why = "elements of a dropped pop are lost, because they could not be put back";
            let lost = EngineError::new(error.kind(), "close", why).with_source(error.clone());
            outcome = Err(lost.with_key(&record.take.key).into());
            put_backs.dropped.fetch_sub(1, Ordering::AcqRel);
            false
        });
        outcome
    }

    /// Registers a take that waits for its sync.
    pub(super) fn hold(&self, take: &Take, taken: Taken) -> Syncing<'_> {
        let id = self.shared.put_backs.insert(self, take, State::Syncing(taken));
        Syncing { kv: self, id: Some(id) }
    }

    /// Runs a dropped attempt to its end, and puts back what it has taken.
    pub(super) fn put_back_after(
        &self,
        take: &Take,
        attempt: impl Future<Output = Option<Taken>> + Send + 'static,
    ) {
        self.shared.put_backs.dropped.fetch_add(1, Ordering::AcqRel);
        let id = self.shared.put_backs.insert(self, take, State::Returning);
        Returning { kv: self.clone(), id, stranded: None }.start(take.clone(), attempt);
    }

    /// Serves a take from stranded elements of one of its keys.
    #[inline]
    pub(super) fn adopt_stranded(&self, take: &Take, adoption: Adoption) -> Option<Taken> {
        let put_backs = &self.shared.put_backs;
        if put_backs.is_idle() {
            return None;
        }
        let mut table = lock(&put_backs.table);
        let adopt = |(id, record): (&RecordId, &mut Record)| {
            let (_, key_index) =
                record.offers(self.keyspace, take).filter(|it| it.0 == adoption)?;
            let State::Stranded(taken, _) = &mut record.state else { return None };
            let part = match adoption {
                Adoption::SameEnd => taken.split_first(take.count),
                Adoption::OtherEnd => taken.split_last(take.count),
            };
            Some((*id, Taken { key_index, ..part }, taken.values.is_empty()))
        };
        // The earliest take got the outermost elements.
        let (id, adopted, is_last) = match adoption {
            Adoption::SameEnd => table.records.iter_mut().find_map(adopt),
            Adoption::OtherEnd => table.records.iter_mut().rev().find_map(adopt),
        }?;
        if is_last {
            table.records.remove(&id);
            put_backs.dropped.fetch_sub(1, Ordering::AcqRel);
        }
        Some(adopted)
    }

    /// Begins the put-back of a record, unless it is running or over.
    fn put_back(&self, id: RecordId) {
        let put_backs = &self.shared.put_backs;
        let mut table = lock(&put_backs.table);
        let Some(record) = table.records.get_mut(&id) else { return };
        let taken = match std::mem::replace(&mut record.state, State::Returning) {
            State::Returning => return,
            State::Stranded(taken, _) => taken,
            State::Syncing(taken) => {
                put_backs.dropped.fetch_add(1, Ordering::AcqRel);
                taken
            }
        };
        let kv = Self { keyspace: record.keyspace, durability: record.durability, ..self.clone() };
        let take = record.take.clone();
        drop(table);
        Returning { kv, id, stranded: None }.start(take, ready(Some(taken)));
    }

    async fn wait_for_records(&self, ids: Vec<RecordId>) {
        poll_fn(|cx| {
            self.shared.upkeep.stand_in(cx.waker());
            let mut table = lock(&self.shared.put_backs.table);
            if !ids.iter().any(|id| table.records.get(id).is_some_and(Record::is_returning)) {
                return Poll::Ready(());
            }
            if !table.waiters.iter().any(|waiter| waiter.will_wake(cx.waker())) {
                table.waiters.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }
}

impl IdleTake<'_> {
    fn poll_stranded(&mut self, keyspace: KeyspaceId, take: &Take, cx: &Context<'_>) -> Poll<()> {
        let mut table = lock(&self.put_backs.table);
        if !self.put_backs.is_idle()
            && table.records.values().any(|record| record.offers(keyspace, take).is_some())
        {
            return Poll::Ready(());
        }
        let id = *self.id.get_or_insert_with(|| {
            table.last_id += 1;
            table.last_id
        });
        let replaced = table.idle_takes.insert(id, cx.waker().clone());
        drop(table);
        drop(replaced);
        Poll::Pending
    }
}

impl Drop for IdleTake<'_> {
    fn drop(&mut self) {
        let _waker = self.id.and_then(|id| lock(&self.put_backs.table).idle_takes.remove(&id));
    }
}

impl Drop for OpenLock<'_> {
    fn drop(&mut self) {
        self.0.open_locks.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Syncing<'_> {
    /// Ends the wait. `None` if closing the store has put the elements back.
    pub(super) fn release(mut self) -> Option<Taken> {
        let id = self.id.take()?;
        let mut table = lock(&self.kv.shared.put_backs.table);
        let record = table.records.remove(&id)?;
        match record.state {
            State::Syncing(taken) => Some(taken),
            _ => table.records.insert(id, record).and(None),
        }
    }
}

impl Drop for Syncing<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.kv.put_back(id);
        }
    }
}

impl Returning {
    fn start(mut self, take: Take, taken: impl Future<Output = Option<Taken>> + Send + 'static) {
        let kv = self.kv.clone();
        let mut running = boxed(async move {
            let Some(taken) = taken.await else { return };
            // Other refusals mean that the key was overwritten, which would have removed the
            // elements too. The element of a move is safe in its destination.
            if let Err(Refusal::Engine(error)) = shrinking(true, self.undo(&take, &taken)).await
                && !matches!(take.kind, Kind::Move { .. })
            {
                self.stranded = Some(State::Stranded(taken, error));
            }
            drop(self);
        });
        if running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            kv.shared.upkeep.spawn(running);
        }
    }

    async fn undo(&self, take: &Take, taken: &Taken) -> ferrokit_redis::Result<()> {
        let shared = &self.kv.shared;
        let mut tally = Tally::default();
        let mut db = self.kv.view(&mut tally);
        if let Kind::Entries(reader) = &take.kind {
            shared.unread.keep(self.kv.keyspace, &take.key, reader, taken);
            // This wakes a read of the same consumer that is waiting already.
            db.modified(&take.key);
            return Ok(());
        }
        let mut scope = db.begin(db.key_set(take.written_keys())).await;
        let ahead = shared.put_backs.exchange_order(self.id, taken);
        boxed(take.undo(&mut db.within(&mut scope), taken, &ahead)).await?;
        db.commit(scope).await
    }
}

impl Drop for Returning {
    fn drop(&mut self) {
        let put_backs = &self.kv.shared.put_backs;
        let mut table = lock(&put_backs.table);
        let mut waiters = std::mem::take(&mut table.waiters);
        match (self.stranded.take(), table.records.get_mut(&self.id)) {
            (Some(stranded), Some(record)) => {
                record.state = stranded;
                waiters.extend(std::mem::take(&mut table.idle_takes).into_values());
            }
            _ => {
                table.records.remove(&self.id);
                put_backs.dropped.fetch_sub(1, Ordering::AcqRel);
            }
        }
        drop(table);
        waiters.into_iter().for_each(Waker::wake);
    }
}
