//! [`Tables`]: the data, a sorted map for each keyspace.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;

use ferrokit_engine::expiries::{DueQueue, ExpiryOrder};
use ferrokit_engine::{Change, Delta, Entry, KeyEdit, KeyspaceId, PartitionId, UnixMillis, Usage};
use ferrokit_storage::LogPosition;

use crate::record::HEADER_BYTES;

/// About the memory that an entry takes beside its key and value.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// What is stored under a key.
pub(crate) struct Stored {
    pub(crate) value: Vec<u8>,
    pub(crate) expire_at: Option<UnixMillis>,
    /// The position of the newest log record that holds a whole value of this entry.
    pub(crate) at: LogPosition,
}

impl Stored {
    pub(crate) fn entry(&self) -> Entry<'_> {
        Entry { value: &self.value, expire_at: self.expire_at, sequence: None }
    }
}

pub(crate) type Table = BTreeMap<Box<[u8]>, Stored>;

/// What a clear removes.
pub(crate) type Cleared = (Table, Option<ExpiryOrder>);

#[derive(Default)]
pub(crate) struct Tables {
    tables: BTreeMap<KeyspaceId, Table>,
    /// The bytes of each keyspace's keys and values.
    bytes: BTreeMap<KeyspaceId, u64>,
    /// The entries of all keyspaces, and the bytes of their keys and values.
    total: Usage,
    /// The part of `total` outside the partitions.
    ordinary: Usage,
    /// The keys of each keyspace that have an expiry.
    pub(crate) expiries: BTreeMap<KeyspaceId, ExpiryOrder>,
    /// The earliest expiry of each keyspace.
    pub(crate) due: DueQueue<KeyspaceId>,
    /// The tables that a log rewrite has yet to copy, each with the last key that it has visited.
    /// These places follow their tables through swaps, so that no swap sets the rewrite back.
    pub(crate) uncopied: BTreeMap<KeyspaceId, Option<Box<[u8]>>>,
}

impl Tables {
    pub(crate) fn table(&self, keyspace: KeyspaceId) -> Option<&Table> {
        self.tables.get(&keyspace)
    }

    pub(crate) fn table_mut(&mut self, keyspace: KeyspaceId) -> Option<&mut Table> {
        self.tables.get_mut(&keyspace)
    }

    pub(crate) fn keyspaces(&self, ids: impl RangeBounds<KeyspaceId>) -> Vec<KeyspaceId> {
        self.tables.range(ids).map(|(keyspace, _)| *keyspace).collect()
    }

