//! [`Transact`] and [`Txn`]. They call the inherent methods, which need no import.

use bytes::Bytes;
use ferrokit_engine::{Env, KeyRange, Mutation, StampAt, Versionstamp};
use ferrokit_transact::{Changed, Entries, RangeOptions, RetryPolicy, Transact, Txn};

use super::OptimisticTransaction;
use crate::{Error, Ferrokit, Result};

impl Transact for Ferrokit {
    type Error = Error;
    type Txn = OptimisticTransaction;

    #[track_caller]
    fn begin(&self) -> impl Future<Output = Result<Self::Txn>> + Send {
        self.begin()
    }

    fn retry_policy(&self) -> (RetryPolicy, &Env) {
        (self.shared.retry_policy, self.shared.store.env())
    }

    #[track_caller]
    fn transact<T: Send, F>(
        &self,
        body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<T>> + Send
    where
        F: Future<Output = Result<T>> + Send,
    {
        self.transact(body)
    }

    #[track_caller]
    fn transact_with_error<T: Send, E: From<Error> + Send, F>(
        &self,
        body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<T, E>> + Send
    where
        F: Future<Output = Result<T, E>> + Send,
    {
        self.transact_with_error(body)
    }

    #[track_caller]
    fn try_transact<T: Send, E: Send, F>(
        &self,
        body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<Result<T, E>>> + Send
    where
        F: Future<Output = Result<Result<T, E>>> + Send,
    {
        self.try_transact(body)
    }
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> impl Future<Output = Result<$answer>> + Send {
            self.$name($($argument),*)
        }
    )*};
}

impl Txn for OptimisticTransaction {
    type Error = Error;

    forward! {
        get(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        set(key: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send) -> ();
        clear(key: impl AsRef<[u8]> + Send) -> ();
        has_keys(range: KeyRange) -> bool;
        clear_range(range: KeyRange) -> ();
        mutate(
            key: impl AsRef<[u8]> + Send,
            mutation: Mutation,
            operand: impl AsRef<[u8]> + Send
        ) -> ();
        set_versionstamped(
            key: impl AsRef<[u8]> + Send,
            value: impl AsRef<[u8]> + Send,
            place: StampAt
        ) -> ();
        add_read_conflict(range: KeyRange) -> ();
        add_write_conflict(range: KeyRange) -> ();
        watch(key: impl AsRef<[u8]> + Send) -> Changed<Error>;
    }

    fn range_with(&self, range: KeyRange, options: RangeOptions) -> Entries<Error> {
        self.range_with(range, options)
    }

    fn without_conflicts(&self) -> Self {
        self.without_conflicts()
    }

    fn retryable_failure(&self) -> Option<Error> {
        self.shared.failure.get().cloned()
    }

    fn commit(self) -> impl Future<Output = Result<Option<Versionstamp>>> + Send {
        self.commit()
    }
}
