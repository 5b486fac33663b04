//! [`Transaction`]: reads and changes several keys atomically.

use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::UnixMillis;
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{ClientId, Db, KeySet, Tally, Type};
use smallvec::SmallVec;

use crate::collections::{self, slices};
use crate::error::{Error, ErrorKind, Result};
use crate::handle::Ferrokit;
use crate::operations;
use crate::options::{SetOptions, SetOutcome, Swap, Ttl, Update, after};
use crate::take::OpenLock;

/// Several locked keys. No other writer changes them until the transaction commits or is dropped.
/// It sees its own writes; others see all of them at once, or none.
///
/// Writers of these keys wait meanwhile; writers of other keys do not. If the keys are not known in
/// advance, use [`Ferrokit::transact`].
///
/// **The task that holds the transaction must change these keys only through it.** Any other write,
/// watch or lock of one of them would wait for the task itself. That includes deleting all keys and
/// swapping databases, which lock all keys.
///
/// Reads outside the transaction see the keys as they were before it. Other
/// keys can be used freely.
#[must_use = "dropped without a commit, it changes nothing"]
pub struct Transaction<'a> {
    pub(crate) kv: &'a Ferrokit,
    pub(crate) inner: ferrokit_redis::Transaction<'a>,
    /// Sorted.
    pub(crate) keys: Vec<Bytes>,
    /// Operations that may have made only some of their writes, or have not returned what they took.
    pub(crate) unfinished: AtomicUsize,
    _open: OpenLock<'a>,
}

/// Runs one operation inside a transaction: on keys that the caller has checked, or on one key.
macro_rules! inside {
    ($transaction:expr, |$db:ident| $operation:expr) => {{
        let transaction: &mut Transaction<'_> = $transaction;
        transaction.kv.shared.store.pause().await;
        let mut tally = Tally::default();
        let outcome = {
            let mut $db: Db<'_> =
                transaction.kv.view(&mut tally).inside(transaction.inner.overlay());
            $operation.await
        };
        transaction.kv.settle(tally, outcome).await
    }};
    ($transaction:expr, $key:expr, |$db:ident, $name:ident| $operation:expr) => {{
        let $name: &[u8] = $key.as_ref();
        check_locked(&$transaction.keys, $name)?;
        inside!($transaction, |$db| $operation)
    }};
}

impl Ferrokit {
    /// Begins a transaction over these keys. Waits until running writes to them have ended.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.mset([("alice", "100"), ("bob", "0")]).await?;
    ///
    /// let mut transfer = kv.transaction(["alice", "bob"]).await;
    /// if transfer.incr_by("alice", -30).await? >= 0 {
    ///     transfer.incr_by("bob", 30).await?;
    ///     transfer.commit().await?;
    /// } // else it is dropped, and changes nothing
    ///
    /// assert_eq!(kv.get("bob").await?.as_deref(), Some(&b"30"[..]));
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    pub async fn transaction(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Transaction<'_> {
        self.shared.store.pause().await;
        let mut keys: Vec<Bytes> =
            keys.into_iter().map(|key| Bytes::copy_from_slice(key.as_ref())).collect();
        keys.sort_unstable();
        keys.dedup();
        let names: SmallVec<[&[u8]; 4]> = keys.iter().map(|key| &key[..]).collect();
        self.wait_for_put_backs_to_lock(&names).await;
        let locked = KeySet::of(names.into_iter().map(|key| (self.keyspace, key)));
        let begun = ferrokit_redis::Transaction::begin(&self.shared.store, locked).await;
        Transaction {
            kv: self,
            inner: begun.with_durability(self.durability()),
            keys,
            unfinished: AtomicUsize::new(0),
            _open: self.shared.put_backs.open_lock(),
        }
    }
}

/// Fails unless `key` is among the sorted keys of a transaction.
pub(crate) fn check_locked(keys: &[Bytes], key: &[u8]) -> Result<()> {
    if keys.binary_search_by(|known| known[..].cmp(key)).is_ok() {
        return Ok(());
    }
    let message = format!("the transaction was not begun with \"{}\"", key.escape_ascii());
    Err(Error::new(ErrorKind::NotInTransaction, message))
}

