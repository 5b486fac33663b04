//! The write path: `Store::commit` gives every write of this crate to the engine, and a
//! [`CommitHook`] adds its own writes to the same batch.
//!
//! A command decides what to write under the lock of its keys, and describes that as a `Write`:
//!
//! | command | its write |
//! |---|---|
//! | on one string, or on the head of one collection | one put, delete, update or edit, borrowed from the caller |
//! | on a collection with pages | one batch of splices |
//! | in a transaction, or on a key that a hook covers | one batch of the whole overlay, with the writes of the hooks |
//!
//! No other module calls a write method of the engine; a test checks that. Only an
//! [optimistic transaction](crate::optimistic) commits elsewhere, because the engine owns it.

mod change;
mod hook;
mod hooked_writes;

use ferrokit_engine::{
    CommitTicket, Delta, EditBatch, EditValue, Error, KeyspaceId, Op, Span, UnixMillis, WriteBatch,
    WriteOptions, Written,
};

pub use self::change::{Commit, DatabaseChange, KeyChange, KeyVersion};
pub(crate) use self::hook::Hooks;
pub use self::hook::{CommitHook, HookWrites};
use crate::db::Change;
use crate::store::Store;

/// One atomic write. It only borrows, so describing it costs no allocation and no copy.
pub(crate) enum Write<'a> {
    Key(KeyspaceId, &'a [u8], KeyOperation<'a>),
    Batch(&'a WriteBatch),
    /// It may have edits only if the engine [takes them](Store::takes_edit_batches).
    EditBatch(&'a EditBatch),
    Clear(KeyspaceId),
    Swap(KeyspaceId, KeyspaceId),
}

/// What a write does to its one key.
pub(crate) enum KeyOperation<'a> {
    Put(&'a [u8], Option<UnixMillis>),
    Delete,
    Update(&'a mut Change<'a>),
    Edit(&'a [Span], &'a mut EditValue<'a>),
}

impl<'a> Write<'a> {
    #[inline(always)]
    pub(crate) fn put(
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    ) -> Self {
        Self::Key(keyspace, key, KeyOperation::Put(value, expire_at))
    }

    #[inline(always)]
    pub(crate) fn delete(keyspace: KeyspaceId, key: &'a [u8]) -> Self {
        Self::Key(keyspace, key, KeyOperation::Delete)
    }

    #[inline(always)]
    pub(crate) fn update(keyspace: KeyspaceId, key: &'a [u8], change: &'a mut Change<'a>) -> Self {
        Self::Key(keyspace, key, KeyOperation::Update(change))
    }

    #[inline(always)]
    pub(crate) fn edit(
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'a>,
    ) -> Self {
        Self::Key(keyspace, key, KeyOperation::Edit(spans, change))
    }
}

impl Store {
    /// Gives a write to the engine. The caller holds the locks that it needs, and has asked the
    /// hooks. Each caller names its variant, so after inlining only the engine's call is left.
    #[inline(always)]
    pub(crate) fn commit<'a>(
        &'a self,
        write: Write<'a>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let engine = self.engine();
        match write {
            Write::Key(keyspace, key, operation) => match operation {
                KeyOperation::Put(value, at) => engine.put(keyspace, key, value, at, options),
                KeyOperation::Delete => engine.delete(keyspace, key, options),
                KeyOperation::Update(change) => engine.update(keyspace, key, options, change),
                KeyOperation::Edit(spans, change) => {
                    engine.edit(keyspace, key, spans, options, change)
                }
            },
            Write::Batch(batch) => engine.write(batch, options),
            Write::EditBatch(batch) if batch.edits().len() == 0 => {
                engine.write(&batch.writes, options)
            }
            Write::EditBatch(batch) => match engine.as_edit_batches() {
                Some(batches) => batches.write_edits(batch, options),
                None => {
                    Op::err(Error::unsupported("commit", "the engine takes no edits in a batch"))
                }
            },
            Write::Clear(keyspace) => engine.clear_keyspace(keyspace, options),
            Write::Swap(a, b) => engine.swap_keyspaces(a, b, options),
        }
    }

    /// Gives the engine what a primary has written, or records of replication. A replica does not
    /// refuse these, and no hook sees them: the primary's hooks have added their writes.
    pub(crate) async fn commit_deltas(
        &self,
        deltas: &[Delta<'_>],
        options: &WriteOptions,
    ) -> ferrokit_engine::Result<CommitTicket> {
        ferrokit_engine::deltas::apply(&**self.own_engine(), deltas, options).await
    }

    /// Whether a batch may have edits. Otherwise it needs whole values.
    #[inline]
    pub(crate) fn takes_edit_batches(&self) -> bool {
        self.engine().as_edit_batches().is_some()
    }
}
