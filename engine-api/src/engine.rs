//! The engine contract: [`KvRead`] and [`KvEngine`].
//!
//! Both traits are object-safe. Most methods are required, so a wrapper that forgets one does not
//! compile. A few have default bodies, which released engines rely on; a wrapper guards against
//! them with `#[deny(clippy::missing_trait_methods)]`. [`KvEngineExt`](crate::KvEngineExt) has
//! convenience methods.
//!
//! # Visitors
//! Reads pass values to a visitor instead of returning them, so that a value is copied only once,
//! from the engine into the caller's buffer. A visitor runs at most once per key. It must not
//! block, and must not call the engine, which may hold locks meanwhile.
//!
//! # Visibility
//! Operations on one key are linearizable. A batch becomes visible at once. An entry whose expiry
//! has passed is absent to every operation, even if it is still stored.

use crate::batch::WriteBatch;
use crate::bulk::Bulk;
use crate::capabilities::Capabilities;
use crate::changes::Changes;
use crate::checkpoint::Checkpoint;
use crate::compaction::Compaction;
use crate::edit::Edit;
use crate::edit_batch::EditBatches;
use crate::entry::{Entry, KeyspaceId, UnixMillis, Update};
use crate::expiries::Expiries;
use crate::fallback;
use crate::inventory::Inventory;
use crate::op::Op;
use crate::options::{
    CommitTicket, Durability, KeyspaceLen, ReadOptions, Seen, WriteOptions, Written,
};
use crate::ordered::Ordered;
use crate::partitions::Partitions;
use crate::parts::{Parts, Span};
use crate::snapshot::Snapshots;
use crate::stats::Stats;
use crate::transaction::Transactions;

/// The position from which a [`sweep`](KvRead::sweep) continues. Only the engine understands its
/// bytes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct SweepCursor(Box<[u8]>);

impl SweepCursor {
    /// Returns the beginning of a sweep.
    pub fn start() -> Self {
        Self::default()
    }

    /// Returns a cursor with these bytes, as an engine made them or as they were stored.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes of the cursor, to store it.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns whether this is the beginning of a sweep.
    pub fn is_start(&self) -> bool {
        self.0.is_empty()
    }
}

/// The result of one step of a sweep.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Swept {
    /// The cursor to continue from. `None` at the end.
    pub next: Option<SweepCursor>,
    /// The number of visited entries.
    pub visited: usize,
    /// Must be durable before the result is shown.
    pub ticket: CommitTicket,
}

/// Reads, which engines, snapshots and transactions share.
pub trait KvRead: Send + Sync {
    /// Reads one key; `visit` is called if it is present.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `Poisoned` (the value seen never became durable), `InvalidArgument` (a
    /// keyspace or key beyond the limits).
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen>;

    /// Reads several keys, so that their waits for memory and devices overlap. `visit` gets each
    /// entry that is found, with the index of its key in `keys`. The order is undefined.
    ///
    /// Each key is read as by [`get_with`](Self::get_with). The keys are not read at one moment.
    /// But if the call sees one write of a batch, it sees the batch's other writes too.
    ///
    /// # Errors
    /// As [`get_with`](Self::get_with). Entries may have been visited before the error.
    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen>;

    /// Announces that operations on `keys` follow. An engine may prefetch what they need, so that
    /// their waits for memory overlap. The call changes nothing and does not wait. Keys beyond the
    /// limits are ignored.
    ///
    /// Returns whether the engine prefetches at all, whatever the keys. If not, callers can omit
    /// the call.
    fn prefetch(&self, _keyspace: KeyspaceId, _keys: &[&[u8]]) -> bool {
        false
    }

    /// Visits about `budget` entries of a keyspace, in an order that depends on the engine.
    ///
    /// A key that is present during the whole sweep, from [`SweepCursor::start`] to `next == None`,
    /// is visited at least once, whatever is written meanwhile. The work of each call is bounded,
    /// and a sweep ends even under constant writes. It fails at [damage](crate::damage), unless the
    /// caller asks to skip that.
    ///
    /// # Errors
    /// As [`get_with`](Self::get_with); `InvalidArgument` for a cursor that the engine has not
    /// made.
    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept>;

    /// Range scans, if the engine is ordered.
    fn as_ordered(&self) -> Option<&dyn Ordered>;
}

/// The pure function of an [`edit`](KvEngine::edit).
pub type EditValue<'a> = dyn FnMut(Option<Parts<'_>>, &mut Edit) -> Update + Send + 'a;

