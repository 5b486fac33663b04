//! [`Txn`]: the operations of a transaction.

use std::pin::Pin;

use bytes::Bytes;
use ferrokit_engine::{KeyRange, Mutation, StampAt, Versionstamp};

use crate::entries::{Entries, RangeOptions};

/// The error of a transaction. Layers above report theirs as engine errors.
pub trait TxnError:
    std::error::Error + From<ferrokit_engine::Error> + Send + Sync + 'static
{
    /// Whether the transaction certainly had no effect, and may succeed if it is run again.
    fn is_retryable(&self) -> bool;

    /// This error, as the last one of a transaction that was run `attempts` times in vain.
    #[must_use]
    fn after_attempts(self, _attempts: u32) -> Self
    where
        Self: Sized,
    {
        self
    }
}

/// Completes when a [watched](Txn::watch) key has changed.
pub type Changed<E> = Pin<Box<dyn Future<Output = Result<(), E>> + Send>>;

/// A strictly serializable, optimistic transaction. Clones are handles of the same transaction.
///
/// It reads one state of the store, and its own writes. Its commit fails with a retryable error if
/// another writer has changed what it read. Dropping the last handle rolls it back.
pub trait Txn: Clone + Send + Sync + 'static {
    /// The error of its operations.
    type Error: TxnError;

    /// The value of a key.
    fn get(
        &self,
        key: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<Option<Bytes>, Self::Error>> + Send;

    /// The entries of a range. The transaction depends on the part that was fetched. The engine must
    /// be ordered.
    fn range_with(&self, range: KeyRange, options: RangeOptions) -> Entries<Self::Error>;

    /// All entries of a range, in the order of their keys.
    fn range(&self, range: KeyRange) -> Entries<Self::Error> {
        self.range_with(range, RangeOptions::default())
    }

    /// Whether a range has any key. That includes keys which [`range`](Self::range) skips, such as
    /// the collections of an embedded store. The engine must be ordered.
    fn has_keys(&self, range: KeyRange) -> impl Future<Output = Result<bool, Self::Error>> + Send {
        let mut entries = self.range_with(range, RangeOptions::default().limit(1));
        async move { Ok(entries.next().await.transpose()?.is_some()) }
    }

    /// A handle of the same transaction whose reads cause no conflict.
    #[must_use]
    fn without_conflicts(&self) -> Self;

    /// Stores a value.
    fn set(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Removes a key without reading it.
    fn clear(
        &self,
        key: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Removes the keys of a range. That reads the range, and the keys count towards the size of
    /// the transaction.
    fn clear_range(&self, range: KeyRange) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Changes the value that a key has at the commit, without a conflict.
    fn mutate(
        &self,
        key: impl AsRef<[u8]> + Send,
        mutation: Mutation,
        operand: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Adds to a little-endian counter of 8 bytes, without a conflict. The embedded store refuses a
    /// key that holds a number in decimal digits.
    fn add(
        &self,
        key: impl AsRef<[u8]> + Send,
        delta: i64,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.mutate(key, Mutation::Add, delta.to_le_bytes())
    }

    /// Stores a value, with the commit's versionstamp in the key or in the value. The transaction's
    /// own reads miss such a key, and refuse such a value.
    fn set_versionstamped(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        place: StampAt,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Makes the transaction depend on a range as if it had read it.
    fn add_read_conflict(
        &self,
        range: KeyRange,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Makes other transactions conflict as if this one wrote every key of a range.
    fn add_write_conflict(
        &self,
        range: KeyRange,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns a future that completes once another writer has changed what the transaction sees of
    /// a key. Await it after the commit. It may also complete without a change.
    fn watch(
        &self,
        key: impl AsRef<[u8]> + Send,
    ) -> impl Future<Output = Result<Changed<Self::Error>, Self::Error>> + Send;

    /// The retryable error that an operation of this transaction has returned, if any. The retry
    /// loop asks for it, because a body may have wrapped or ignored that error.
    fn retryable_failure(&self) -> Option<Self::Error> {
        None
    }

    /// Commits, and completes when all that the transaction read and wrote is durable. Returns the
    /// versionstamp, if there were writes. Later operations of its handles fail.
    fn commit(self) -> impl Future<Output = Result<Option<Versionstamp>, Self::Error>> + Send;
}
