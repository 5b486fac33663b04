//! [Optimistic transactions](crate::optimistic), blocking.

use std::convert::Infallible;
use std::time::Duration;

use super::{Ferrokit, Iter, blocking};
use crate::optimistic::{Attempts, caller};
use crate::{
    Bytes, Changed, Entries, Error, IntoKeyRange, Mutation, RangeOptions, Result, Savepoint,
    SetOptions, SetOutcome, StampAt, Swap, Ttl, Type, UnixMillis, Update, Versionstamp, block_on,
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
        set_ex(key: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send, ttl: Duration) -> ();
        set_with(
            key: impl AsRef<[u8]> + Send,
            value: impl AsRef<[u8]> + Send,
            options: SetOptions
        ) -> SetOutcome;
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
        incr_by(key: impl AsRef<[u8]> + Send, delta: i64) -> i64;
        append(key: impl AsRef<[u8]> + Send, suffix: impl AsRef<[u8]> + Send) -> usize;
        update(
            key: impl AsRef<[u8]> + Send,
            change: impl FnMut(Option<&[u8]>) -> Update + Send
        ) -> Option<Bytes>;
        incr(key: impl AsRef<[u8]> + Send) -> i64;
        decr(key: impl AsRef<[u8]> + Send) -> i64;
        incr_by_float(key: impl AsRef<[u8]> + Send, delta: f64) -> f64;
        strlen(key: impl AsRef<[u8]> + Send) -> usize;
        get_range(key: impl AsRef<[u8]> + Send, start: i64, end: i64) -> Bytes;
        set_range(
            key: impl AsRef<[u8]> + Send,
            offset: usize,
            bytes: impl AsRef<[u8]> + Send
        ) -> usize;
        compare_and_swap(
            key: impl AsRef<[u8]> + Send,
            expected: Option<&[u8]>,
            new: Option<&[u8]>
        ) -> Swap;
        key_type(key: impl AsRef<[u8]> + Send) -> Option<Type>;
        expire_at(key: impl AsRef<[u8]> + Send, at: UnixMillis) -> bool;
        get_del(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        incr_at_commit(key: impl AsRef<[u8]> + Send, delta: i64) -> ();
        mget(keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> Vec<Option<Bytes>>;
        mset(
            pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send
        ) -> ();
        mset_nx(
            pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send
        ) -> bool;
        del(key: impl AsRef<[u8]> + Send) -> bool;
        clear(key: impl AsRef<[u8]> + Send) -> ();
        clear_range(range: impl IntoKeyRange + Send) -> ();
        exists(key: impl AsRef<[u8]> + Send) -> bool;
        has_keys(range: impl IntoKeyRange + Send) -> bool;
        expire(key: impl AsRef<[u8]> + Send, ttl: Duration) -> bool;
        ttl(key: impl AsRef<[u8]> + Send) -> Ttl;
        persist(key: impl AsRef<[u8]> + Send) -> bool;
        add_read_conflict(range: impl IntoKeyRange + Send) -> ();
        add_write_conflict(range: impl IntoKeyRange + Send) -> ();
        watch(key: impl AsRef<[u8]> + Send) -> Changed<Error>;
        savepoint() -> Savepoint;
        rollback_to(savepoint: Savepoint) -> ();
    }
}
