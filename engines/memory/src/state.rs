//! [`LockedState`] and [`State`]: all state of the engine, behind one lock.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds, RangeTo};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use ferrokit_engine::expiries::DueQueue;
use ferrokit_engine::{
    Capabilities, Change, Clock, Delta, Durability, Entry, Error, ErrorKind, ExpiryListeners,
    Isolation, KeyEdit, KeyspaceId, PartitionId, PartitionLimits, Result, Sequence, Tier,
    UnixMillis, Usage,
};
use ferrokit_primitives::lock;

use crate::changes::ChangeLog;
use crate::config::MemoryConfig;
use crate::conflicts::Conflicts;
use crate::table::{Key, Record, Records, Table};

/// The most expired records that an operation collects, in addition to those of its own keys.
const COLLECTED_PER_OPERATION: usize = 16;

/// What the engine can do.
pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    engine: "memory",
    ordered: true,
    bulk: true,
    snapshots: true,
    checkpoint: true,
    changes: true,
    transactions: Some(Isolation::Serializable),
    sequence_numbers: true,
    exact_len: true,
    max_key_bytes: 64 << 10,
    // A frontend can store a value of 512 MiB with a mark of its own.
    max_value_bytes: (512 << 20) + (64 << 10),
    max_batch_ops: 1 << 20,
    max_batch_bytes: 1 << 30,
    max_keyspaces: 1 << 16,
    strongest_durability: Durability::Memory,
    tiers: &[Tier::Memory],
    persistent_memory: false,
};

/// The checks of the operations that take the keyspaces of partitions.
pub(crate) const LIMITS: PartitionLimits<'static> = CAPABILITIES.with_partitions();

/// The keyspaces outside the partitions.
pub(crate) const ORDINARY: RangeTo<KeyspaceId> = ..PartitionId::ALL_KEYSPACES.start;

/// Shared by the engine, its snapshots, transactions and feeds.
pub(crate) struct LockedState {
    state: Mutex<State>,
    closed: AtomicBool,
    /// The system's clock, which may be set back.
    pub(crate) clock: Arc<dyn Clock>,
    views: AtomicUsize,
    max_views: usize,
}

/// A view of the state that can be read after the lock is released.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) keyspaces: BTreeMap<KeyspaceId, Arc<Records>>,
    pub(crate) sequence: Sequence,
    pub(crate) opened_at: UnixMillis,
}

impl LockedState {
    pub(crate) fn new(config: &MemoryConfig, clock: Arc<dyn Clock>, state: State) -> Self {
        Self {
            state: Mutex::new(state),
            closed: AtomicBool::new(false),
            clock,
            views: AtomicUsize::new(0),
            max_views: config.max_views,
        }
    }

    /// Locks the state, whether or not the engine is closed. If a visitor panics, the state is
    /// still valid: visitors run before a write changes anything.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Locks the state of an open engine.
    ///
    /// # Errors
    /// `Closed`.
    pub(crate) fn open_state(&self, operation: &'static str) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        self.check_open(operation)?;
        Ok(state)
    }

    pub(crate) fn check_open(&self, operation: &'static str) -> Result<()> {
        if self.is_closed() { Err(Self::closed(operation)) } else { Ok(()) }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn closed(operation: &'static str) -> Error {
        Error::new(ErrorKind::Closed, operation, "the engine was closed")
    }

    /// Closes the engine, and wakes the feeds so that they end.
    pub(crate) fn close(&self) {
        let wakers = {
            let mut state = self.state();
            self.closed.store(true, Ordering::Release);
            state.log.take_wakers()
        };
        wake(wakers);
    }

    /// Registers a snapshot or transaction.
    ///
    /// # Errors
    /// `Busy` if too many are open.
    pub(crate) fn open_view(self: &Arc<Self>, operation: &'static str) -> Result<ViewGuard> {
        let counted = self.views.try_update(Ordering::AcqRel, Ordering::Acquire, |views| {
            (views < self.max_views).then_some(views + 1)
        });
        match counted {
            Ok(_) => Ok(ViewGuard { shared: Arc::clone(self) }),
            Err(views) => Err(Error::new(
                ErrorKind::Busy,
                operation,
                format!("{views} snapshots and transactions are open, the limit is reached"),
            )),
        }
    }

    pub(crate) fn open_views(&self) -> usize {
        self.views.load(Ordering::Acquire)
    }
}

/// A registered snapshot or transaction. Dropping it removes it.
pub(crate) struct ViewGuard {
    pub(crate) shared: Arc<LockedState>,
}

impl Drop for ViewGuard {
    fn drop(&mut self) {
        self.shared.views.fetch_sub(1, Ordering::AcqRel);
    }
}

pub(crate) fn change_log_full(operation: &'static str) -> Error {
    let message = "the change log is full: a change feed is too far behind";
    Error::new(ErrorKind::Busy, operation, message)
}

/// Wakes feeds. It must not be called under the state's lock.
pub(crate) fn wake(wakers: Vec<Waker>) {
    wakers.into_iter().for_each(Waker::wake);
}

pub(crate) fn usage_of<'t>(tables: impl Iterator<Item = &'t Table>) -> Usage {
    tables.map(Table::usage).fold(Usage::default(), |sum, usage| Usage {
        entries: sum.entries + usage.entries,
        bytes: sum.bytes + usage.bytes,
    })
}

