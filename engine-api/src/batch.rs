//! [`WriteBatch`]: writes that take effect together.

use std::ops::Range;
use std::sync::Arc;

use crate::entry::{KeyspaceId, UnixMillis};
use crate::error::Result;

/// One write of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchOp<'a> {
    /// Store a value.
    Put {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// The expiry, if any.
        expire_at: Option<UnixMillis>,
    },
    /// Remove a key.
    Delete {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
    },
}

impl<'a> BatchOp<'a> {
    /// Returns the keyspace written to.
    #[inline]
    pub const fn keyspace(&self) -> KeyspaceId {
        match self {
            Self::Put { keyspace, .. } | Self::Delete { keyspace, .. } => *keyspace,
        }
    }

    /// Returns the key written.
    #[inline]
    pub const fn key(&self) -> &'a [u8] {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } => key,
        }
    }
}

#[derive(Debug, Clone)]
struct Slot {
    keyspace: KeyspaceId,
    key: Range<usize>,
    value: Value,
    expire_at: Option<UnixMillis>,
}

#[derive(Debug, Clone)]
enum Value {
    Deleted,
    /// Its place in the buffer.
    Copied(Range<usize>),
    /// Its index among the shared ones.
    Shared(usize),
}

/// Writes to any keys of any keyspaces that become visible together. After a crash, either all of
/// them are there or none. If a key is written twice, the later write wins.
///
/// Keys and values are stored in one buffer. [`clear`](Self::clear) keeps it for the next batch.
#[derive(Debug, Clone, Default)]
pub struct WriteBatch {
    data: Vec<u8>,
    slots: Vec<Slot>,
    shared: Vec<Arc<Vec<u8>>>,
}

impl WriteBatch {
    /// Returns an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a put.
    pub fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> &mut Self {
        let key = self.push(key);
        let value = Value::Copied(self.push(value));
        self.slots.push(Slot { keyspace, key, value, expire_at });
        self
    }

    /// Adds a put whose value is not copied. That pays for a long one.
    pub fn put_shared(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: Arc<Vec<u8>>,
        expire_at: Option<UnixMillis>,
    ) -> &mut Self {
        let key = self.push(key);
        self.slots.push(Slot { keyspace, key, value: Value::Shared(self.shared.len()), expire_at });
        self.shared.push(value);
        self
    }

    /// Adds a delete.
    pub fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) -> &mut Self {
        let key = self.push(key);
        self.slots.push(Slot { keyspace, key, value: Value::Deleted, expire_at: None });
        self
    }

    /// Returns the number of writes.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns whether the batch has no writes.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the total size of all keys and values in bytes.
    pub fn bytes(&self) -> usize {
        self.data.len() + self.shared.iter().map(|value| value.len()).sum::<usize>()
    }

    /// Removes all writes, and keeps the buffers.
    pub fn clear(&mut self) {
        self.data.clear();
        self.slots.clear();
        self.shared.clear();
    }

    /// Returns the writes, in the order they were added.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = BatchOp<'_>> + Clone {
        self.slots.iter().map(|slot| {
            let key = &self.data[slot.key.clone()];
            let keyspace = slot.keyspace;
            let value = match &slot.value {
                Value::Deleted => return BatchOp::Delete { keyspace, key },
                Value::Copied(place) => &self.data[place.clone()],
                Value::Shared(index) => &self.shared[*index][..],
            };
            BatchOp::Put { keyspace, key, value, expire_at: slot.expire_at }
        })
    }

    /// Returns the values that were [not copied](Self::put_shared). An engine may keep them.
    pub fn shared_values(&self) -> &[Arc<Vec<u8>>] {
        &self.shared
    }

    /// Becomes a copy of `source` with other keyspaces.
    pub(crate) fn copy_renamed(
        &mut self,
        source: &Self,
        rename: impl Fn(KeyspaceId) -> Result<KeyspaceId>,
    ) -> Result<()> {
        self.data.clone_from(&source.data);
        self.slots.clone_from(&source.slots);
        self.shared.clone_from(&source.shared);
        for slot in &mut self.slots {
            slot.keyspace = rename(slot.keyspace)?;
        }
        Ok(())
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        self.data.capacity() + self.slots.capacity() * size_of::<Slot>()
    }

    fn push(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.data.len();
        self.data.extend_from_slice(bytes);
        start..self.data.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_gives_back_what_was_added_in_order() {
        let mut batch = WriteBatch::new();
        batch.put(KeyspaceId(1), b"k", b"v", Some(UnixMillis(9))).delete(KeyspaceId(2), b"gone");
        let ops: Vec<_> = batch.iter().collect();
        assert_eq!(
            ops,
            [
                BatchOp::Put {
                    keyspace: KeyspaceId(1),
                    key: b"k",
                    value: b"v",
                    expire_at: Some(UnixMillis(9))
                },
                BatchOp::Delete { keyspace: KeyspaceId(2), key: b"gone" },
            ]
        );
        assert_eq!(batch.bytes(), 6);
        batch.clear();
        assert!(batch.is_empty());
    }

    #[test]
    fn a_shared_value_is_counted_and_not_copied() {
        let value = Arc::new(b"long".to_vec());
        let mut batch = WriteBatch::new();
        batch.put(KeyspaceId(1), b"a", b"v", None);
        batch.put_shared(KeyspaceId(1), b"b", Arc::clone(&value), None);
        let mut renamed = WriteBatch::new();
        renamed.copy_renamed(&batch, |_| Ok(KeyspaceId(2))).unwrap();
        let Some(BatchOp::Put { value: lent, .. }) = renamed.iter().last() else { panic!() };
        assert!(std::ptr::eq(lent, &value[..]));
        assert_eq!(renamed.bytes(), 7);
        batch.clear();
        renamed.clear();
        assert_eq!(Arc::strong_count(&value), 1);
    }
}
