//! [`Bulk`]: writes of many keys at a time, for ordered engines.

use crate::entry::{KeyspaceId, UnixMillis};
use crate::op::Op;
use crate::options::{WriteOptions, Written};
use crate::ordered::KeyRange;

/// Writes of many keys at a time.
pub trait Bulk: Send + Sync {
    /// Removes every entry of `range` atomically. The cost does not depend on their number.
    ///
    /// As with a [cleared](crate::KvEngine::clear_keyspace) keyspace, an entry that had expired but
    /// was not collected yet may be removed without its own [event](crate::Change::Expired).
    ///
    /// # Errors
    /// As [`KvEngine::delete`](crate::KvEngine::delete); `InvalidArgument` if an end of the range
    /// is longer than a key; `Busy` while too many ranges wait to be removed from the files.
    fn delete_range<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        options: &WriteOptions,
    ) -> Op<'a, Written>;

    /// Begins to ingest entries that arrive in key order, and that become visible together. Their
    /// number is limited by the device only: engines with memory buffers and a log bypass both.
    ///
    /// # Errors
    /// `InvalidArgument` for a keyspace beyond the limit, `Busy` when too many ingestions are
    /// running, `Closed`, `Io`; `Unsupported` while a change feed is open that could not report the
    /// entries.
    fn ingest(&self, keyspace: KeyspaceId) -> Op<'_, Box<dyn Ingest>>;

    /// Asks the engine to give back the space of removed entries now, and not when it suits its
    /// writers. It works in the background. An engine that frees space at once does nothing.
    fn reclaim_space(&self) {}
}

/// A running ingestion of sorted entries into a keyspace. No reader sees any of them before
/// [`finish`](Self::finish). Dropping it discards them.
pub trait Ingest: Send {
    /// Adds an entry, whose key must be greater than the last one. The entry stays added even if
    /// the operation is dropped.
    ///
    /// # Errors
    /// `InvalidArgument` for a key out of order, or beyond the limits; `OutOfSpace`, `Io`,
    /// `Closed`. After any of the last three the ingestion can no longer succeed.
    fn put<'a>(
        &'a mut self,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    ) -> Op<'a, ()>;

    /// Makes all entries visible at once. They replace earlier entries with the same keys. On
    /// completion they are as durable as the engine can make them.
    ///
    /// # Errors
    /// Those of [`put`](Self::put); `Conflict` if the keyspace was cleared or swapped since the
    /// beginning; `Unsupported` if a change feed was opened that could not report the entries;
    /// `Busy`, `Poisoned`.
    fn finish(self: Box<Self>) -> Op<'static, Written>;
}
