//! [`Target`]: the key of a handle, and the store or transaction in which its operations run.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_lock::{Mutex, MutexGuard};
use bytes::Bytes;
use ferrokit_redis::transaction::Overlay;
use ferrokit_redis::{Db, Tally};

use super::wait::Wait;
use crate::optimistic::Command;
use crate::rows::ChangeCounts;
use crate::take::{Kind, Round, Take, Taken};
use crate::transaction::check_locked;
use crate::{Ferrokit, OptimisticTransaction, Result, Transaction};

/// Runs one operation of a view `$db`, and waits until what it saw and wrote is durable.
macro_rules! on {
    ($target:expr, |$db:ident, $key:pat_param| $operation:expr) => {{
        let mut call = $target.call().await?;
        let outcome = {
            let (mut $db, $key) = call.view();
            $crate::collections::target::boxed($operation).await
        };
        call.settle(outcome).await
    }};
}
pub(super) use on;

pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Keeps the large, deeply nested futures of collections out of the callers' own.
pub(crate) fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Box::pin(future)
}

#[derive(Clone)]
pub(crate) struct Target<'a> {
    pub(crate) kv: Ferrokit,
    pub(crate) key: Bytes,
    scope: Scope<'a>,
}

#[derive(Clone)]
enum Scope<'a> {
    Store,
    Locking(Arc<Borrowed<'a>>),
    Optimistic(OptimisticTransaction),
}

/// What a running operation holds of its [`Scope`].
enum Held<'t, 'a> {
    Nothing,
    Overlay(MutexGuard<'t, &'a mut Overlay>),
    Command(Box<Command<'t>>),
}

/// What a handle borrows from its transaction.
struct Borrowed<'a> {
    /// Clones of the handle take turns.
    overlay: Mutex<&'a mut Overlay>,
    keys: &'a [Bytes],
    unfinished: &'a AtomicUsize,
    table_changes: ChangeCounts,
}

/// One running operation.
pub(crate) struct Call<'t, 'a> {
    pub(super) target: &'t Target<'a>,
    held: Held<'t, 'a>,
    tally: Tally,
}

impl std::fmt::Debug for Target<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.key.fmt(f)
    }
}

impl<'a> Target<'a> {
    pub(crate) fn new(kv: &Ferrokit, key: &[u8]) -> Self {
        Self { kv: kv.clone(), key: Bytes::copy_from_slice(key), scope: Scope::Store }
    }

    pub(crate) fn inside(transaction: &'a mut Transaction<'_>, key: &[u8]) -> Self {
        let Transaction { kv, inner, keys, unfinished, .. } = transaction;
        let borrowed = Borrowed {
            overlay: Mutex::new(inner.overlay()),
            keys,
            unfinished,
            table_changes: ChangeCounts::default(),
        };
        Self { scope: Scope::Locking(Arc::new(borrowed)), ..Self::new(kv, key) }
    }

    pub(crate) fn optimistic(transaction: &OptimisticTransaction, key: &[u8]) -> Self {
        Self { scope: Scope::Optimistic(transaction.clone()), ..Self::new(transaction.kv(), key) }
    }

    pub(crate) fn as_optimistic(&self) -> Option<&OptimisticTransaction> {
        match &self.scope {
            Scope::Optimistic(transaction) => Some(transaction),
            Scope::Store | Scope::Locking(_) => None,
        }
    }

    /// `None` outside a transaction.
    pub(crate) fn table_changes(&self) -> Option<&ChangeCounts> {
        match &self.scope {
            Scope::Store => None,
            Scope::Locking(borrowed) => Some(&borrowed.table_changes),
            Scope::Optimistic(transaction) => Some(transaction.table_changes()),
        }
    }

    /// How often the transaction, if there is one, has changed this table.
    pub(crate) fn change_count(&self) -> Option<usize> {
        Some(self.table_changes()?.of(&self.key))
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        !matches!(self.scope, Scope::Store)
    }

