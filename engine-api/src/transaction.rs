//! Transactions.

use crate::engine::KvRead;
use crate::entry::{KeyspaceId, UnixMillis};
use crate::error::{Error, Result};
use crate::mutation::{Mutation, StampAt};
use crate::op::Op;
use crate::options::{WriteOptions, Written};
use crate::ordered::KeyRange;

/// The isolation level of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Isolation {
    /// Snapshot isolation: reads see one snapshot, and two concurrent transactions that write the
    /// same key cannot both commit.
    Snapshot,
    /// Transactions behave as if they ran one after the other. If a key or range that was read has
    /// changed before the commit, the commit fails.
    #[default]
    Serializable,
}

/// Options of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TransactionOptions {
    /// The isolation.
    pub isolation: Isolation,
}

/// Begins transactions.
pub trait Transactions: Send + Sync {
    /// Begins a transaction on a view of the current state.
    ///
    /// # Errors
    /// `Unsupported` for an isolation that the engine lacks, `Busy` when too many transactions are
    /// open, `Closed`.
    fn begin(&self, options: &TransactionOptions) -> Op<'_, Box<dyn Transaction>>;
}

/// A point in a transaction that it can be rolled back to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Savepoint(pub usize);

/// An optimistic transaction. It reads from a snapshot of its beginning and from its own writes. Of
/// two that conflict, the first to commit wins. Dropping a transaction rolls it back.
///
/// The methods with a default are optional, and then return `Unsupported`. `mvcc` has them all.
pub trait Transaction: KvRead {
    /// Stores a value on commit.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the limits of a key, a value or a transaction.
    fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<()>;

    /// Removes a key on commit.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Result<()>;

    /// Changes the value that a key has at the commit, and keeps its expiry. Other writes of the
    /// key are no conflict, unless this transaction also reads it.
    ///
    /// # Errors
    /// As [`put`](Self::put). If the result is too long, the commit fails.
    fn mutate(
        &mut self,
        _keyspace: KeyspaceId,
        _key: &[u8],
        _mutation: Mutation,
        _operand: &[u8],
    ) -> Result<()> {
        Err(missing("mutate"))
    }

    /// Stores a value on commit, with the commit's versionstamp in the key or in the value. The
    /// transaction's own reads miss such a key, and refuse such a value.
    ///
    /// # Errors
    /// As [`put`](Self::put) and [`StampAt::check`].
    fn put_versionstamped(
        &mut self,
        _keyspace: KeyspaceId,
        _key: &[u8],
        _value: &[u8],
        _expire_at: Option<UnixMillis>,
        _place: StampAt,
    ) -> Result<()> {
        Err(missing("put_versionstamped"))
    }

    /// Lets the commit conflict with the writes to a range since the beginning. The engine need not
    /// be ordered.
    ///
    /// # Errors
    /// `InvalidArgument` for a keyspace beyond the limit.
    fn add_read_conflict(&self, _keyspace: KeyspaceId, _range: &KeyRange) -> Result<()> {
        Err(missing("add_read_conflict"))
    }

    /// Lets other transactions conflict as if the commit wrote every key of a range.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    fn add_write_conflict(&mut self, _keyspace: KeyspaceId, _range: &KeyRange) -> Result<()> {
        Err(missing("add_write_conflict"))
    }

    /// Completes when another writer has written a key since this transaction began. The value may
    /// be the same as before. The watch outlives the transaction, and ends when it is dropped.
    ///
    /// # Errors
    /// `Busy` if there are too many watches; `InvalidArgument`; `Closed`.
    fn watch(&self, _keyspace: KeyspaceId, _key: &[u8]) -> Op<'static, ()> {
        Op::err(missing("watch"))
    }

    /// Creates a savepoint after the writes so far.
    fn savepoint(&mut self) -> Savepoint;

    /// Undoes the writes after `savepoint`. Earlier reads still count for conflicts.
    ///
    /// # Errors
    /// `InvalidArgument` for a savepoint that was itself rolled back.
    fn rollback_to(&mut self, savepoint: Savepoint) -> Result<()>;

    /// Commits. A transaction without writes never conflicts.
    ///
    /// # Errors
    /// `Conflict` if a concurrent transaction or write won; those of
    /// [`KvEngine::write`](crate::KvEngine::write).
    fn commit(self: Box<Self>, options: &WriteOptions) -> Op<'static, Written>;
}

fn missing(operation: &'static str) -> Error {
    Error::unsupported(operation, "the engine's transactions lack it; those of mvcc have it")
}
