//! [`Transactional`]: what the benchmark needs of a store with transactions.

use ferrokit_engine::{
    Error, ErrorKind, KeyspaceId, KvEngine, Result, Transaction, TransactionOptions, WriteOptions,
};

use super::store::read;
use crate::subject::SubjectSettings;

/// Reads and writes within a transaction.
pub trait Access {
    /// Appends a key's value to `out`, if it has one. The commit must validate this read.
    ///
    /// # Errors
    /// Those of the store.
    fn read(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<()>;

    /// Stores a value on commit.
    ///
    /// # Errors
    /// Those of the store.
    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()>;
}

/// The work of a transaction.
pub type Body<'a> = dyn FnMut(&mut dyn Access) -> Result<()> + 'a;

/// How a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// Its writes are stored.
    Committed,
    /// It changed nothing, and may be repeated.
    Conflicted,
}

/// A store with serializable transactions.
pub trait Transactional: Send + Sync {
    /// Runs `body` once in a new transaction, and commits.
    ///
    /// # Errors
    /// Those of the store and of `body`. A conflict is no error.
    fn attempt(&self, body: &mut Body<'_>) -> Result<Attempt>;
}

/// A foreign store whose commits are synced.
#[derive(Debug, Clone, Copy)]
pub struct TransactionAdapter {
    /// Its name in the table.
    pub name: &'static str,
    /// Its settings, printed with the results.
    pub description: &'static str,
    /// Opens it in an existing, empty directory.
    pub open: fn(&SubjectSettings) -> Result<Box<dyn Transactional>>,
}

/// The transactions of a ferrokit engine.
#[derive(Clone, Copy)]
pub(super) struct Own<'a> {
    pub(super) engine: &'a dyn KvEngine,
    pub(super) options: WriteOptions,
}

impl Transactional for Own<'_> {
    fn attempt(&self, body: &mut Body<'_>) -> Result<Attempt> {
        let missing = || Error::unsupported("bench", "the engine has no transactions");
        let transactions = self.engine.as_transactions().ok_or_else(missing)?;
        let mut open = Open(transactions.begin(&TransactionOptions::default()).wait()?);
        body(&mut open)?;
        match open.0.commit(&self.options).wait() {
            Ok(_) => Ok(Attempt::Committed),
            Err(error) if error.kind() == ErrorKind::Conflict => Ok(Attempt::Conflicted),
            Err(error) => Err(error),
        }
    }
}

struct Open(Box<dyn Transaction>);

impl Access for Open {
    fn read(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<()> {
        read(&*self.0, key, out)
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.put(KeyspaceId::DEFAULT, key, value, None)
    }
}
