//! What is measured. The maps are called directly, and ferrokit's engines through the contract.

use std::sync::Arc;

use ferrokit_dash::{DashEngine, PoolConfig};
use ferrokit_engine::{
    Durability, EngineUrl, Entry, KeyspaceId, KvEngine, ReadOptions, WriteBatch, WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::{Host, IoBackend};
use foldhash::fast::RandomState;
use heed::types::Bytes;

use crate::Result;

const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;

pub(crate) trait Subject: Sync {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Calls `visit` with the value, if the key is present.
    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()>;

    /// `batch` is a buffer of the thread.
    fn insert_many(&self, keys: &[&[u8]], value: &[u8], _batch: &mut WriteBatch) -> Result<()> {
        keys.iter().try_for_each(|key| self.insert(key, value))
    }

    fn search_many(&self, keys: &[&[u8]], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        keys.iter().try_for_each(|key| self.search(key, visit))
    }

    /// One of its statistics.
    fn stat(&self, _name: &str) -> Option<u64> {
        None
    }
}

pub(crate) type DashMap = dashmap::DashMap<Box<[u8]>, Box<[u8]>, RandomState>;
pub(crate) type Papaya = papaya::HashMap<Box<[u8]>, Box<[u8]>, RandomState>;
pub(crate) type Scc = scc::HashMap<Box<[u8]>, Box<[u8]>, RandomState>;

impl Subject for DashMap {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.insert(key.into(), value.into());
        Ok(())
    }

    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        self.get(key).inspect(|value| visit(value));
        Ok(())
    }
}

impl Subject for Papaya {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.pin().insert(key.into(), value.into());
        Ok(())
    }

    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        self.search_many(&[key], visit)
    }

    fn search_many(&self, keys: &[&[u8]], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        let map = self.pin();
        keys.iter().filter_map(|key| map.get(*key)).for_each(|value| visit(value));
        Ok(())
    }
}

impl Subject for Scc {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.upsert_sync(key.into(), value.into());
        Ok(())
    }

    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        self.read_sync(key, |_, value| visit(value));
        Ok(())
    }
}

pub(crate) struct Lmdb {
    env: heed::Env,
    database: heed::Database<Bytes, Bytes>,
}

impl Lmdb {
    pub(crate) fn open(directory: &str) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        let env = crate::raw::open_unsynced_lmdb(directory)?;
        let mut transaction = env.write_txn()?;
        let database = env.create_database(&mut transaction, None)?;
        transaction.commit()?;
        Ok(Self { env, database })
    }
}

impl Subject for Lmdb {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.insert_many(&[key], value, &mut WriteBatch::new())
    }

    fn insert_many(&self, keys: &[&[u8]], value: &[u8], _: &mut WriteBatch) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        keys.iter().try_for_each(|key| self.database.put(&mut transaction, key, value))?;
        Ok(transaction.commit()?)
    }

    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        let transaction = self.env.read_txn()?;
        self.database.get(&transaction, key)?.inspect(|value| visit(value));
        Ok(())
    }
}

pub(crate) struct Engine {
    engine: Arc<dyn KvEngine>,
    options: WriteOptions,
    _host: Host,
}

impl Engine {
    pub(crate) fn open(url: &str, directory: &str, durability: Durability) -> Result<Self> {
        let host = Host::system(IoBackend::Auto)?;
        let url = EngineUrl::parse(url)?.with_path(directory)?;
        let engine: Arc<dyn KvEngine> = match url.engine() {
            "dash" => DashEngine::open_pool(&host, &PoolConfig::from_url(&url)?)?,
            "hybridlog" => HybridLogEngine::open(&host, HybridLogConfig::from_url(&url)?)?,
            "lsm" => LsmEngine::open(&host, LsmConfig::from_url(&url)?)?,
            other => return Err(format!("no subject \"{other}\"").into()),
        };
        Ok(Self { engine, options: WriteOptions::with_durability(durability), _host: host })
    }
}

impl Subject for Engine {
    fn insert(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.engine.put(KEYSPACE, key, value, None, &self.options).wait()?;
        Ok(())
    }

    fn insert_many(&self, keys: &[&[u8]], value: &[u8], batch: &mut WriteBatch) -> Result<()> {
        batch.clear();
        for key in keys {
            batch.put(KEYSPACE, key, value, None);
        }
        self.engine.write(batch, &self.options).wait()?;
        Ok(())
    }

    fn search(&self, key: &[u8], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        let mut visit = |entry: Entry<'_>| visit(entry.value);
        self.engine.get_with(KEYSPACE, key, &ReadOptions::default(), &mut visit).wait()?;
        Ok(())
    }

    fn search_many(&self, keys: &[&[u8]], visit: &mut (impl FnMut(&[u8]) + Send)) -> Result<()> {
        let mut visit = |_: usize, entry: Entry<'_>| visit(entry.value);
        self.engine.get_many_with(KEYSPACE, keys, &ReadOptions::default(), &mut visit).wait()?;
        Ok(())
    }

    fn stat(&self, name: &str) -> Option<u64> {
        self.engine.stats().get(name)
    }
}
