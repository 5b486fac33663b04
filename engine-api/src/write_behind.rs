//! [`WriteBehind`]: edits that an engine logs at once, and applies to its records later.
//!
//! A caller that keeps copies of busy values changes each of them twice: in its copy, and through an
//! edit. With this trait the engine only logs the edit, and takes the result from the caller's
//! [cache](BehindCache) when it needs that. So many edits of one value cost one write of its record.
//!
//! No other user of the engine can tell. Reads answer with the cache's value. Sweeps, checkpoints and
//! other writes of a key store it first. The log has the edits as those of any other batch, so
//! recovery and feeds do not know of the cache.

use std::sync::Arc;

use crate::edit_batch::EditBatch;
use crate::entry::KeyspaceId;
use crate::op::Op;
use crate::options::{WriteOptions, Written};

/// Has the *unstored* values of one keyspace: those that are newer than the engine's records.
///
/// The engine calls it from any thread, and may hold latches meanwhile. So no method may call the
/// engine, or wait for a thread that does.
pub trait BehindCache: Send + Sync {
    /// Whether the value of a key is unstored. It is asked for each write to the keyspace.
    fn has(&self, key: &[u8]) -> bool;

    /// Appends the value of a key to `out` if it is unstored, and returns its version. A later value
    /// of the key has another version.
    fn copy(&self, key: &[u8], out: &mut Vec<u8>) -> Option<u64>;

    /// Visits the keys of all unstored values.
    fn visit_keys(&self, visit: &mut dyn FnMut(&[u8]));

    /// The engine's record has this version now, of `len` bytes. A later one stays unstored.
    fn note_stored(&self, key: &[u8], version: u64, len: usize);

    /// The keyspace was cleared, so no value is unstored.
    fn note_cleared(&self);

    /// The length of all unstored values, and of their keys.
    fn bytes(&self) -> u64;

    /// The length of all unstored values, less that of the engine's records of them. It is part of
    /// the engine's [usage](crate::Inventory::usage).
    fn growth(&self) -> i64;
}

/// Logs edits without applying them. See the [module](self).
pub trait WriteBehind: Send + Sync {
    /// Gives the engine its one cache, for good. Returns the length of the longest value that may
    /// be unstored; `None` if it has a cache already.
    fn attach(&self, keyspace: KeyspaceId, cache: Arc<dyn BehindCache>) -> Option<usize>;

    /// Writes `batch` as [`write_edits`](crate::EditBatches::write_edits) does, and logs the edits
    /// of `behind` in the same record. Once they are logged, it calls `keep`, which must put their
    /// results into the cache.
    ///
    /// Returns `None`, and has done nothing, if the edits must be applied now. That is so during a
    /// checkpoint, for example, and on a device that is nearly full.
    ///
    /// The caller promises this for the keys of `behind`:
    /// - They lie in the cache's keyspace, are present, have no expiry, and occur once in both batches.
    /// - No other write of them runs meanwhile.
    ///
    /// # Errors
    /// As `write_edits`. `InvalidArgument` without a cache, or if `behind` has anything but such edits.
    fn write_behind<'a>(
        &'a self,
        batch: &'a EditBatch,
        behind: &'a EditBatch,
        options: &WriteOptions,
        keep: &'a (dyn Fn() + Sync),
    ) -> Op<'a, Option<Written>>;

    /// Stores the value of a key if it is unstored, so that the cache may drop it.
    ///
    /// # Errors
    /// Those of a put. The value then stays unstored.
    fn store<'a>(&'a self, key: &'a [u8]) -> Op<'a, ()>;
}
