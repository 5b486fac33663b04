//! [`Tables`]: the data, a sorted map for each keyspace.

use std::collections::{BTreeMap, HashMap};

use ferrokit_engine::{Change, Entry, KeyspaceId, UnixMillis};
use ferrokit_storage::LogPosition;

use crate::record::HEADER_BYTES;

/// What is stored under a key.
pub(crate) struct Stored {
    pub(crate) value: Box<[u8]>,
    pub(crate) expire_at: Option<UnixMillis>,
    /// The position of the newest log record that holds this entry.
    pub(crate) at: LogPosition,
}

impl Stored {
    pub(crate) fn entry(&self) -> Entry<'_> {
        Entry { value: &self.value, expire_at: self.expire_at, sequence: None }
    }
}

pub(crate) type Table = BTreeMap<Box<[u8]>, Stored>;

#[derive(Default)]
pub(crate) struct Tables {
    tables: HashMap<KeyspaceId, Table>,
    /// The encoded size of each keyspace's entries.
    bytes: HashMap<KeyspaceId, u64>,
    /// The number of keyspace swaps. A log rewrite restarts its pass when this changes.
    pub(crate) swaps: u64,
}

fn logged_bytes(key: &[u8], stored: &Stored) -> u64 {
    (HEADER_BYTES + key.len() + stored.value.len()) as u64
}

impl Tables {
    pub(crate) fn table(&self, keyspace: KeyspaceId) -> Option<&Table> {
        self.tables.get(&keyspace)
    }

    pub(crate) fn table_mut(&mut self, keyspace: KeyspaceId) -> Option<&mut Table> {
        self.tables.get_mut(&keyspace)
    }

    pub(crate) fn keyspaces(&self) -> Vec<KeyspaceId> {
        self.tables.keys().copied().collect()
    }

    /// Returns the size of the live data: the encoded size of all entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.values().sum()
    }

    pub(crate) fn get(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&Stored> {
        self.table(keyspace)?.get(key)
    }

    /// Applies a change that was logged at position `at`. A clear returns the removed table.
    /// Dropping a large table is slow, so a caller may prefer to release the lock first.
    pub(crate) fn apply(&mut self, change: &Change<'_>, at: LogPosition) -> Option<Table> {
        match *change {
            Change::Put { keyspace, key, value, expire_at } => {
                let stored = Stored { value: value.into(), expire_at, at };
                let bytes = self.bytes.entry(keyspace).or_default();
                *bytes += logged_bytes(key, &stored);
                let before = self.tables.entry(keyspace).or_default().insert(key.into(), stored);
                *bytes -= before.map_or(0, |before| logged_bytes(key, &before));
            }
            Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                let removed = self.tables.get_mut(&keyspace).and_then(|table| table.remove(key));
                if let (Some(removed), Some(bytes)) = (removed, self.bytes.get_mut(&keyspace)) {
                    *bytes -= logged_bytes(key, &removed);
                }
            }
            Change::Clear { keyspace } => {
                self.bytes.remove(&keyspace);
                return self.tables.remove(&keyspace);
            }
            Change::Swap { a, b } => {
                swap(&mut self.tables, a, b);
                swap(&mut self.bytes, a, b);
                self.swaps += 1;
            }
            // The engine has no range deletes.
            Change::DeleteRange { .. } => {}
        }
        None
    }
}

fn swap<T>(of: &mut HashMap<KeyspaceId, T>, a: KeyspaceId, b: KeyspaceId) {
    let (of_a, of_b) = (of.remove(&a), of.remove(&b));
    of.extend(of_a.map(|it| (b, it)));
    of.extend(of_b.map(|it| (a, it)));
}
