//! redb's write transactions. They run one at a time, and never conflict.

use ::redb::{Builder, Database, Durability, ReadableTable, Table, TableDefinition};
use ferrokit_bench::subject::SubjectSettings;
use ferrokit_bench::transactions::{Access, Attempt, Body, TransactionAdapter, Transactional};
use ferrokit_engine::Result;

use super::failed;

pub(super) const ADAPTER: TransactionAdapter = TransactionAdapter {
    name: "redb",
    description: "one writer at a time, Durability::Immediate, all memory as cache",
    open,
};

const TABLE: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("bench");

struct Redb(Database);

fn open(settings: &SubjectSettings) -> Result<Box<dyn Transactional>> {
    let database = Builder::new()
        .set_cache_size(settings.memory_bytes as usize)
        .create(format!("{}/data.redb", settings.directory))
        .map_err(failed)?;
    Ok(Box::new(Redb(database)))
}

impl Transactional for Redb {
    fn attempt(&self, body: &mut Body<'_>) -> Result<Attempt> {
        let mut transaction = self.0.begin_write().map_err(failed)?;
        transaction.set_durability(Durability::Immediate).map_err(failed)?;
        body(&mut Open(transaction.open_table(TABLE).map_err(failed)?))?;
        transaction.commit().map_err(failed)?;
        Ok(Attempt::Committed)
    }
}

struct Open<'a>(Table<'a, &'static [u8], &'static [u8]>);

impl Access for Open<'_> {
    fn read(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<()> {
        if let Some(found) = self.0.get(key).map_err(failed)? {
            out.extend_from_slice(found.value());
        }
        Ok(())
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.insert(key, value).map(drop).map_err(failed)
    }
}
