//! [`OptimisticTransaction`]: serializable transactions over any keys, on every engine.
//!
//! ```
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! kv.list("jobs").push_back("resize").await?;
//!
//! kv.transact(|txn| async move {
//!     if let Some(job) = txn.list("jobs").pop_front().await? {
//!         txn.set(job, "running").await?;
//!     }
//!     Ok(())
//! })
//! .await?;
//! assert!(kv.read_only().await?.exists("resize").await?);
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! A transaction reads the database as it was at the beginning, with its own writes on top. It
//! locks nothing until it commits. The commit fails with a [retryable](Error::is_retryable) error
//! if any other writer has changed what the transaction read. A write alone causes no conflict.
//!
//! Transactions on different rows of a [table](crate::table#transactions) do not conflict.
//! Two transactions that change the same collection conflict. For a key that many writers change,
//! prefer [`incr_at_commit`](OptimisticTransaction::incr_at_commit),
//! [`mutate`](OptimisticTransaction::mutate), a plain operation or a locking
//! [`Transaction`](crate::Transaction). Like every write, a commit waits for the locking
//! transactions that hold its keys, or a table that it has read. If its own task holds one of
//! those, it waits forever.
//!
//! # Retries and priority
//! [`transact`](Ferrokit::transact) runs its body again after a conflict. It also does so if any
//! operation has returned a retryable error, even if the body has wrapped or ignored that.
//!
//! After three conflicts the transaction gets priority: other writers of the keys that it used wait
//! while its body runs. If it still loses twice, as it may over a range, all writers wait. Readers
//! never do. Priority ends after twice the time that the body took before, plus 100 ms. So a body
//! that waits for such a writer is delayed, but does not deadlock.
//!
//! When the [policy](crate::Builder::retry_policy) gives up, the error has the
//! [key](Error::key) and the number of [attempts](Error::attempts). A transaction from
//! [`begin`](Ferrokit::begin) is not run again, and gets no priority.
//!
//! # Durability
//! A commit completes when all that the transaction read and wrote is durable. After
//! [`begin`](Ferrokit::begin) each read also waits until what it saw is durable. The reads inside
//! [`transact`](Ferrokit::transact) do not, which is faster. It waits once, before it returns a
//! result or an error.
//!
//! # Errors and cancellation
//! Every operation can fail with the engine's errors, and with `Refused` once the transaction has
//! ended. An operation that fails or is dropped takes effect as a whole or not at all. If it
//! was stopped between two writes, as by a limit, the transaction refuses to go on and to commit.
//!
//! # Limits
//! The writes must fit into one [batch](crate::Capabilities::max_batch_bytes) of the engine. The
//! builder limits the [age](crate::Builder::transaction_age_max) of transactions, and the
//! [replaced values](crate::Builder::versions_max) that are kept for them. The label
//! `mvcc_oldest_view` of [`Ferrokit::stats`] names the oldest transaction.
//!
//! A full device accepts a transaction whose operations each only remove keys, or remove or move
//! elements.
//!
//! On an engine without snapshots of its own, deleting all keys copies the database to memory while
//! a read-only transaction or a snapshot is open. The copies count as replaced values.
//!
//! On `hybridlog` and `logmap`, deleting all keys or swapping databases may wait for the log. If it
//! is dropped then, open transactions and snapshots may get a retryable error when they read those
//! databases.
//!
//! # Expiry and eviction
//! A key that expires or is evicted disappears from open transactions too, even between two reads.
//! - If a key that was read has expired since, the commit conflicts, with or without writes.
//!   [`transact`](Ferrokit::transact) then runs its body again, also if that has failed.
//! - A key that expires before its first read is absent, while other keys have their older values.
//!   A commit with writes conflicts if those have changed. One without writes does not.
//! - An eviction is no conflict.
//!
//! [Read-only](Ferrokit::read_only) transactions and [snapshots](Ferrokit::snapshot) keep such keys
//! on `lsm`, `memory` and `mvcc+`, which have snapshots of their own. Prefer them for a long read
//! of keys that expire. On `hybridlog`, `dash` and `logmap` they lose the keys without an error,
//! and the stream of a collection that expires ends early. Put `mvcc+` before such an engine if
//! that matters.

mod begin;
mod commands;
mod priority;
mod ranges;
mod tables;
mod traits;
mod values;

use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use async_lock::{Mutex, MutexGuard};
use ferrokit_engine::ErrorKind::{Conflict, InvalidArgument, Unsupported};
use ferrokit_engine::{CommitTicket, Savepoint, Transaction as _, Versionstamp, shrinking};
use ferrokit_mvcc::MvccTransaction;
use ferrokit_redis::Refusal;
use ferrokit_redis::optimistic::{Mark, WriteSet};

