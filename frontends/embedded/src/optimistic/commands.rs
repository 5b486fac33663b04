//! [`Command`]: an operation of ferrokit-redis inside a transaction.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::transaction::Overlay;
use ferrokit_redis::{Db, Refusal, Tally};

use super::{Mode, OptimisticTransaction, Turn};
use crate::collections::{self, boxed, slices};
use crate::options::after;
use crate::{Result, SetOptions, SetOutcome, Swap, Ttl, Type, UnixMillis, Update, operations};

/// One running operation. Its writes reach the transaction only when it has succeeded.
pub(crate) struct Command<'t> {
    turn: Turn<'t>,
    overlay: Overlay,
}

impl Command<'_> {
    /// Puts a view of the database inside the transaction.
    pub(crate) fn view<'s>(&'s mut self, db: Db<'s>) -> Db<'s> {
        db.upon(&self.turn.mvcc, self.turn.mvcc.began_at(), &mut self.overlay)
    }

    pub(crate) async fn finish<T>(
        mut self,
        tally: Tally,
        outcome: Result<T, Refusal>,
    ) -> Result<T> {
        // The wait comes before the writes, so that a dropped pop takes nothing.
        if self.turn.shared.mode == Mode::Manual {
            self.turn.shared.kv.shared.store.committed(tally.ticket).await?;
        }
        let applied = match &outcome {
            Ok(_) => self.apply(),
            Err(Refusal::Engine(error)) => Err(error.clone()),
            Err(Refusal::Text(_)) => Ok(()),
        };
        match applied {
            Ok(()) if self.turn.shared.mode == Mode::Manual => {}
            applied => self.turn.settle(applied.map(|()| tally.ticket)).await?,
        }
        Ok(outcome?)
    }

    fn apply(&mut self) -> ferrokit_engine::Result<()> {
        self.turn.set_torn(true);
        let open = &mut *self.turn;
        open.written.absorb(&self.overlay, &mut open.mvcc)?;
        self.turn.set_torn(false);
        Ok(())
    }
}

/// Runs one operation, on a key or on any.
macro_rules! command {
    ($transaction:expr, |$db:ident| $operation:expr) => {{
        let (mut command, mut tally) = ($transaction.command().await?, Tally::default());
        let outcome = {
            let mut $db = command.view($transaction.kv().view(&mut tally));
            boxed($operation).await
        };
        command.finish(tally, outcome).await
    }};
    ($transaction:expr, $key:expr, |$db:ident, $name:ident| $operation:expr) => {{
        let $name: &[u8] = $key.as_ref();
        command!($transaction, |$db| $operation)
    }};
}