impl Transaction<'_> {
    /// Makes all writes visible at once, and completes when they are durable.
    ///
    /// # Errors
    /// `InvalidArgument` if the writes exceed the engine's largest batch, and `Unsupported`:
    /// nothing was written. After other errors of the engine, either all writes took effect or
    /// none. `Refused`, with nothing written, if an operation with several writes, such as a move,
    /// was dropped or failed in the engine.
    pub async fn commit(self) -> Result<()> {
        if self.unfinished.into_inner() > 0 {
            return Err(Error::new(
                ErrorKind::Refused,
                "an operation of the transaction did not finish",
            ));
        }
        let mut tally = Tally::default();
        let outcome = self.inner.commit(ClientId::default(), &mut tally).await;
        self.kv.settle(tally, outcome).await
    }

    /// Discards all writes, like dropping the transaction.
    pub fn rollback(self) {}

    /// See [`Ferrokit::get`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn get(&mut self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        inside!(self, key, |db, key| operations::get(&mut db, key))
    }

    /// See [`Ferrokit::set`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn set(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> Result<()> {
        inside!(self, key, |db, key| db.set(key, value.as_ref(), None))
    }

    /// See [`Ferrokit::set_ex`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn set_ex(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        ttl: Duration,
    ) -> Result<()> {
        let at = after(self.kv.now(), ttl);
        inside!(self, key, |db, key| db.set(key, value.as_ref(), Some(at)))
    }

    /// See [`Ferrokit::set_with`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn set_with(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        options: SetOptions,
    ) -> Result<SetOutcome> {
        inside!(self, key, |db, key| operations::set_with(&mut db, key, value.as_ref(), options))
    }

    /// See [`Ferrokit::del`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn del(&mut self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        inside!(self, key, |db, key| db.delete(&[key])).map(|deleted| deleted > 0)
    }

    /// See [`Ferrokit::exists`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn exists(&mut self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        inside!(self, key, |db, key| db.exist(&[key], false)).map(|found| found > 0)
    }

    /// See [`Ferrokit::incr_by`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn incr_by(&mut self, key: impl AsRef<[u8]> + Send, delta: i64) -> Result<i64> {
        inside!(self, key, |db, key| db.incr_by(key, delta))
    }

    /// See [`Ferrokit::append`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn append(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        suffix: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        inside!(self, key, |db, key| db.append(key, suffix.as_ref()))
    }

    /// See [`Ferrokit::update`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn update(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        change: impl FnMut(Option<&[u8]>) -> Update + Send,
    ) -> Result<Option<Bytes>> {
        inside!(self, key, |db, key| operations::update(&mut db, key, change))
    }

    /// See [`Ferrokit::expire`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn expire(&mut self, key: impl AsRef<[u8]> + Send, ttl: Duration) -> Result<bool> {
        let at = after(self.kv.now(), ttl);
        inside!(self, key, |db, key| db.expire(key, at, ExpireConditions::default()))
    }

    /// See [`Ferrokit::ttl`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn ttl(&mut self, key: impl AsRef<[u8]> + Send) -> Result<Ttl> {
        inside!(self, key, |db, key| operations::ttl(&mut db, key))
    }

    /// See [`Ferrokit::persist`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn persist(&mut self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        inside!(self, key, |db, key| db.persist(key))
    }

    /// See [`Ferrokit::incr`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn incr(&mut self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        inside!(self, key, |db, key| db.incr_by(key, 1))
    }

    /// See [`Ferrokit::decr`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn decr(&mut self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        inside!(self, key, |db, key| db.incr_by(key, -1))
    }

    /// See [`Ferrokit::incr_by_float`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn incr_by_float(&mut self, key: impl AsRef<[u8]> + Send, delta: f64) -> Result<f64> {
        inside!(self, key, |db, key| operations::incr_by_float(&mut db, key, delta))
    }

    /// See [`Ferrokit::strlen`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn strlen(&mut self, key: impl AsRef<[u8]> + Send) -> Result<usize> {
        inside!(self, key, |db, key| db.strlen(key))
    }

    /// See [`Ferrokit::get_range`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn get_range(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        start: i64,
        end: i64,
    ) -> Result<Bytes> {
        inside!(self, key, |db, key| operations::get_range(&mut db, key, start, end))
    }

    /// See [`Ferrokit::set_range`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn set_range(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        offset: usize,
        bytes: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        inside!(self, key, |db, key| db.set_range(key, offset, bytes.as_ref()))
    }

    /// See [`Ferrokit::compare_and_swap`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn compare_and_swap(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Swap> {
        inside!(self, key, |db, key| operations::compare_and_swap(&mut db, key, expected, new))
    }

    /// See [`Ferrokit::key_type`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn key_type(&mut self, key: impl AsRef<[u8]> + Send) -> Result<Option<Type>> {
        inside!(self, key, |db, key| operations::key_type(&mut db, key))
    }

    /// See [`Ferrokit::expire_at`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn expire_at(
        &mut self,
        key: impl AsRef<[u8]> + Send,
        at: UnixMillis,
    ) -> Result<bool> {
        inside!(self, key, |db, key| db.expire(key, at, ExpireConditions::default()))
    }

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

    /// See [`Ferrokit::mget`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn mget(
        &mut self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = Vec::from_iter(keys);
        let keys = slices(&keys);
        keys.iter().try_for_each(|key| check_locked(&self.keys, key))?;
        inside!(self, |db| operations::mget(&mut db, &keys))
    }

    /// See [`Ferrokit::mset`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn mset(
        &mut self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<()> {
        let pairs = Vec::from_iter(pairs);
        self.set_many(&collections::pairs(&pairs), false).await.map(drop)
    }

    /// See [`Ferrokit::mset_nx`].
    ///
    /// # Errors
    /// `NotInTransaction` for a key that is not locked, and the errors of the linked method.
    pub async fn mset_nx(
        &mut self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<bool> {
        let pairs = Vec::from_iter(pairs);
        self.set_many(&collections::pairs(&pairs), true).await
    }

    async fn set_many(&mut self, pairs: &[(&[u8], &[u8])], only_if_absent: bool) -> Result<bool> {
        pairs.iter().try_for_each(|(key, _)| check_locked(&self.keys, key))?;
        // It pauses between two of many keys, and may be dropped there.
        *self.unfinished.get_mut() += 1;
        let outcome = inside!(self, |db| db.set_many(pairs, only_if_absent));
        *self.unfinished.get_mut() -= 1;
        outcome
    }
}