pub(crate) use self::begin::{Attempts, caller};
pub(crate) use self::commands::Command;
use self::priority::Reserved;
use self::tables::{Tables, TablesMark};
use crate::collections::boxed;
use crate::error::unfinished;
use crate::rows::ChangeCounts;
use crate::{EngineError, Error, Ferrokit, Reason, Result};

/// A strictly serializable transaction on one database; see the [module](self).
///
/// Clones are handles of the same transaction, and their operations take turns. Dropping the last
/// handle rolls it back.
#[derive(Clone)]
#[must_use = "dropped without a commit, it changes nothing"]
pub struct OptimisticTransaction {
    shared: Arc<TransactionContext>,
    conflicts: Conflicts,
}

/// Whether the reads of a handle count for conflicts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Conflicts {
    Added,
    Ignored,
}

/// What all handles of a transaction refer to.
struct TransactionContext {
    kv: Ferrokit,
    mode: Mode,
    state: Mutex<State>,
    /// The first retryable error of an operation.
    failure: OnceLock<Error>,
    table_changes: ChangeCounts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Begun by `begin`.
    Manual,
    /// Begun by `transact`, which waits for the durability of all reads at its end.
    Managed,
    ReadOnly,
}

struct State {
    /// `None` once the transaction has ended.
    open: Option<Open>,
    /// Covers all that was read.
    seen: CommitTicket,
}

struct Open {
    mvcc: MvccTransaction,
    /// Has every key that `mvcc` will write.
    written: WriteSet,
    tables: Tables,
    /// Ascending.
    savepoints: Vec<(Savepoint, Mark, TablesMark)>,
    /// Whether a value is only decided by the commit. Reading such a value may fail.
    has_deferred_values: bool,
    /// Whether an operation is between two of its writes, or has stopped there.
    is_torn: bool,
}

/// The right of one operation to use an open transaction.
struct Turn<'t> {
    shared: &'t TransactionContext,
    state: MutexGuard<'t, State>,
}

impl std::fmt::Debug for OptimisticTransaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OptimisticTransaction")
            .field("database", &self.kv().keyspace.0)
            .field("mode", &self.shared.mode)
            .finish_non_exhaustive()
    }
}

impl OptimisticTransaction {
    /// Makes all writes visible at once, and completes when they are durable. Returns the
    /// versionstamp, if there were writes. The body of [`transact`](Ferrokit::transact) gets
    /// `Refused`. Use [`begin`](Ferrokit::begin) to learn the versionstamp.
    ///
    /// # Errors
    /// Nothing was written after a [retryable](Error::is_retryable) error, `WrongType`,
    /// `NotAnInteger` and `Overflow` from a [mutation](Self::mutate) or a
    /// [counter](Self::incr_at_commit), `Refused`, `InvalidArgument` and `Unsupported`.
    /// After other errors
    /// of the engine, either all writes took effect or none.
    pub async fn commit(self) -> Result<Option<Versionstamp>> {
        if self.shared.mode == Mode::Managed {
            let message = "transact commits when its body returns";
            return Err(Error::refused(Reason::CommitInsideTransact, message));
        }
        self.run_commit(None).await
    }

    /// Discards all writes, and ends the transaction for all its handles.
    pub async fn rollback(self) {
        self.end().await;
    }

    /// Marks the writes so far, for [`rollback_to`](Self::rollback_to).
    pub async fn savepoint(&self) -> Result<Savepoint> {
        let open = &mut *self.turn().await?;
        let tables = open.mark_tables(self.kv())?;
        let savepoint = open.mvcc.savepoint();
        if open.savepoints.last().is_none_or(|(last, ..)| *last != savepoint) {
            open.savepoints.push((savepoint, open.written.mark(), tables));
        }
        Ok(savepoint)
    }

    /// Undoes the writes after a savepoint of this transaction. All reads still count for conflicts.
    ///
    /// # Errors
    /// `InvalidArgument` for a savepoint that was itself rolled back.
    pub async fn rollback_to(&self, savepoint: Savepoint) -> Result<()> {
        let open = &mut *self.turn().await?;
        open.mvcc.rollback_to(savepoint)?;
        open.savepoints.truncate(open.savepoints.partition_point(|(it, ..)| *it <= savepoint));
        if let Some((_, mark, tables)) = open.savepoints.last() {
            open.written.rollback_to(*mark);
            open.tables.rollback_to(*tables);
            self.table_changes().note_rollback();
        }
        Ok(())
    }