    /// Returns a key, if an operation may use it.
    pub(super) fn admit<'k>(&self, key: &'k [u8]) -> Result<&'k [u8]> {
        if let Scope::Locking(borrowed) = &self.scope {
            check_locked(borrowed.keys, key)?;
        }
        Ok(key)
    }

    /// Returns this key and then the others, if an operation may use them.
    pub(super) fn with<'k>(&'k self, others: &'k [impl AsRef<[u8]>]) -> Result<Vec<&'k [u8]>> {
        let keys = std::iter::once(&self.key[..]).chain(others.iter().map(AsRef::as_ref));
        keys.map(|key| self.admit(key)).collect()
    }

    /// Waits until the dropped takes of the further keys of an operation are undone.
    pub(super) async fn wait_for_put_backs(&self, keys: &[&[u8]]) {
        if !self.is_in_transaction() {
            self.kv.wait_for_put_backs(Some(keys)).await;
        }
    }

    pub(crate) async fn call(&self) -> Result<Call<'_, 'a>> {
        self.admit(&self.key)?;
        self.kv.shared.store.pause().await;
        let held = match &self.scope {
            Scope::Store => {
                self.kv.wait_for_put_backs(Some(&[&self.key])).await;
                Held::Nothing
            }
            Scope::Locking(borrowed) => Held::Overlay(borrowed.overlay.lock().await),
            Scope::Optimistic(transaction) => {
                Held::Command(Box::new(transaction.command(&[&self.key]).await?))
            }
        };
        Ok(Call { target: self, held, tally: Tally::default() })
    }

    /// Takes up to `count` elements from this key.
    pub(super) async fn take(
        &self,
        kind: Kind,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Taken> {
        self.take_any(Take::new(self.key.clone(), kind, count), timeout).await
    }

    /// Runs a cancel-safe take. The result is empty if the timeout is over.
    pub(super) async fn take_any(&self, take: Take, timeout: Option<Duration>) -> Result<Taken> {
        let taken = match &self.scope {
            Scope::Store => self.take_from_store(take, timeout).await,
            Scope::Locking(borrowed) => boxed(self.take_locked(&take, borrowed)).await,
            Scope::Optimistic(_) => on!(self, |db, _| take.run(&mut db, Round::First)),
        };
        Ok(taken?.unwrap_or_default())
    }

    async fn take_from_store(
        &self,
        take: Take,
        timeout: Option<Duration>,
    ) -> Result<Option<Taken>> {
        let mut call = self.call().await?;
        let keys = take.keys();
        let mut wait = Wait::new(&keys, take.awaited(), timeout);
        let mut outcome = Ok(None);
        let mut round = Round::First;
        while matches!(outcome, Ok(None))
            && self.kv.turn_or_stranded(&take, wait.turn(&mut call)).await?
        {
            outcome = self.kv.attempt(&take, round, &mut call.tally).await;
            round = Round::Retry;
        }
        // The next waiter need not wait until this write is durable.
        drop(wait);
        if call.tally.changes > 0 {
            self.kv.shared.upkeep.start();
        }
        self.kv.hand_over(&take, call.tally, outcome).await
    }

    async fn take_locked(&self, take: &Take, borrowed: &Borrowed<'_>) -> Result<Option<Taken>> {
        // Earlier writes of the keys become durable first, so that nothing is left to wait for
        // between the take and its return.
        on!(self, |db, _| db.exist(&take.keys(), false))?;
        let mut call = self.call().await?;
        let outcome = {
            let (mut db, _) = call.view();
            let running = boxed(take.run(&mut db, Round::First));
            match take.kind {
                Kind::Move { .. } => self.moving(running).await,
                _ => running.await,
            }
        };
        // A page may have been written after its head, so this can still wait.
        borrowed.unfinished.fetch_add(1, Ordering::Relaxed);
        let settled = call.settle(outcome).await;
        borrowed.unfinished.fetch_sub(1, Ordering::Relaxed);
        settled
    }

    /// Runs a move. That is two writes to a transaction, which must not commit only the first.
    pub(super) async fn moving<T>(
        &self,
        operation: Boxed<'_, ferrokit_redis::Result<T>>,
    ) -> ferrokit_redis::Result<T> {
        let Scope::Locking(borrowed) = &self.scope else { return operation.await };
        borrowed.unfinished.fetch_add(1, Ordering::Relaxed);
        let outcome = operation.await;
        if !matches!(outcome, Err(ferrokit_redis::Refusal::Engine(_))) {
            borrowed.unfinished.fetch_sub(1, Ordering::Relaxed);
        }
        outcome
    }
}

impl Call<'_, '_> {
    pub(crate) fn view(&mut self) -> (Db<'_>, &[u8]) {
        let db = self.target.kv.view(&mut self.tally);
        match &mut self.held {
            Held::Overlay(overlay) => (db.inside(overlay), &self.target.key),
            Held::Command(command) => (command.view(db), &self.target.key),
            Held::Nothing => (db, &self.target.key),
        }
    }

    pub(crate) async fn settle<T>(self, outcome: ferrokit_redis::Result<T>) -> Result<T> {
        if self.tally.changes > 0 {
            self.target.kv.shared.upkeep.start();
        }
        match self.held {
            Held::Command(command) => return Box::pin(command.finish(self.tally, outcome)).await,
            held => drop(held),
        }
        self.target.kv.settle(self.tally, outcome).await
    }
}
