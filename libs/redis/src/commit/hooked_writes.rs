//! Writes of one key that a hook covers.
//!
//! Such a write cannot be one operation of the engine: the hook has to read the key first, and its
//! writes need a batch. So the write is repeated inside a transaction of its own. Its caller sends
//! the notifications, as after any other write.

use ferrokit_engine::{EditValue, Span, UnixMillis};

use crate::claims::{Claim, Claimed};
use crate::db::{Boxed, Change, Db, Decision, Existence, Scope};
use crate::key_name::KeyName;
use crate::parts::Target;
use crate::transaction::Transaction;

/// The lock of one key, for a write that reads the key first.
pub(crate) struct KeyLock<'s> {
    /// Has the lock and a transaction, if a hook covers the key.
    pub(crate) scope: Scope<'s>,
    _claim: Option<Claim<'s>>,
}

impl<'s> Db<'s> {
    /// Whether a hook covers a key. The caller holds the key.
    #[inline]
    pub(crate) fn is_hooked(&self, key: &[u8]) -> bool {
        self.store.hooks.cover(self.keyspace, key)
    }

    /// Locks a key, unless this view's transaction has it.
    pub(crate) async fn lock_key(&self, key: &[u8]) -> KeyLock<'s> {
        if self.overlay.is_some() {
            return KeyLock { scope: Scope(None), _claim: None };
        }
        let claim = self.claim(key).await;
        if self.is_hooked(key) {
            return KeyLock { scope: self.begin_untold(claim), _claim: None };
        }
        KeyLock { scope: Scope(None), _claim: Some(claim) }
    }

    #[cold]
    pub(crate) fn put_hooked<'a>(
        &'a mut self,
        key: &'a [u8],
        stored: &'a [u8],
        expire_at: Option<UnixMillis>,
        existence: Existence,
    ) -> Boxed<'a, Option<bool>> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let mut db = self.within(&mut scope);
            let existed = db.put_inside(key, stored, expire_at, existence).await?;
            self.commit(scope).await?;
            Ok(existed)
        })
    }

    #[cold]
    pub(crate) fn remove_hooked<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let existed = self.within(&mut scope).remove(key).await?;
            self.commit(scope).await?;
            Ok(existed)
        })
    }

    #[cold]
    pub(crate) fn update_hooked<'a>(
        &'a mut self,
        key: &'a [u8],
        change: &'a mut Change<'_>,
    ) -> Boxed<'a, Decision> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let decision = self.within(&mut scope).update_quietly(key, change).await?;
            self.commit(scope).await?;
            Ok(decision)
        })
    }

    #[cold]
    pub(crate) fn edit_hooked<'a>(
        &'a mut self,
        target: Target,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let is_changed =
                self.within(&mut scope).edit_target(target, key, spans, change).await?;
            self.commit(scope).await?;
            Ok(is_changed)
        })
    }

    async fn claim(&self, key: &[u8]) -> Claim<'s> {
        self.store.stripes.claim(Claimed::One(KeyName::new(self.keyspace, key))).await
    }

    fn begin_untold(&self, claim: Claim<'s>) -> Scope<'s> {
        let mut transaction = Transaction::over(self.store, claim);
        transaction.durability = self.durability;
        transaction.overlay.is_told_by_caller = true;
        Scope(Some(transaction))
    }
}
