//! [`EditBatch`]: edits of several keys, with puts and deletes, that take effect together.

use std::ops::Range;

use crate::batch::WriteBatch;
use crate::edit::Splices;
use crate::entry::{Entry, KeyspaceId, UnixMillis};
use crate::error::{Error, ErrorKind};
use crate::op::Op;
use crate::options::{CommitTicket, Durability, WriteOptions, Written};
use crate::write_behind::WriteBehind;

/// Writes batches that have edits.
pub trait EditBatches: Send + Sync {
    /// Writes a batch as [`KvEngine::write`](crate::KvEngine::write) does.
    ///
    /// # Errors
    /// As `write`. `NotFound` if an edited key is absent: an edit is made for a certain value.
    /// `InvalidArgument` if an edited key occurs twice, or if the batch would be beyond a limit
    /// with the edited values written whole. After these two, nothing has taken effect.
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written>;

    /// Updates the first of some keys one after the other, with one record in the log. It never
    /// waits: it ends at the first key whose value it cannot overwrite at once, or that `change`
    /// leaves alone. The caller then gives that key to [`update`](crate::KvEngine::update), which
    /// also reports any error.
    ///
    /// A key may occur several times, and keeps its expiry. `change` is called at most once for each
    /// index, and its result counts only below the returned `count`. It must not use the engine.
    fn update_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        durability: Durability,
        change: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        let _ = (keyspace, keys, durability, change);
        UpdatedInPlace::NONE
    }

    /// Present if the engine can log edits without applying them.
    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        None
    }
}

/// Gets the index of a key and its entry, and writes the new value into an empty buffer. Returns
/// `false` to leave the key alone.
pub type UpdateAt<'a> = dyn FnMut(usize, Entry<'_>, &mut Vec<u8>) -> bool + 'a;

/// The result of [`EditBatches::update_in_place`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdatedInPlace {
    /// How many of the first keys are updated.
    pub count: usize,
    /// Covers what these updates have read and written.
    pub ticket: CommitTicket,
}

impl UpdatedInPlace {
    /// No key is updated.
    pub const NONE: Self = Self { count: 0, ticket: CommitTicket::NONE };
}

/// An edit of a key that is present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEdit<'a> {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: &'a [u8],
    /// The change of the value.
    pub splices: Splices<'a>,
    /// The expiry after the edit, if any.
    pub expire_at: Option<UnixMillis>,
}

impl KeyEdit<'_> {
    /// Returns the error of a batch that finds this key absent.
    pub fn absent(&self) -> Error {
        Error::new(ErrorKind::NotFound, "write_edits", "an edited key is absent").with_key(self.key)
    }
}

/// An edit whose key and splices lie in the batch's bytes.
#[derive(Debug, Clone)]
struct PlacedEdit {
    keyspace: KeyspaceId,
    key: Range<usize>,
    splices: Range<usize>,
    expire_at: Option<UnixMillis>,
}

/// A [`WriteBatch`], and edits of other keys.
#[derive(Debug, Clone, Default)]
pub struct EditBatch {
    /// The puts and deletes.
    pub writes: WriteBatch,
    edits: Vec<PlacedEdit>,
    bytes: Vec<u8>,
}

impl EditBatch {
    /// Returns an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an edit, after which the key expires at `expire_at`. If that time has passed, the key
    /// is removed.
    pub fn edit(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        splices: Splices<'_>,
        expire_at: Option<UnixMillis>,
    ) -> &mut Self {
        let [key, splices] = [key, splices.as_bytes()].map(|bytes| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        });
        self.edits.push(PlacedEdit { keyspace, key, splices, expire_at });
        self
    }

    /// Removes all writes and edits, and keeps the buffers.
    pub fn clear(&mut self) {
        self.writes.clear();
        self.edits.clear();
        self.bytes.clear();
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        let edits = self.edits.capacity() * size_of::<PlacedEdit>();
        self.writes.allocated_bytes() + self.bytes.capacity() + edits
    }

    /// Returns the edits, in the order they were added.
    pub fn edits(&self) -> impl ExactSizeIterator<Item = KeyEdit<'_>> + Clone {
        self.edits.iter().map(|edit| KeyEdit {
            keyspace: edit.keyspace,
            key: &self.bytes[edit.key.clone()],
            splices: Splices(&self.bytes[edit.splices.clone()]),
            expire_at: edit.expire_at,
        })
    }
}