/// The tables, and the data that depend on writes to them.
pub(crate) struct State {
    tables: BTreeMap<KeyspaceId, Table>,
    /// The sum over the ordinary tables.
    pub(crate) usage: Usage,
    pub(crate) last_sequence: Sequence,
    pub(crate) log: ChangeLog,
    pub(crate) conflicts: Conflicts,
    pub(crate) expired_collected: u64,
    /// The earliest expiry of each table.
    pub(crate) due: DueQueue<KeyspaceId>,
    pub(crate) listeners: ExpiryListeners,
}

/// The effect of a group of writes.
pub(crate) struct Committed {
    /// The number of the last write. `None` if nothing has changed.
    pub(crate) sequence: Option<Sequence>,
    /// To be woken after the lock is released.
    pub(crate) wakers: Vec<Waker>,
}

impl State {
    pub(crate) fn new(
        config: &MemoryConfig,
        tables: BTreeMap<KeyspaceId, Table>,
        last_sequence: Sequence,
    ) -> Self {
        let usage = usage_of(tables.range(ORDINARY).map(|(_, table)| table));
        let mut due = DueQueue::default();
        for (keyspace, table) in &tables {
            due.set(*keyspace, table.expiries().first());
        }
        Self {
            tables,
            usage,
            last_sequence,
            log: ChangeLog::new(config.change_log_bytes),
            conflicts: Conflicts::new(config.max_tracked_keys),
            expired_collected: 0,
            due,
            listeners: ExpiryListeners::default(),
        }
    }

    /// The records of a keyspace. `None` if it was never written.
    pub(crate) fn records(&self, keyspace: KeyspaceId) -> Option<&Arc<Records>> {
        self.tables.get(&keyspace).map(Table::records)
    }

    /// The entry of `key`, unless it has expired at `now`.
    pub(crate) fn entry(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<Entry<'_>> {
        let record = self.tables.get(&keyspace)?.get(key)?;
        (!record.is_expired_at(now)).then(|| record.entry())
    }

    pub(crate) fn view(&self, now: UnixMillis) -> View {
        self.view_of(ORDINARY, now)
    }

    pub(crate) fn view_of(&self, ids: impl RangeBounds<KeyspaceId>, now: UnixMillis) -> View {
        View {
            keyspaces: self
                .tables
                .range(ids)
                .map(|(keyspace, table)| (*keyspace, Arc::clone(table.records())))
                .collect(),
            sequence: self.last_sequence,
            opened_at: now,
        }
    }

    pub(crate) fn tables_in(
        &self,
        ids: impl RangeBounds<KeyspaceId>,
    ) -> impl Iterator<Item = (KeyspaceId, &Table)> {
        self.tables.range(ids).map(|(keyspace, table)| (*keyspace, table))
    }