impl OptimisticTransaction {
    pub(crate) async fn command(&self) -> Result<Command<'_>> {
        Ok(Command { turn: self.turn().await?, overlay: Overlay::default() })
    }

    /// See [`Ferrokit::set_ex`](crate::Ferrokit::set_ex).
    pub async fn set_ex(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        ttl: Duration,
    ) -> Result<()> {
        let at = after(self.kv().now(), ttl);
        command!(self, key, |db, key| db.set(key, value.as_ref(), Some(at)))
    }

    /// See [`Ferrokit::set_with`](crate::Ferrokit::set_with).
    pub async fn set_with(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        options: SetOptions,
    ) -> Result<SetOutcome> {
        command!(self, key, |db, key| operations::set_with(&mut db, key, value.as_ref(), options))
    }

    /// See [`Ferrokit::del`](crate::Ferrokit::del).
    pub async fn del(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        command!(self, key, |db, key| db.delete(&[key])).map(|deleted| deleted > 0)
    }

    /// See [`Ferrokit::exists`](crate::Ferrokit::exists).
    pub async fn exists(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        command!(self, key, |db, key| db.exist(&[key], false)).map(|found| found > 0)
    }

    /// See [`Ferrokit::incr_by`](crate::Ferrokit::incr_by).
    pub async fn incr_by(&self, key: impl AsRef<[u8]> + Send, delta: i64) -> Result<i64> {
        command!(self, key, |db, key| db.incr_by(key, delta))
    }

    /// See [`Ferrokit::append`](crate::Ferrokit::append).
    pub async fn append(
        &self,
        key: impl AsRef<[u8]> + Send,
        suffix: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        command!(self, key, |db, key| db.append(key, suffix.as_ref()))
    }

    /// See [`Ferrokit::update`](crate::Ferrokit::update).
    pub async fn update(
        &self,
        key: impl AsRef<[u8]> + Send,
        change: impl FnMut(Option<&[u8]>) -> Update + Send,
    ) -> Result<Option<Bytes>> {
        command!(self, key, |db, key| operations::update(&mut db, key, change))
    }

    /// See [`Ferrokit::expire`](crate::Ferrokit::expire).
    pub async fn expire(&self, key: impl AsRef<[u8]> + Send, ttl: Duration) -> Result<bool> {
        let at = after(self.kv().now(), ttl);
        command!(self, key, |db, key| db.expire(key, at, ExpireConditions::default()))
    }

    /// See [`Ferrokit::ttl`](crate::Ferrokit::ttl).
    pub async fn ttl(&self, key: impl AsRef<[u8]> + Send) -> Result<Ttl> {
        command!(self, key, |db, key| operations::ttl(&mut db, key))
    }

    /// See [`Ferrokit::persist`](crate::Ferrokit::persist).
    pub async fn persist(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        command!(self, key, |db, key| db.persist(key))
    }

    /// See [`Ferrokit::incr`](crate::Ferrokit::incr).
    pub async fn incr(&self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        command!(self, key, |db, key| db.incr_by(key, 1))
    }

    /// See [`Ferrokit::decr`](crate::Ferrokit::decr).
    pub async fn decr(&self, key: impl AsRef<[u8]> + Send) -> Result<i64> {
        command!(self, key, |db, key| db.incr_by(key, -1))
    }

    /// See [`Ferrokit::incr_by_float`](crate::Ferrokit::incr_by_float).
    pub async fn incr_by_float(&self, key: impl AsRef<[u8]> + Send, delta: f64) -> Result<f64> {
        command!(self, key, |db, key| operations::incr_by_float(&mut db, key, delta))
    }

    /// See [`Ferrokit::strlen`](crate::Ferrokit::strlen).
    pub async fn strlen(&self, key: impl AsRef<[u8]> + Send) -> Result<usize> {
        command!(self, key, |db, key| db.strlen(key))
    }

    /// See [`Ferrokit::get_range`](crate::Ferrokit::get_range).
    pub async fn get_range(
        &self,
        key: impl AsRef<[u8]> + Send,
        start: i64,
        end: i64,
    ) -> Result<Bytes> {
        command!(self, key, |db, key| operations::get_range(&mut db, key, start, end))
    }

    /// See [`Ferrokit::set_range`](crate::Ferrokit::set_range).
    pub async fn set_range(
        &self,
        key: impl AsRef<[u8]> + Send,
        offset: usize,
        bytes: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        command!(self, key, |db, key| db.set_range(key, offset, bytes.as_ref()))
    }

    /// See [`Ferrokit::compare_and_swap`](crate::Ferrokit::compare_and_swap).
    pub async fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]> + Send,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Swap> {
        command!(self, key, |db, key| operations::compare_and_swap(&mut db, key, expected, new))
    }

    /// See [`Ferrokit::key_type`](crate::Ferrokit::key_type).
    pub async fn key_type(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Type>> {
        command!(self, key, |db, key| operations::key_type(&mut db, key))
    }

    /// See [`Ferrokit::expire_at`](crate::Ferrokit::expire_at).
    pub async fn expire_at(&self, key: impl AsRef<[u8]> + Send, at: UnixMillis) -> Result<bool> {
        command!(self, key, |db, key| db.expire(key, at, ExpireConditions::default()))
    }

    /// See [`Ferrokit::get_del`](crate::Ferrokit::get_del).
    pub async fn get_del(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        command!(self, key, |db, key| operations::get_del(&mut db, key))
    }

    /// See [`Ferrokit::mget`](crate::Ferrokit::mget).
    pub async fn mget(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = Vec::from_iter(keys);
        command!(self, |db| operations::mget(&mut db, &slices(&keys)))
    }

    /// See [`Ferrokit::mset`](crate::Ferrokit::mset).
    pub async fn mset(
        &self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<()> {
        let pairs = Vec::from_iter(pairs);
        command!(self, |db| db.set_many(&collections::pairs(&pairs), false)).map(drop)
    }

    /// See [`Ferrokit::mset_nx`](crate::Ferrokit::mset_nx).
    pub async fn mset_nx(
        &self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<bool> {
        let pairs = Vec::from_iter(pairs);
        command!(self, |db| db.set_many(&collections::pairs(&pairs), true))
    }
}
