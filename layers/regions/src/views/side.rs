//! What the views of lists and streams have in common: above all their entries in [`POSITIONS`].

use ferrokit_engine::{Entry, Error, ErrorKind, KeyspaceId, ReadOptions, WriteBatch};
use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::keyspaces::{POSITIONS, side_key};
use ferrokit_redis::{Db, Refusal, Result, Store};

use super::Scanned;
use crate::crdt::Bytes;

/// Elements may be long, so a scan reads only so many between two looks at its size.
pub(super) const READ_AT_ONCE: usize = 16;
const SCANNED_MAX: usize = 256;
const SCANNED_BYTES_MAX: usize = 256 << 10;

type Decode<'a, T> = dyn Fn(&[u8]) -> Option<T> + Sync + 'a;

/// The side entries of one key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Side {
    pub(super) database: KeyspaceId,
    pub(super) key: Bytes,
}

impl Side {
    pub(super) fn of(db: &Db<'_>, key: &[u8]) -> Self {
        Self { database: db.keyspace(), key: Bytes::from_slice(key) }
    }

    /// Returns `None` if the entry is absent. One that cannot be decoded is an error.
    pub(super) async fn read<T: Send>(
        &self,
        store: &Store,
        part: &[u8],
        decode: &Decode<'_, T>,
    ) -> Result<Option<T>> {
        let mut found = None;
        let mut visit = |entry: Entry<'_>| found = Some(decode(entry.value));
        let name = side_key(self.database, &self.key, part);
        store.engine().get_with(POSITIONS, &name, &ReadOptions::APPLIED, &mut visit).await?;
        found.map(|decoded| decoded.ok_or_else(|| self.damaged())).transpose()
    }

    pub(super) fn put(&self, batch: &mut WriteBatch, part: &[u8], value: &[u8]) {
        batch.put(POSITIONS, &side_key(self.database, &self.key, part), value, None);
    }

    pub(super) fn delete(&self, batch: &mut WriteBatch, part: &[u8]) {
        batch.delete(POSITIONS, &side_key(self.database, &self.key, part));
    }

    #[cold]
    pub(super) fn damaged(&self) -> Refusal {
        let why = "the names of the elements of a shared list or stream are damaged";
        Error::new(ErrorKind::Corruption, "regions", why).with_key(&self.key).into()
    }
}

/// Refuses an element that another region cannot have made.
#[cold]
pub(super) fn malformed(key: &[u8]) -> Refusal {
    Error::invalid("regions", "an element of a shared list or stream is malformed")
        .with_key(key)
        .into()
}

/// The item of a change with this index, if it is an argument.
pub(super) fn argument<'a>(change: &Change<'a>, index: usize) -> Option<&'a [u8]> {
    match change.items().nth(index)? {
        Item::Argument(word) => Some(word),
        _ => None,
    }
}

/// Whether a step of a scan takes further elements.
pub(super) fn scan_has_room(scanned: &Scanned) -> bool {
    let bytes: usize = scanned.elements.iter().map(|(name, value)| name.len() + value.len()).sum();
    scanned.elements.len() < SCANNED_MAX && bytes < SCANNED_BYTES_MAX
}