    /// Applies all `deltas` atomically. Every write goes through this function.
    ///
    /// A put that has already expired is a delete. A delete of an absent key changes nothing.
    /// An edit must be [checked](crate::edits).
    ///
    /// # Errors
    /// `Busy` if the change log has no room. Nothing has changed then.
    pub(crate) fn commit(
        &mut self,
        operation: &'static str,
        deltas: &[Delta<'_>],
        now: UnixMillis,
    ) -> Result<Committed> {
        if !self.log.has_room(deltas) {
            return Err(change_log_full(operation));
        }
        let mut wakers = Vec::new();
        for delta in deltas {
            let Delta::Change(change) = delta else { continue };
            // An expired record that is about to be replaced must report its expiry first.
            if let Change::Put { keyspace, key, .. } | Change::Delete { keyspace, key } = *change
                && self.is_expired(keyspace, key, now)
            {
                wakers.append(&mut self.collect(keyspace, key));
            }
            for (keyspace, key) in self.keys_of(change) {
                if self.is_expired(keyspace, &key, now) {
                    wakers.append(&mut self.collect(keyspace, &key));
                }
            }
        }
        let mut effective = Vec::with_capacity(deltas.len());
        for delta in deltas {
            let change = match *delta {
                Delta::Change(Change::Put { keyspace, key, expire_at, .. })
                | Delta::Edit(KeyEdit { keyspace, key, expire_at, .. })
                    if Entry::is_expired_at(expire_at, now) =>
                {
                    Change::Delete { keyspace, key }
                }
                Delta::Change(change) => change,
                Delta::Edit(edit) => {
                    self.apply_edit(&edit);
                    effective.push(*delta);
                    continue;
                }
            };
            let keys = self.keys_of(&change);
            if self.apply(&change) {
                self.conflicts.note(&change, self.last_sequence);
                for (keyspace, key) in &keys {
                    self.conflicts.note_key(*keyspace, key, self.last_sequence);
                }
                effective.push(Delta::Change(change));
            }
        }
        if effective.is_empty() {
            return Ok(Committed { sequence: None, wakers });
        }
        wakers.append(&mut self.log.push(&effective, self.last_sequence));
        Ok(Committed { sequence: Some(self.last_sequence), wakers })
    }

    /// The keys that a range delete removes. Empty for other changes.
    fn keys_of(&self, change: &Change<'_>) -> Vec<(KeyspaceId, Key)> {
        let Change::DeleteRange { keyspace, from, to } = *change else { return Vec::new() };
        let Some(records) = self.records(keyspace) else { return Vec::new() };
        let behind = records.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        let inside = behind.take_while(|(key, _)| to.is_none_or(|to| ***key < *to));
        inside.map(|(key, _)| (keyspace, Arc::clone(key))).collect()
    }

    /// Applies one change with the next sequence number. Returns `false` if it had no effect.
    fn apply(&mut self, change: &Change<'_>) -> bool {
        let sequence = Sequence(self.last_sequence.0 + 1);
        match *change {
            Change::Put { keyspace, key, value, expire_at } => {
                let record = Record { value: value.into(), expire_at, sequence };
                self.change_table(keyspace, |table| table.insert(Arc::from(key), record));
            }
            Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                let has_table = self.tables.contains_key(&keyspace);
                if !has_table || self.change_table(keyspace, |table| table.remove(key)).is_none() {
                    return false;
                }
            }
            Change::DeleteRange { keyspace, .. } => {
                let keys = self.keys_of(change);
                for (_, key) in &keys {
                    self.change_table(keyspace, |table| table.remove(key));
                }
                if keys.is_empty() {
                    return false;
                }
            }
            Change::Clear { keyspace } => {
                self.change_table(keyspace, std::mem::take);
                self.tables.remove(&keyspace);
            }
            Change::Swap { a, b } => {
                let table_a = self.tables.remove(&a);
                let table_b = self.tables.remove(&b);
                self.tables.extend(table_b.map(|table| (a, table)));
                self.tables.extend(table_a.map(|table| (b, table)));
                self.due.swap(a, b);
            }
        }
        self.last_sequence = sequence;
        true
    }

    fn apply_edit(&mut self, edit: &KeyEdit<'_>) {
        let sequence = Sequence(self.last_sequence.0 + 1);
        self.change_table(edit.keyspace, |table| table.edit(edit, sequence));
        self.conflicts.note_key(edit.keyspace, edit.key, sequence);
        self.last_sequence = sequence;
    }

