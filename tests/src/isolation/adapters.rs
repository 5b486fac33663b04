//! A [`Store`] over an engine, and one over the API that applications use.

use std::pin::Pin;

use ferrokit_engine::{
    Entry, ErrorKind, KvEngine, Mutation, ReadOptions, Transaction, TransactionOptions,
    WriteOptions, block_on,
};
use ferrokit_transact::{Transact, Txn, TxnError};

use super::store::{Outcome, StepResult, Store, StoreTxn};
use crate::world::KS;

/// The serializable transactions of an engine, in its default keyspace.
pub struct EngineStore<'a> {
    engine: &'a dyn KvEngine,
    options: WriteOptions,
}

impl<'a> EngineStore<'a> {
    /// A store that commits with `options`. The engine's jobs must run on threads.
    pub fn new(engine: &'a dyn KvEngine, options: WriteOptions) -> Self {
        Self { engine, options }
    }
}

impl Store for EngineStore<'_> {
    fn begin(&self) -> StepResult<Box<dyn StoreTxn + '_>> {
        let transactions = self.engine.as_transactions().ok_or("the engine has no transactions")?;
        let transaction = block_on(transactions.begin(&TransactionOptions::default()))?;
        Ok(Box::new(EngineTxn { transaction, options: self.options }))
    }
}

struct EngineTxn {
    transaction: Box<dyn Transaction>,
    options: WriteOptions,
}

impl StoreTxn for EngineTxn {
    fn get(&mut self, key: &[u8]) -> StepResult<Option<Vec<u8>>> {
        let mut found = None;
        let mut visit = |entry: Entry<'_>| found = Some(entry.value.to_vec());
        block_on(self.transaction.get_with(KS, key, &ReadOptions::default(), &mut visit))?;
        Ok(found)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> StepResult<()> {
        Ok(self.transaction.put(KS, key, value, None)?)
    }

    fn commit(self: Box<Self>) -> Outcome {
        let Self { transaction, options } = *self;
        match block_on(transaction.commit(&options)) {
            Ok(_) => Outcome::Committed,
            Err(error) if error.kind() == ErrorKind::Conflict => Outcome::Aborted,
            Err(error) => Outcome::Unknown(error.to_string()),
        }
    }
}

/// A future that a [`TransactStore`] blocks on.
pub type Task<'f> = Pin<Box<dyn Future<Output = ()> + 'f>>;

type BlockOn<'a> = dyn Fn(Task<'_>) + Send + Sync + 'a;

/// The transactions of an embedded store or a client. A commit with a retryable error counts as
/// aborted, so the checker also tests that promise.
pub struct TransactStore<'a, T> {
    store: T,
    block_on: Box<BlockOn<'a>>,
}

impl<'a, T: Transact> TransactStore<'a, T> {
    /// `block_on` runs a future to its end. Several threads call it at once.
    pub fn new(store: T, block_on: impl Fn(Task<'_>) + Send + Sync + 'a) -> Self {
        Self { store, block_on: Box::new(block_on) }
    }
}

impl<T: Transact> Store for TransactStore<'_, T> {
    fn begin(&self) -> StepResult<Box<dyn StoreTxn + '_>> {
        let txn = wait(&*self.block_on, || self.store.begin())?;
        Ok(Box::new(TransactTxn { txn, block_on: &*self.block_on }))
    }
}

struct TransactTxn<'a, T> {
    txn: T,
    block_on: &'a BlockOn<'a>,
}

impl<T: Txn> StoreTxn for TransactTxn<'_, T> {
    fn get(&mut self, key: &[u8]) -> StepResult<Option<Vec<u8>>> {
        Ok(wait(self.block_on, || self.txn.get(key))?.map(|value| value.to_vec()))
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> StepResult<()> {
        Ok(wait(self.block_on, || self.txn.set(key, value))?)
    }

    fn append(&mut self, key: &[u8], suffix: &[u8]) -> StepResult<()> {
        Ok(wait(self.block_on, || self.txn.mutate(key, Mutation::Append, suffix))?)
    }

    fn commit(self: Box<Self>) -> Outcome {
        let Self { txn, block_on } = *self;
        match wait(block_on, || txn.commit()) {
            Ok(_) => Outcome::Committed,
            Err(error) if error.is_retryable() => Outcome::Aborted,
            Err(error) => Outcome::Unknown(error.to_string()),
        }
    }
}

/// Creates the future inside the task, because that may need the context of a runtime.
fn wait<F: Future>(block_on: &BlockOn<'_>, start: impl FnOnce() -> F) -> F::Output {
    let mut output = None;
    block_on(Box::pin(async { output = Some(start().await) }));
    output.expect("block_on runs a task to its end")
}