/// A storage engine.
pub trait KvEngine: KvRead {
    /// Reads parts of one value at one moment; `visit` is called if the key is present. Without
    /// spans it gets only the length and the metadata.
    ///
    /// # Errors
    /// As [`KvRead::get_with`].
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        fallback::get_parts_with(self, keyspace, key, spans, options, visit)
    }

    /// A [`sweep`](KvRead::sweep) for keys and expiries. Values that would cost time to read are
    /// lent as empty.
    ///
    /// # Errors
    /// As [`KvRead::sweep`].
    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.sweep(keyspace, cursor, budget, options, visit)
    }

    /// Stores `value` under `key` until `expire_at`. If that time has passed, the key is removed.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the limits, `Unsupported` for a durability that the engine lacks,
    /// `OutOfSpace`, `Busy`, `Io`, `Poisoned`, `Closed`. After any of the last five the write may
    /// or may not have taken effect.
    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written>;

    /// Removes `key`. Removing an absent key is not an error, and may act as a read: the absence is
    /// then only as durable as the write that caused it.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written>;

    /// Atomic read-modify-write of one key. `change` gets the current entry and an empty buffer for
    /// a new value, and returns what to do. It must be pure: it may run more than once, and the
    /// last run counts.
    ///
    /// # Errors
    /// As [`put`](Self::put) and [`KvRead::get_with`].
    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written>;

    /// An [`update`](Self::update) of parts of a value. `change` gets the spans of the current
    /// value and an empty [`Edit`]. If it returns [`Update::Put`], the edited value is stored. An
    /// absent key is edited as an empty value.
    ///
    /// What the engine cannot edit in place, it copies. The results are the same.
    ///
    /// # Errors
    /// As [`update`](Self::update); `InvalidArgument` if any splice makes the value too long.
    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        fallback::edit(self, keyspace, key, spans, options, change)
    }

    /// Writes a batch. It becomes visible at once, and is durable as a whole or not at all.
    ///
    /// # Errors
    /// As [`put`](Self::put); `InvalidArgument` beyond the largest batch, and nothing of it has
    /// taken effect.
    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written>;

    /// Completes when the log is durable through `ticket`.
    ///
    /// # Errors
    /// `Poisoned` if that is no longer possible.
    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()>;

    /// Makes all earlier writes at [`Durability::Os`] or above durable at `level`.
    ///
    /// # Errors
    /// `Unsupported` for a level that the engine lacks; `Poisoned`, `Io`.
    fn sync(&self, level: Durability) -> Op<'_, ()>;

    /// Empties a keyspace, atomically and in constant time.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written>;

    /// Exchanges the contents of two keyspaces, atomically and in constant time.
    ///
    /// Even at [`Durability::Memory`], a crash that undoes it also undoes all later writes and
    /// removals of expired entries. Otherwise they would hit the entries of the other keyspace.
    /// The swap may survive a crash that undoes earlier writes or clears at that durability.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written>;

    /// Returns the number of entries in a keyspace. It is exact if [`Capabilities::exact_len`] says
    /// so.
    ///
    /// # Errors
    /// `InvalidArgument`, `Io`, `Corruption`.
    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen>;

    /// Returns what the engine can do, and its limits.
    fn capabilities(&self) -> &Capabilities;

    /// Returns the engine's counters and gauges at this moment.
    fn stats(&self) -> Stats;

    /// Closes the engine. It finishes background work, makes all writes at [`Durability::Os`] and
    /// above [`Durability::Synced`] if the engine can, and releases the directory. Later operations
    /// return `Closed`. Closing twice is not an error.
    ///
    /// Dropping an engine without closing it has the effect of a process crash on durability.
    ///
    /// # Errors
    /// `Io`, `Poisoned`. Completed writes keep their durability.
    fn close(&self) -> Op<'_, ()>;

    /// Returns the interface for bulk writes, if the engine has it.
    fn as_bulk(&self) -> Option<&dyn Bulk>;

    /// Returns consistent views, if the engine has them.
    fn as_snapshots(&self) -> Option<&dyn Snapshots>;

    /// Returns online backup, if the engine has it.
    fn as_checkpoint(&self) -> Option<&dyn Checkpoint>;

    /// Returns the change feed, if the engine has one.
    fn as_changes(&self) -> Option<&dyn Changes>;

    /// Returns transactions, if the engine has them.
    fn as_transactions(&self) -> Option<&dyn Transactions>;

    /// Returns batches with edits, if the engine has them.
    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        None
    }

    /// Returns what a data limit needs, if the engine has it.
    fn as_inventory(&self) -> Option<&dyn Inventory> {
        None
    }

    /// The partitions, if the engine has them.
    fn as_partitions(&self) -> Option<&dyn Partitions> {
        None
    }

    /// Returns the index of expiries, if the engine has one.
    fn as_expiries(&self) -> Option<&dyn Expiries> {
        None
    }

    /// Whether a [read of parts](Self::get_parts_with) always costs about as much as these parts,
    /// however long the value is. A caller can then read a long value piece by piece.
    fn reads_parts_alone(&self) -> bool {
        false
    }

    /// Returns compaction on request, if the engine has it.
    fn as_compaction(&self) -> Option<&dyn Compaction> {
        None
    }
}