    /// Changes a table, and keeps the usage current.
    fn change_table<R>(&mut self, keyspace: KeyspaceId, change: impl FnOnce(&mut Table) -> R) -> R {
        let table = self.tables.entry(keyspace).or_default();
        let before = table.usage();
        let due = table.expiries().first();
        let result = change(table);
        if table.expiries().first() != due {
            self.due.set(keyspace, table.expiries().first());
        }
        if ORDINARY.contains(&keyspace) {
            self.usage.entries = self.usage.entries - before.entries + table.usage().entries;
            self.usage.bytes = self.usage.bytes - before.bytes + table.usage().bytes;
        }
        result
    }

    fn is_expired(&self, keyspace: KeyspaceId, key: &[u8], now: UnixMillis) -> bool {
        let record = self.tables.get(&keyspace).and_then(|table| table.get(key));
        record.is_some_and(|record| record.is_expired_at(now))
    }

    /// Removes an expired record. This is the only place that reports an expiry.
    #[must_use]
    fn collect(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Vec<Waker> {
        let change = Change::Expired { keyspace, key };
        self.apply(&change);
        self.expired_collected += 1;
        self.listeners.report(keyspace, key);
        self.log.push(&[Delta::Change(change)], self.last_sequence)
    }

    /// Called first by an operation on some keys. It removes those that have expired, so that they
    /// do not return if the clock is set back, and a few other expired records.
    #[must_use]
    pub(crate) fn expire_keys(
        &mut self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        now: UnixMillis,
    ) -> Vec<Waker> {
        let expired = keys.iter().filter(|key| self.is_expired(keyspace, key, now));
        let mut expired: Vec<Key> = expired.map(|key| Key::from(*key)).collect();
        if let Some(table) = self.tables.get(&keyspace) {
            expired.extend(table.expired(now).take(COLLECTED_PER_OPERATION).cloned());
        }
        self.expire(keyspace, &expired, now)
    }

    /// Like [`expire_keys`](Self::expire_keys), for an operation on the whole keyspace.
    #[must_use]
    pub(crate) fn expire_all(&mut self, keyspace: KeyspaceId, now: UnixMillis) -> Vec<Waker> {
        let Some(table) = self.tables.get(&keyspace) else { return Vec::new() };
        let expired: Vec<Key> = table.expired(now).cloned().collect();
        self.expire(keyspace, &expired, now)
    }

    /// Removes up to `most` expired records of any keyspaces.
    #[must_use]
    pub(crate) fn expire_some(&mut self, most: usize, now: UnixMillis) -> Vec<Waker> {
        let tables = self.due.due(now).flat_map(|keyspace| self.tables_in(keyspace..=keyspace));
        let expired = tables.flat_map(|(keyspace, table)| {
            table.expired(now).map(move |key| (keyspace, Arc::clone(key)))
        });
        let expired: Vec<_> = expired.take(most).collect();
        expired.into_iter().flat_map(|(keyspace, key)| self.expire(keyspace, &[key], now)).collect()
    }

    /// The record that expires first, if it does by `until`.
    pub(crate) fn first_due(&self, until: UnixMillis) -> Option<(KeyspaceId, Key, UnixMillis)> {
        let keyspace = self.due.due(until).next()?;
        let table = self.tables.get(&keyspace)?;
        Some((keyspace, Arc::clone(table.expired(until).next()?), table.expiries().first()?))
    }

    /// Takes a key out of the order of expiries, unless its expiry has changed.
    pub(crate) fn forget_expiry(&mut self, keyspace: KeyspaceId, key: Key, at: UnixMillis) {
        if self.tables.contains_key(&keyspace) {
            self.change_table(keyspace, |table| table.forget_expiry(key, at));
        }
    }

    /// Removes expired records. While the change log is full they stay, and are marked as expired
    /// forever.
    fn expire(&mut self, keyspace: KeyspaceId, keys: &[Key], now: UnixMillis) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for key in keys {
            if !self.is_expired(keyspace, key, now) {
                // The key was listed twice.
            } else if self.log.has_room(&[Delta::Change(Change::Expired { keyspace, key })]) {
                wakers.append(&mut self.collect(keyspace, key));
            } else {
                self.change_table(keyspace, |table| table.expire_for_good(key));
            }
        }
        wakers
    }
}
