//! [Optimistic transactions](crate::optimistic), blocking.

use std::convert::Infallible;

use super::{Ferrokit, Iter, blocking};
use crate::optimistic::{Attempts, caller};
use crate::{
    Bytes, Changed, Entries, Error, IntoKeyRange, Mutation, RangeOptions, Result, Savepoint,
    StampAt, Versionstamp, block_on,
};

/// [`crate::OptimisticTransaction`], blocking. Wait for one of its watches with [`block_on`].
#[derive(Debug, Clone)]
#[must_use = "dropped without a commit, it changes nothing"]
pub struct OptimisticTransaction(crate::OptimisticTransaction);

impl Ferrokit {
    /// Runs `body` in a transaction until it commits; see [`crate::Ferrokit::transact`].
    #[track_caller]
    pub fn transact<T>(
        &self,
        mut body: impl FnMut(&OptimisticTransaction) -> Result<T>,
    ) -> Result<T> {
        self.try_transact(|txn| body(txn).map(Ok::<T, Infallible>)).map(|Ok(value)| value)
    }

    /// See [`crate::Ferrokit::transact_with_error`].
    #[track_caller]
    pub fn transact_with_error<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(&OptimisticTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.try_transact(|txn| Ok(body(txn)))?
    }

    /// See [`crate::Ferrokit::try_transact`].
    #[track_caller]
    pub fn try_transact<T, E>(
        &self,
        mut body: impl FnMut(&OptimisticTransaction) -> Result<Result<T, E>>,
    ) -> Result<Result<T, E>> {
        let mut attempts = Attempts::new(&self.0, caller());
        loop {
            let txn = OptimisticTransaction(block_on(attempts.begin())?);
            let outcome = body(&txn);
            if let Some(outcome) = block_on(attempts.conclude(txn.0, outcome))? {
                return Ok(outcome);
            }
        }
    }

    /// See [`crate::Ferrokit::begin`].
    #[track_caller]
    pub fn begin(&self) -> Result<OptimisticTransaction> {
        block_on(self.0.begin()).map(OptimisticTransaction)
    }

    /// See [`crate::Ferrokit::read_only`].
    #[track_caller]
    pub fn read_only(&self) -> Result<OptimisticTransaction> {
        self.read_only_named(caller())
    }

    /// See [`crate::Ferrokit::read_only_named`].
    pub fn read_only_named(&self, name: &'static str) -> Result<OptimisticTransaction> {
        block_on(self.0.read_only_named(name)).map(OptimisticTransaction)
    }
}

impl OptimisticTransaction {
    /// The handle with futures.
    pub fn as_async(&self) -> &crate::OptimisticTransaction {
        &self.0
    }

    /// See [`crate::OptimisticTransaction::commit`].
    pub fn commit(self) -> Result<Option<Versionstamp>> {
        block_on(self.0.commit())
    }

    /// See [`crate::OptimisticTransaction::rollback`].
    pub fn rollback(self) {
        block_on(self.0.rollback());
    }

    /// See [`crate::OptimisticTransaction::without_conflicts`].
    pub fn without_conflicts(&self) -> Self {
        Self(self.0.without_conflicts())
    }

    /// Iterates over [`crate::OptimisticTransaction::range`].
    pub fn range(&self, range: impl IntoKeyRange) -> Iter<Entries<Error>> {
        Iter(self.0.range(range))
    }

    /// Iterates over [`crate::OptimisticTransaction::range_with`].
    pub fn range_with(
        &self,
        range: impl IntoKeyRange,
        options: RangeOptions,
    ) -> Iter<Entries<Error>> {
        Iter(self.0.range_with(range, options))
    }

    blocking! { crate::OptimisticTransaction:
        get(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        set(key: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send) -> ();
        set_versionstamped(
            key: impl AsRef<[u8]> + Send,
            value: impl AsRef<[u8]> + Send,
            place: StampAt
        ) -> ();
        mutate(
            key: impl AsRef<[u8]> + Send,
            mutation: Mutation,
            operand: impl AsRef<[u8]> + Send
        ) -> ();
        add(key: impl AsRef<[u8]> + Send, delta: i64) -> ();
        get_del(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        incr_at_commit(key: impl AsRef<[u8]> + Send, delta: i64) -> ();
        clear(key: impl AsRef<[u8]> + Send) -> ();
        clear_range(range: impl IntoKeyRange + Send) -> ();
        has_keys(range: impl IntoKeyRange + Send) -> bool;
        add_read_conflict(range: impl IntoKeyRange + Send) -> ();
        add_write_conflict(range: impl IntoKeyRange + Send) -> ();
        watch(key: impl AsRef<[u8]> + Send) -> Changed<Error>;
        savepoint() -> Savepoint;
        rollback_to(savepoint: Savepoint) -> ();
    }
}
