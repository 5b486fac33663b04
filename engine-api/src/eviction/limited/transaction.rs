//! The transactions of a [`Limited`] engine. A commit that stores values makes room first.

use std::sync::Arc;

use super::{Limited, Limiter, lacks};
use crate::*;

impl Transactions for Limited {
    fn begin(&self, options: &TransactionOptions) -> Op<'_, Box<dyn Transaction>> {
        let Some(transactions) = self.0.engine.as_transactions() else {
            return Op::err(lacks("transactions"));
        };
        let limiter = Arc::clone(&self.0);
        transactions.begin(options).map(|inner| {
            Box::new(LimitedTransaction { inner, limiter, stored: Vec::new() })
                as Box<dyn Transaction>
        })
    }
}

struct LimitedTransaction {
    inner: Box<dyn Transaction>,
    limiter: Arc<Limiter>,
    stored: Vec<(KeyspaceId, Box<[u8]>)>,
}

impl Transaction for LimitedTransaction {
    fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<()> {
        self.inner.put(keyspace, key, value, expire_at)?;
        self.stored.push((keyspace, key.into()));
        Ok(())
    }

    fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        self.inner.delete(keyspace, key)
    }

    fn mutate(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        mutation: Mutation,
        operand: &[u8],
    ) -> Result<()> {
        self.inner.mutate(keyspace, key, mutation, operand)?;
        self.stored.push((keyspace, key.into()));
        Ok(())
    }

    fn put_versionstamped(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
        place: StampAt,
    ) -> Result<()> {
        self.inner.put_versionstamped(keyspace, key, value, expire_at, place)?;
        self.stored.push((keyspace, key.into()));
        Ok(())
    }

    fn add_read_conflict(&self, keyspace: KeyspaceId, range: &KeyRange) -> Result<()> {
        self.inner.add_read_conflict(keyspace, range)
    }

    fn add_write_conflict(&mut self, keyspace: KeyspaceId, range: &KeyRange) -> Result<()> {
        self.inner.add_write_conflict(keyspace, range)
    }

    fn watch(&self, keyspace: KeyspaceId, key: &[u8]) -> Op<'static, ()> {
        self.inner.watch(keyspace, key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.inner.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) -> Result<()> {
        self.inner.rollback_to(savepoint)
    }

    fn commit(self: Box<Self>, options: &WriteOptions) -> Op<'static, Written> {
        let Self { inner, limiter, stored } = *self;
        let options = *options;
        Op::start(async move {
            if !stored.is_empty() && !limiter.make_room(options.durability).await? {
                return Err(limiter.refusal());
            }
            stored.iter().for_each(|(keyspace, key)| limiter.note_use(*keyspace, key));
            inner.commit(&options).await
        })
    }
}

super::engine::reads_that_note_uses!(LimitedTransaction, this => (this.limiter, this.inner));
