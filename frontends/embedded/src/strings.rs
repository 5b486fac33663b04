//! Operations on strings: get, set, counters, parts of values.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::{Condition, Tally};
use smallvec::SmallVec;

use crate::call::{Call, in_every_scope, in_scopes, run};
use crate::collections::{self, slices};
use crate::error::Result;
use crate::options::{SetOptions, SetOutcome, Swap, Update};
use crate::take::{Kind, Round, Take};
use crate::{Ferrokit, OptimisticTransaction, Transaction, operations};

// An optimistic transaction passes these two straight to the engine's transaction.
in_scopes! { [store locking] {
    /// The value of a key.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.set("greeting", "hello").await?;
    /// assert_eq!(kv.get("greeting").await?.as_deref(), Some(&b"hello"[..]));
    /// assert_eq!(kv.get("farewell").await?, None);
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn get(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        run!(self, &[key.as_ref()], db => operations::get(&mut db, key.as_ref()))
    }

    /// Sets the value of a key, whatever it held before. It does not expire.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn set(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> Result<()> {
        run!(self, &[key.as_ref()], db => db.set(key.as_ref(), value.as_ref(), None))
    }
}}

in_every_scope! {
    /// Sets a value that expires after `ttl`.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn set_ex(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        ttl: Duration,
    ) -> Result<()> {
        let key = key.as_ref();
        run!(self, &[key], db => operations::set_ex(&mut db, key, value.as_ref(), ttl))
    }

    /// Sets a value with options; see [`SetOptions`].
    ///
    /// # Errors
    /// `WrongType` if the previous value is requested and is not a string; the engine's errors.
    pub async fn set_with(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        options: SetOptions,
    ) -> Result<SetOutcome> {
        let key = key.as_ref();
        run!(self, &[key], db => operations::set_with(&mut db, key, value.as_ref(), options))
    }

    /// The values of several keys at one moment. `None` for those that are absent or do not hold a
    /// string.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn mget(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = Vec::from_iter(keys);
        let keys = slices(&keys);
        run!(self, &keys, db => operations::mget(&mut db, &keys))
    }

    /// Sets the values of several keys atomically.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.mset([("a", "1"), ("b", "2")]).await?;
    /// let values = kv.mget(["b", "c"]).await?;
    /// assert_eq!(values, [Some("2".into()), None]);
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// Those of the engine; `InvalidArgument` beyond its largest batch.
    pub async fn mset<K: AsRef<[u8]> + Send, V: AsRef<[u8]> + Send>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)> + Send,
    ) -> Result<()> {
        let pairs = Vec::from_iter(pairs);
        let pairs = collections::pairs(&pairs);
        set_many(self.call(&keys_of(&pairs)).await?, &pairs, Condition::Always).await.map(drop)
    }

    /// Sets the values of several keys atomically if none of them exists. Returns whether it did.
    ///
    /// # Errors
    /// As [`mset`](Self::mset).
    pub async fn mset_nx<K: AsRef<[u8]> + Send, V: AsRef<[u8]> + Send>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)> + Send,
    ) -> Result<bool> {
        let pairs = Vec::from_iter(pairs);
        let pairs = collections::pairs(&pairs);
        set_many(self.call(&keys_of(&pairs)).await?, &pairs, Condition::IfAbsent).await
    }

    /// Adds one to a counter, and returns the sum. An absent counter is 0.
    ///
    /// # Errors
    /// As [`incr_by`](Self::incr_by).
    pub async fn incr(&self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        run!(self, &[key.as_ref()], db => db.incr_by(key.as_ref(), 1))
    }

    /// Subtracts one from a counter, and returns the result.
    ///
    /// # Errors
    /// As [`incr_by`](Self::incr_by).
    pub async fn decr(&self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        run!(self, &[key.as_ref()], db => db.incr_by(key.as_ref(), -1))
    }

    /// Adds to a counter, and returns the sum. A counter is a string of decimal digits.
    ///
    /// # Errors
    /// `WrongType`, `NotAnInteger`, `Overflow`, and the counter does not change; the engine's
    /// errors.
    pub async fn incr_by(&self, key: impl AsRef<[u8]> + Send, delta: i64) -> Result<i64> {
        run!(self, &[key.as_ref()], db => db.incr_by(key.as_ref(), delta))
    }

    /// Adds to a decimal number, and returns the sum. The stored number is exact up to 17 decimals:
    /// 0.1 and 0.2 make 0.3.
    ///
    /// # Errors
    /// `WrongType`, `NotAFloat`, `NotFinite`, and the number does not change; the engine's errors.
    pub async fn incr_by_float(&self, key: impl AsRef<[u8]> + Send, delta: f64) -> Result<f64> {
        run!(self, &[key.as_ref()], db => operations::incr_by_float(&mut db, key.as_ref(), delta))
    }

    /// Appends to a string, and returns its new length. An absent string is empty.
    ///
    /// # Errors
    /// `WrongType`, `TooLong`; those of the engine.
    pub async fn append(
        &self,
        key: impl AsRef<[u8]> + Send,
        suffix: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        run!(self, &[key.as_ref()], db => db.append(key.as_ref(), suffix.as_ref()))
    }

    /// The length of a string. 0 if the key is absent.
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn strlen(&self, key: impl AsRef<[u8]> + Send) -> Result<usize> {
        run!(self, &[key.as_ref()], db => db.strlen(key.as_ref()))
    }

    /// The bytes of a string from `start` to `end`. Both are included, and negative ones count from
    /// the end. Empty if the key is absent.
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn get_range(
        &self,
        key: impl AsRef<[u8]> + Send,
        start: i64,
        end: i64,
    ) -> Result<Bytes> {
        let key = key.as_ref();
        run!(self, &[key], db => operations::get_range(&mut db, key, start, end))
    }

    /// Overwrites the bytes of a string from `offset` on, and returns its new length. A shorter
    /// string is first padded with zeros. An empty `bytes` changes nothing.
    ///
    /// # Errors
    /// `WrongType`, `TooLong`; those of the engine.
    pub async fn set_range(
        &self,
        key: impl AsRef<[u8]> + Send,
        offset: usize,
        bytes: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        let key = key.as_ref();
        run!(self, &[key], db => db.set_range(key, offset, bytes.as_ref()))
    }

    /// Sets a key to `new` if its value is `expected`, in one atomic step. `None` means that the
    /// key is absent. The expiry does not change.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// use ferrokit::Swap;
    ///
    /// let kv = ferrokit::open("memory:").await?;
    /// assert!(kv.compare_and_swap("leader", None, Some(b"a")).await?.is_done());
    /// let lost = kv.compare_and_swap("leader", None, Some(b"b")).await?;
    /// assert_eq!(lost, Swap::Found(Some("a".into())));
    /// assert!(kv.compare_and_swap("leader", Some(b"a"), None).await?.is_done());
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]> + Send,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Swap> {
        let key = key.as_ref();
        run!(self, &[key], db => operations::compare_and_swap(&mut db, key, expected, new))
    }

    /// Changes a value by a function of the current one, in one atomic step. Returns the new value.
    /// The function may run more than once. It must depend on nothing else, and must not use the
    /// store.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// use ferrokit::Update;
    ///
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.set("name", "ada").await?;
    /// let name = kv
    ///     .update("name", |name| match name {
    ///         Some(name) => Update::set(name.to_ascii_uppercase()),
    ///         None => Update::Keep,
    ///     })
    ///     .await?;
    /// assert_eq!(name.as_deref(), Some(&b"ADA"[..]));
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn update(
        &self,
        key: impl AsRef<[u8]> + Send,
        change: impl FnMut(Option<&[u8]>) -> Update + Send,
    ) -> Result<Option<Bytes>> {
        run!(self, &[key.as_ref()], db => operations::update(&mut db, key.as_ref(), change))
    }
}

