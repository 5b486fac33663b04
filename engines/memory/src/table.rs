//! [`Table`]: the records of one keyspace, and the order in which they expire.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrokit_engine::expiries::ExpiryOrder;
use ferrokit_engine::{Entry, KeyEdit, Sequence, UnixMillis, Usage};

use crate::value::Value;

/// About the memory that an entry takes beside its key and value: its share of a map's node, and
/// two allocations.
const ENTRY_OVERHEAD_BYTES: usize = 144;

/// Keys and values are reference-counted, so that copying a map for a snapshot copies no bytes.
pub(crate) type Key = Arc<[u8]>;

/// The records of a keyspace in key order.
pub(crate) type Records = BTreeMap<Key, Record>;

/// A stored value.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) value: Value,
    pub(crate) expire_at: Option<UnixMillis>,
    pub(crate) sequence: Sequence,
}

impl Record {
    pub(crate) fn is_expired_at(&self, now: UnixMillis) -> bool {
        Entry::is_expired_at(self.expire_at, now)
    }

    pub(crate) fn entry(&self) -> Entry<'_> {
        Entry { value: &self.value, expire_at: self.expire_at, sequence: Some(self.sequence) }
    }
}

/// Records, and the order in which they expire.
///
/// Invariant: `expiries` holds exactly one key for each record that has an expiry, unless a
/// [remover](ferrokit_engine::expiries::Remover) has declined it.
#[derive(Debug, Default)]
pub(crate) struct Table {
    records: Arc<Records>,
    expiries: ExpiryOrder,
    /// The bytes of all keys and values.
    bytes: usize,
}

impl Table {
    pub(crate) fn records(&self) -> &Arc<Records> {
        &self.records
    }

    pub(crate) fn expiries(&self) -> &ExpiryOrder {
        &self.expiries
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Record> {
        self.records.get(key)
    }

    pub(crate) fn insert(&mut self, key: Key, record: Record) {
        self.bytes += key.len() + record.value.len();
        let new_expiry = record.expire_at;
        let old = Arc::make_mut(&mut self.records).insert(Arc::clone(&key), record);
        self.bytes -= old.as_ref().map_or(0, |old| key.len() + old.value.len());
        self.expiries.change(key, old.and_then(|old| old.expire_at), new_expiry);
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Record> {
        let (key, record) = Arc::make_mut(&mut self.records).remove_entry(key)?;
        self.bytes -= key.len() + record.value.len();
        self.expiries.change(key, record.expire_at, None);
        Some(record)
    }

    /// Edits the record of a key, if there is one.
    pub(crate) fn edit(&mut self, edit: &KeyEdit<'_>, sequence: Sequence) {
        let Some(Record { mut value, .. }) = self.remove(edit.key) else { return };
        value.edit(edit.splices);
        self.insert(edit.key.into(), Record { value, expire_at: edit.expire_at, sequence });
    }

    pub(crate) fn usage(&self) -> Usage {
        let entries = self.records.len();
        Usage {
            entries: entries as u64,
            bytes: (self.bytes + entries * ENTRY_OVERHEAD_BYTES) as u64,
        }
    }

    /// The keys that have expired at `now`, the earliest first.
    pub(crate) fn expired(&self, now: UnixMillis) -> impl Iterator<Item = &Key> {
        self.expiries.expired(now)
    }

    pub(crate) fn forget_expiry(&mut self, key: Key, at: UnixMillis) {
        self.expiries.change(key, Some(at), None);
    }

    /// Marks a record as expired, whatever the time is.
    pub(crate) fn expire_for_good(&mut self, key: &Key) {
        if let Some(record) = self.records.get(key) {
            let record = Record { expire_at: Some(UnixMillis(0)), ..record.clone() };
            self.insert(Arc::clone(key), record);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(expire_at: Option<u64>) -> Record {
        let expire_at = expire_at.map(UnixMillis);
        Record { value: b"v"[..].into(), expire_at, sequence: Sequence(1) }
    }

    #[test]
    fn the_expiry_order_follows_every_write() {
        let mut table = Table::default();
        let expired = |table: &Table, now| table.expired(UnixMillis(now)).next().cloned();
        let key: Key = Arc::from(&b"k"[..]);
        table.insert(Arc::clone(&key), record(Some(10)));
        table.insert(Arc::clone(&key), record(Some(10)));
        assert_eq!(expired(&table, 9), None);
        assert_eq!(expired(&table, 10), Some(Arc::clone(&key)));
        table.insert(Arc::clone(&key), record(Some(20)));
        assert_eq!(expired(&table, 10), None);
        table.expire_for_good(&key);
        assert_eq!(expired(&table, 0), Some(Arc::clone(&key)));
        table.insert(Arc::clone(&key), record(None));
        assert_eq!(expired(&table, u64::MAX), None);
        table.insert(Arc::clone(&key), record(Some(5)));
        table.remove(b"k");
        assert_eq!(expired(&table, u64::MAX), None);
        assert!(table.expiries.first().is_none() && table.records.is_empty());
    }
}
