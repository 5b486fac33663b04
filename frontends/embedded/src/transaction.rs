//! [`Transaction`]: reads and changes several keys atomically.

use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use ferrokit_redis::{ClientId, Db, KeySet, Tally};
use smallvec::SmallVec;

use crate::call::Call;
use crate::error::{Error, ErrorKind, Result, unfinished};
use crate::handle::Ferrokit;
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

/// An operation inside a locking transaction.
pub(crate) struct LockingCall<'c, 'a> {
    transaction: &'c mut Transaction<'a>,
    tally: Tally,
    /// Whether the transaction counts the operation as unfinished.
    is_counted: bool,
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

impl<'a> Transaction<'a> {
    /// Makes all writes visible at once, and completes when they are durable.
    ///
    /// # Errors
    /// `InvalidArgument` if the writes exceed the engine's largest batch, and `Unsupported`:
    /// nothing was written. After other errors of the engine, either all writes took effect or
    /// none. `Refused`, with nothing written, if an operation with several writes, such as a move,
    /// was dropped or failed in the engine.
    pub async fn commit(self) -> Result<()> {
        if self.unfinished.into_inner() > 0 {
            return Err(unfinished());
        }
        let mut tally = Tally::default();
        let outcome = self.inner.commit(ClientId::default(), &mut tally).await;
        self.kv.settle(tally, outcome).await
    }

    /// Discards all writes, like dropping the transaction.
    pub fn rollback(self) {}

    pub(crate) async fn call(&mut self, keys: &[&[u8]]) -> Result<LockingCall<'_, 'a>> {
        keys.iter().try_for_each(|key| check_locked(&self.keys, key))?;
        self.kv.shared.store.pause().await;
        Ok(LockingCall { transaction: self, tally: Tally::default(), is_counted: false })
    }
}

impl Call for LockingCall<'_, '_> {
    fn view(&mut self) -> Db<'_> {
        self.transaction.kv.view(&mut self.tally).inside(self.transaction.inner.overlay())
    }

    fn expect_several_writes(&mut self) {
        *self.transaction.unfinished.get_mut() += 1;
        self.is_counted = true;
    }

    async fn settle<T>(self, outcome: ferrokit_redis::Result<T>) -> Result<T> {
        let settled = self.transaction.kv.settle(self.tally, outcome).await;
        *self.transaction.unfinished.get_mut() -= usize::from(self.is_counted);
        settled
    }
}