// Each scope has its own way to keep a dropped `get_del` from losing the value.
impl Ferrokit {
    /// Removes a key, and returns its value. If the future is
    /// [dropped](crate::collections#cancellation), the key keeps its value.
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn get_del(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        self.shared.store.pause().await;
        let take = Take::new(operations::owned(key.as_ref()), Kind::String, 1);
        let mut tally = Tally::default();
        let outcome = self.attempt(&take, Round::First, &mut tally).await;
        let taken = self.hand_over(&take, tally, outcome).await?;
        Ok(taken.and_then(|mut taken| taken.values.pop()))
    }
}

impl Transaction<'_> {
    /// See [`Ferrokit::get_del`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn get_del(&mut self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        // The read waits for durability, so that nothing is left to wait for after the removal.
        let value = self.get(key.as_ref()).await?;
        self.del(key).await?;
        Ok(value)
    }
}

impl OptimisticTransaction {
    /// See [`Ferrokit::get_del`].
    pub async fn get_del(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        let key = key.as_ref();
        run!(self, &[key], db => collections::boxed(operations::get_del(&mut db, key)))
    }
}

fn keys_of<'k>(pairs: &[(&'k [u8], &[u8])]) -> SmallVec<[&'k [u8]; 8]> {
    pairs.iter().map(|(key, _)| *key).collect()
}

async fn set_many(
    mut call: impl Call,
    pairs: &[(&[u8], &[u8])],
    condition: Condition,
) -> Result<bool> {
    // It pauses between two of many keys.
    call.expect_several_writes();
    run!(@call call, db => db.set_many(pairs, condition == Condition::IfAbsent))
}