    /// Returns the size of the live data: the encoded size of all entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.total.bytes + self.total.entries * HEADER_BYTES as u64
    }

    /// The latest position before which entries of at most `bytes_max` were logged. `None` if that
    /// holds for every position.
    pub(crate) fn position_after(&self, bytes_max: u64) -> Option<LogPosition> {
        let entries = self.tables.values().flatten();
        let mut sizes: Vec<_> =
            entries.map(|(key, it)| (it.at, HEADER_BYTES + key.len() + it.value.len())).collect();
        sizes.sort_unstable();
        let mut older_bytes = 0;
        sizes.into_iter().find_map(|(at, bytes)| {
            older_bytes += bytes as u64;
            (older_bytes > bytes_max).then_some(at)
        })
    }

    pub(crate) fn usage(&self) -> Usage {
        with_overhead(self.ordinary)
    }

    pub(crate) fn partition_usage(&self, partition: PartitionId) -> Usage {
        let tables = self.tables.range(partition.keyspaces());
        let entries = tables.map(|(_, table)| table.len() as u64).sum();
        let bytes = self.bytes.range(partition.keyspaces()).map(|(_, bytes)| bytes).sum();
        with_overhead(Usage { entries, bytes })
    }

    /// The entries of all keyspaces, with those of the partitions.
    pub(crate) fn entries(&self) -> u64 {
        self.total.entries
    }

    pub(crate) fn get(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&Stored> {
        self.table(keyspace)?.get(key)
    }

    /// The entry that expires first, if it does by `until`.
    pub(crate) fn first_due(
        &self,
        until: UnixMillis,
    ) -> Option<(KeyspaceId, Arc<[u8]>, UnixMillis)> {
        let keyspace = self.due.due(until).next()?;
        let order = self.expiries.get(&keyspace)?;
        Some((keyspace, Arc::clone(order.expired(until).next()?), order.first()?))
    }

    /// Takes a key out of the index of expiries, unless its expiry has changed.
    pub(crate) fn forget_expiry(&mut self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) {
        self.index(keyspace, key, Some(at), None);
    }

    /// Applies a change that was logged at position `at`. A clear returns the removed table.
    /// Dropping a large table is slow, so a caller may prefer to release the lock first.
    pub(crate) fn apply(&mut self, delta: &Delta<'_>, at: LogPosition) -> Option<Cleared> {
        let change = match delta {
            Delta::Change(change) => *change,
            Delta::Edit(edit) => {
                self.edit(edit);
                return None;
            }
        };
        match change {
            Change::Put { keyspace, key, value, expire_at } => {
                let stored = Stored { value: value.into(), expire_at, at };
                let old = self.tables.entry(keyspace).or_default().insert(key.into(), stored);
                self.index(keyspace, key, old.as_ref().and_then(|old| old.expire_at), expire_at);
                self.count(keyspace, key, old.map(|old| old.value.len()), Some(value.len()));
            }
            Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                let old = self.tables.get_mut(&keyspace)?.remove(key)?;
                self.index(keyspace, key, old.expire_at, None);
                self.count(keyspace, key, Some(old.value.len()), None);
            }
            Change::Clear { keyspace } => {
                let table = self.tables.remove(&keyspace)?;
                let bytes = self.bytes.remove(&keyspace).unwrap_or(0);
                for sum in self.sums_of(keyspace) {
                    sum.bytes -= bytes;
                    sum.entries -= table.len() as u64;
                }
                self.due.set(keyspace, None);
                return Some((table, self.expiries.remove(&keyspace)));
            }
            Change::Swap { a, b } => {
                swap(&mut self.tables, a, b);
                swap(&mut self.bytes, a, b);
                swap(&mut self.expiries, a, b);
                self.due.swap(a, b);
                swap(&mut self.uncopied, a, b);
            }
            // The engine has no range deletes.
            Change::DeleteRange { .. } => {}
        }
        None
    }

    /// Edits a value in place. Only a [replay](crate::edits) can find the key absent.
    fn edit(&mut self, edit: &KeyEdit<'_>) {
        let stored = self.table_mut(edit.keyspace).and_then(|table| table.get_mut(edit.key));
        let Some(Stored { value, expire_at, .. }) = stored else { return };
        let old_len = value.len();
        edit.splices.apply(value);
        let old_expiry = std::mem::replace(expire_at, edit.expire_at);
        let len = value.len();
        value.shrink_to(2 * len);
        self.count(edit.keyspace, edit.key, Some(old_len), Some(len));
        self.index(edit.keyspace, edit.key, old_expiry, edit.expire_at);
    }

    /// Notes that a key's expiry has changed from `old` to `new`.
    fn index(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        old: Option<UnixMillis>,
        new: Option<UnixMillis>,
    ) {
        if old != new {
            let order = self.expiries.entry(keyspace).or_default();
            order.change(key.into(), old, new);
            self.due.set(keyspace, order.first());
        }
    }

    /// Counts a value's change from the length `old` to `new`. `None` stands for an absent key.
    fn count(&mut self, keyspace: KeyspaceId, key: &[u8], old: Option<usize>, new: Option<usize>) {
        let size = |len: Option<usize>| len.map_or(0, |len| (key.len() + len) as u64);
        let bytes = self.bytes.entry(keyspace).or_default();
        *bytes = *bytes + size(new) - size(old);
        for sum in self.sums_of(keyspace) {
            sum.bytes = sum.bytes + size(new) - size(old);
            sum.entries = sum.entries + u64::from(new.is_some()) - u64::from(old.is_some());
        }
    }

    /// The sums that include a keyspace.
    fn sums_of(&mut self, keyspace: KeyspaceId) -> impl Iterator<Item = &mut Usage> {
        let ordinary = PartitionId::of(keyspace).is_none().then_some(&mut self.ordinary);
        std::iter::once(&mut self.total).chain(ordinary)
    }
}

fn with_overhead(usage: Usage) -> Usage {
    Usage { bytes: usage.bytes + usage.entries * ENTRY_OVERHEAD_BYTES, ..usage }
}

fn swap<T>(of: &mut BTreeMap<KeyspaceId, T>, a: KeyspaceId, b: KeyspaceId) {
    let of_a = of.remove(&a);
    let of_b = of.remove(&b);
    of.extend(of_a.map(|it| (b, it)));
    of.extend(of_b.map(|it| (a, it)));
}