    /// A handle of the same transaction whose [`get`](Self::get), [`range`](Self::range) and
    /// [`has_keys`](Self::has_keys) cause no conflict, nor do its reads of tables. Its other
    /// operations still do: a collection must not be changed on a stale read.
    pub fn without_conflicts(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), conflicts: Conflicts::Ignored }
    }

    pub(crate) fn kv(&self) -> &Ferrokit {
        &self.shared.kv
    }

    async fn turn(&self) -> Result<Turn<'_>> {
        let shared = &*self.shared;
        shared.kv.shared.store.pause().await;
        let state = match shared.state.try_lock() {
            Some(state) => state,
            None => Box::pin(shared.state.lock()).await,
        };
        match &state.open {
            None => Err(ended()),
            Some(Open { is_torn: true, .. }) => Err(unfinished()),
            Some(_) => Ok(Turn { shared, state }),
        }
    }

    /// Fails if a key that was read has expired, so that later reads may have missed it.
    async fn check_expiry(&self) -> Result<()> {
        let state = self.shared.state.lock().await;
        Ok(state.open.as_ref().map_or(Ok(()), |open| open.mvcc.check_expiry())?)
    }

    /// Returns the ticket of all that was read.
    async fn end(&self) -> CommitTicket {
        let mut state = self.shared.state.lock().await;
        state.open = None;
        state.seen
    }

    async fn run_commit(&self, mut reserved: Option<Reserved>) -> Result<Option<Versionstamp>> {
        let kv = self.kv();
        let store = &*self.kv().shared.store;
        let mut open = self.turn().await?.state.open.take().ok_or_else(ended)?;
        if !open.tables.is_empty() {
            reserved = boxed(open.write_tables(kv, reserved)).await?;
        }
        let Open { mut mvcc, mut written, .. } = open;
        let reservation = reserved.map(|reserved| reserved.reservation);
        // The engine checks this only if there are writes.
        mvcc.check_expiry()?;
        let shrinks = written.only_removes();
        let mut guard = written.lock_reserved(store, kv.durability, reservation).await;
        if (store.is_recording() || store.has_shared_keys())
            && let Err(refusal) = boxed(guard.record(&mut mvcc)).await
        {
            guard.refused();
            return Err(match refusal {
                Refusal::Engine(error) => self.shared.reveal(error).await,
                refusal => refusal.into(),
            });
        }
        let committed = match shrinking(shrinks, pin!(mvcc.commit_with(guard.options()))).await {
            Ok(committed) => committed,
            Err(error) if matches!(error.kind(), Conflict | InvalidArgument | Unsupported) => {
                guard.refused();
                let error = Box::pin(self.with_collection_key(error)).await;
                return Err(self.shared.reveal(error).await);
            }
            Err(error) => return Err(error.into()),
        };
        let stamp = committed.timestamp.map(Versionstamp::of);
        // The locks are released before the wait, so that the writers of a key share a sync.
        match stamp {
            Some(stamp) => guard.applied(stamp),
            None => drop(guard),
        }
        kv.shared.upkeep.note_operation();
        kv.settle_ticket(committed.written.ticket).await?;
        Ok(stamp)
    }

    /// If a conflict is about a page, names the collection instead.
    async fn with_collection_key(&self, error: EngineError) -> EngineError {
        let Some(key) = error.key().filter(|_| error.kind() == Conflict) else { return error };
        match self.kv().shared.store.owner_of_page(key).await {
            Some(owner) => error.with_key(&owner),
            None => error,
        }
    }
}

impl TransactionContext {
    /// Remembers the error of an operation, if the transaction should run again.
    fn note_failure(&self, error: &Error) {
        if error.is_retryable() {
            self.failure.get_or_init(|| error.clone());
        }
    }

    /// Converts an error of the engine. That of a mutation tells of a value, and has no ticket for
    /// it. So all earlier writes are made durable first.
    async fn reveal(&self, error: EngineError) -> Error {
        let error = Error::from(error);
        self.note_failure(&error);
        if error.engine_error().is_some() {
            return error;
        }
        self.kv.sync(self.kv.capabilities().strongest_durability).await.err().unwrap_or(error)
    }
}

impl Turn<'_> {
    /// Ends an operation that has read what the ticket covers, or has failed in the engine.
    async fn settle(mut self, seen: ferrokit_engine::Result<CommitTicket>) -> Result<()> {
        if let Ok(ticket) = seen {
            self.state.seen = self.state.seen.join(ticket);
        }
        drop(self.state);
        match seen {
            Ok(_) if self.shared.mode == Mode::Managed => Ok(()),
            Ok(ticket) => Ok(self.shared.kv.shared.store.committed(ticket).await?),
            Err(error) => Err(Box::pin(self.shared.reveal(error)).await),
        }
    }

    /// Begins several writes that belong together. A read-only transaction refuses the first.
    fn begin_writes(&mut self) {
        self.is_torn = self.shared.mode != Mode::ReadOnly;
    }

    fn end_writes(&mut self) {
        self.is_torn = false;
    }
}

impl Deref for Turn<'_> {
    type Target = Open;

    fn deref(&self) -> &Open {
        self.state.open.as_ref().expect("only an open transaction gives turns")
    }
}

impl DerefMut for Turn<'_> {
    fn deref_mut(&mut self) -> &mut Open {
        self.state.open.as_mut().expect("only an open transaction gives turns")
    }
}

fn ended() -> Error {
    Error::refused(Reason::TransactionEnded, "the transaction has ended")
}
