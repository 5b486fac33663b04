//! fjall's optimistic transactions.

use ::fjall::{
    KeyspaceCreateOptions, OptimisticTxDatabase, OptimisticTxKeyspace, OptimisticWriteTx,
    PersistMode, Readable,
};
use ferrokit_bench::subject::SubjectSettings;
use ferrokit_bench::transactions::{Access, Attempt, Body, TransactionAdapter, Transactional};
use ferrokit_engine::Result;

use super::failed;

pub(super) const ADAPTER: TransactionAdapter = TransactionAdapter {
    name: "fjall",
    description: "OptimisticTxDatabase, SyncData, half the memory as cache, 2 workers",
    open,
};

struct Fjall {
    keyspace: OptimisticTxKeyspace,
    database: OptimisticTxDatabase,
}

fn open(settings: &SubjectSettings) -> Result<Box<dyn Transactional>> {
    let database = OptimisticTxDatabase::builder(&settings.directory)
        .cache_size(settings.cache_bytes())
        .worker_threads(2)
        .open()
        .map_err(failed)?;
    let options =
        || KeyspaceCreateOptions::default().max_memtable_size(settings.write_buffer_bytes());
    let keyspace = database.keyspace("bench", options).map_err(failed)?;
    Ok(Box::new(Fjall { keyspace, database }))
}

impl Transactional for Fjall {
    fn attempt(&self, body: &mut Body<'_>) -> Result<Attempt> {
        let transaction =
            self.database.write_tx().map_err(failed)?.durability(Some(PersistMode::SyncData));
        let mut open = Open { transaction, keyspace: &self.keyspace };
        body(&mut open)?;
        let verdict = open.transaction.commit().map_err(failed)?;
        Ok(if verdict.is_ok() { Attempt::Committed } else { Attempt::Conflicted })
    }
}

struct Open<'a> {
    transaction: OptimisticWriteTx,
    keyspace: &'a OptimisticTxKeyspace,
}

impl Access for Open<'_> {
    fn read(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<()> {
        if let Some(value) = self.transaction.get(self.keyspace, key).map_err(failed)? {
            out.extend_from_slice(&value);
        }
        Ok(())
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.transaction.insert(self.keyspace, key, value);
        Ok(())
    }
}
