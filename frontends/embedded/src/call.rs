//! [`Call`]: one running operation, and the macros that define an operation once for all its scopes.
//!
//! An operation runs in one of three *scopes*: on the store, in a locking transaction, or in an
//! optimistic one. Each scope has a method `call`, which admits the keys and returns a [`Call`].
//! Unlike the [handle of a collection](crate::collections), a call on the store allocates nothing.
//!
//! The operations are inherent methods, so that callers import no trait.

use ferrokit_redis::{Db, Tally};

use crate::{Ferrokit, Result};

/// An operation between its admission and its result.
pub(crate) trait Call {
    /// The view of the database on which the operation runs.
    fn view(&mut self) -> Db<'_>;

    /// Announces that the operation may be dropped between two of its writes.
    fn expect_several_writes(&mut self) {}

    /// Returns the outcome, once what the operation saw and wrote is as durable as the scope needs.
    async fn settle<T>(self, outcome: ferrokit_redis::Result<T>) -> Result<T>;
}

/// An operation outside a transaction.
pub(crate) struct StoreCall<'a> {
    kv: &'a Ferrokit,
    tally: Tally,
}

impl Ferrokit {
    #[inline]
    pub(crate) async fn call(&self, keys: &[&[u8]]) -> Result<StoreCall<'_>> {
        self.shared.store.pause().await;
        self.wait_for_put_backs(Some(keys)).await;
        Ok(StoreCall { kv: self, tally: Tally::default() })
    }

    pub(crate) async fn call_on_any_key(&self) -> StoreCall<'_> {
        self.shared.store.pause().await;
        self.wait_for_put_backs(None).await;
        StoreCall { kv: self, tally: Tally::default() }
    }
}

impl Call for StoreCall<'_> {
    #[inline]
    fn view(&mut self) -> Db<'_> {
        self.kv.view(&mut self.tally)
    }

    #[inline]
    fn settle<T>(self, outcome: ferrokit_redis::Result<T>) -> impl Future<Output = Result<T>> {
        self.kv.settle(self.tally, outcome)
    }
}

/// Runs one operation of a view `$db` in a scope. Without `$keys` the scope is the store, and the
/// operation may use any key.
macro_rules! run {
    (@call $call:expr, $db:ident => $operation:expr) => {{
        let mut call = $call;
        let outcome = {
            let mut $db = $crate::call::Call::view(&mut call);
            $operation.await
        };
        $crate::call::Call::settle(call, outcome).await
    }};
    ($kv:expr, $db:ident => $operation:expr) => {
        run!(@call $kv.call_on_any_key().await, $db => $operation)
    };
    ($scope:expr, $keys:expr, $db:ident => $operation:expr) => {
        run!(@call $scope.call($keys).await?, $db => $operation)
    };
}
pub(crate) use run;

/// Defines methods on the handle of the store and on both kinds of transaction, and their blocking
/// forms. The documentation goes to the handle, and the others link to it.
macro_rules! in_every_scope {
    ($($methods:tt)*) => {
        $crate::call::in_scopes!([store locking optimistic] { $($methods)* });
    };
}
pub(crate) use in_every_scope;

/// Like [`in_every_scope`], for some of the scopes.
macro_rules! in_scopes {
    ($scopes:tt {$(
        $(#[$doc:meta])*
        pub async fn $name:ident $(<$($generic:ident: AsRef<[u8]> + Send),+>)? (
            &$this:ident $(, $argument:ident: $type:ty)* $(,)?
        ) -> $answer:ty $body:block
    )*}) => {$(
        $crate::call::in_scopes!(@each $scopes {
            [$(#[$doc])*] $name [$($($generic),+)?] $this [$($argument: $type),*] $answer, $body
        });
    )*};
    (@each [$($scope:ident)*] $method:tt) => {
        $($crate::call::method!($scope $method);)*
    };
}
pub(crate) use in_scopes;

/// Defines one method in one scope.
macro_rules! method {
    (store {
        [$($doc:tt)*] $name:ident [$($generic:ident),*] $this:ident
        [$($argument:ident: $type:ty),*] $answer:ty, $body:block
    }) => {
        impl $crate::Ferrokit {
            $($doc)*
            pub async fn $name<$($generic: AsRef<[u8]> + Send),*>(
                &$this, $($argument: $type),*
            ) -> $answer $body
        }
        $crate::call::method!(blocking Ferrokit $name [$($generic),*] [$($argument: $type),*] $answer);
    };
    (locking {
        $doc:tt $name:ident [$($generic:ident),*] $this:ident
        [$($argument:ident: $type:ty),*] $answer:ty, $body:block
    }) => {
        impl $crate::Transaction<'_> {
            #[doc = $crate::call::see!(Ferrokit::$name)]
            ///
            /// # Errors
            /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
            pub async fn $name<$($generic: AsRef<[u8]> + Send),*>(
                &mut $this, $($argument: $type),*
            ) -> $answer $body
        }
    };
    (optimistic {
        $doc:tt $name:ident [$($generic:ident),*] $this:ident
        [$($argument:ident: $type:ty),*] $answer:ty, $body:block
    }) => {
        impl $crate::OptimisticTransaction {
            #[doc = $crate::call::see!(Ferrokit::$name)]
            pub async fn $name<$($generic: AsRef<[u8]> + Send),*>(
                &$this, $($argument: $type),*
            ) -> $answer {
                $crate::collections::boxed::<$answer>(async move { $body }).await
            }
        }
        $crate::call::method!(
            blocking OptimisticTransaction $name [$($generic),*] [$($argument: $type),*] $answer
        );
    };
    (blocking $scope:ident $name:ident [$($generic:ident),*] [$($argument:ident: $type:ty),*] $answer:ty) => {
        impl $crate::blocking::$scope {
            #[doc = $crate::call::see!($scope::$name)]
            ///
            /// # Errors
            /// Those of the linked method.
            pub fn $name<$($generic: AsRef<[u8]> + Send),*>(&self, $($argument: $type),*) -> $answer {
                $crate::block_on(self.as_async().$name($($argument),*))
            }
        }
    };
}
pub(crate) use method;

/// The documentation of a method that works like another.
macro_rules! see {
    ($scope:ident::$name:ident) => {
        concat!(
            "See [`",
            stringify!($scope),
            "::",
            stringify!($name),
            "`]",
            "(crate::",
            stringify!($scope),
            "::",
            stringify!($name),
            ")."
        )
    };
}
pub(crate) use see;
