//! Opening the engine, and recognizing a node's store.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ferrokit_engine::{
    Capabilities, DataLimit, Durability, EngineUrl, Error, ErrorKind, EvictionPolicy, KeyspaceId,
    KvEngine, KvEngineExt, ReadOptions, Result, SweepCursor, WriteBatch, WriteOptions,
};
use ferrokit_proto::v1::{Limits, Namespace};
use ferrokit_proto::{
    KEY_BYTES_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_ITEMS_MAX, VALUE_BYTES_MAX,
};
use ferrokit_storage::Host;

use super::health::Health;
use super::records::{RECORD_BYTES, Records};
use super::retention::Retention;
use super::{ID_RETENTION_MS, Store, keyspace_of};
use crate::config::Config;

pub(crate) const COORD: KeyspaceId = keyspace_of(Namespace::InternalCoord);
const IDENTITY_KEY: &[u8] = b"ferrokit-node/identity";
const DURABILITIES: [(&str, Durability); 3] =
    [("sync", Durability::Synced), ("os", Durability::Os), ("none", Durability::Memory)];

/// The first byte of a store's identity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Standalone = 1,
    /// It holds only some replicas, which may be behind.
    Clustered = 2,
}

/// Refuses a URL that no node can use.
pub(crate) fn parse_url(url: &str) -> Result<EngineUrl> {
    let url = EngineUrl::parse(url)?;
    if let Some(wrapper) = url.wrapper() {
        let message = format!("the node has its own transactions: leave out \"{wrapper}+\"");
        return Err(Error::invalid("node", message));
    }
    // The clone leaves the limit in the URL.
    if DataLimit::from_url(&url.clone())?.is_some_and(|it| it.policy != EvictionPolicy::NoEviction)
    {
        return Err(Error::invalid("node", "eviction would remove parts of transactions"));
    }
    Ok(url)
}

impl Store {
    /// The caller has taken its own options from the URL. It blocks while the engine recovers.
    pub(crate) fn open(host: &Host, url: &EngineUrl, config: &Config) -> Result<Arc<Self>> {
        let durability = url.take_choice("durability", &DURABILITIES)?;
        let url = match config.engine_memory_bytes {
            Some(bytes) => ferrokit_engines::with_default_memory(host, url.clone(), bytes)?,
            None => url.clone(),
        };
        let engine = ferrokit_engines::open_parsed(host, &url)?;
        let store = host.wait(Self::recognize(host, &engine, durability, config));
        store.map(Arc::new).inspect_err(|_| close_refused(host, &*engine))
    }

    /// Closes the engine of a node that does not start.
    pub(crate) fn close_refused(&self, host: &Host) {
        close_refused(host, &*self.engine);
    }

    /// Adds to `batch` what keeps a node from serving the store by itself.
    pub(crate) fn mark_as_clustered(&self, batch: &mut WriteBatch) {
        batch.put(COORD, IDENTITY_KEY, &[&[Format::Clustered as u8], &self.id[..]].concat(), None);
    }

    async fn recognize(
        host: &Host,
        engine: &Arc<dyn KvEngine>,
        durability: Option<Durability>,
        config: &Config,
    ) -> Result<Self> {
        let capabilities = engine.capabilities();
        let durability = durability.unwrap_or(capabilities.strongest_durability);
        capabilities.check_durability("node", durability)?;
        capabilities.check_keyspace("node", keyspace_of(Namespace::InternalTxn))?;
        let write_options = WriteOptions::with_durability(durability);
        let (format, id) = identify(host, &**engine).await?;
        Ok(Self {
            engine: Arc::clone(engine),
            clock: Arc::clone(&host.env.clock),
            id,
            format,
            durability: DURABILITIES.iter().find(|it| it.1 == durability).map_or("", |it| it.0),
            write_options,
            limits: limits(capabilities, config),
            records: Records::open(Arc::clone(engine), write_options).await?,
            health: Health::open(Arc::clone(engine), write_options).await,
            retention: Mutex::new(Retention::new(&*host.env.clock)),
        })
    }
}

fn close_refused(host: &Host, engine: &dyn KvEngine) {
    if let Err(error) = host.wait(engine.close()) {
        tracing::warn!(%error, "the refused store could not be closed");
    }
}

/// Leaves room for the successor of a key, and for the record of a transaction id.
fn limits(engine: &Capabilities, config: &Config) -> Limits {
    let least = |own: usize, engine: usize, room| own.min(engine.saturating_sub(room)) as u64;
    Limits {
        key_bytes: least(KEY_BYTES_MAX, engine.max_key_bytes, 1),
        value_bytes: least(VALUE_BYTES_MAX, engine.max_value_bytes, 0),
        transaction_bytes: least(TRANSACTION_BYTES_MAX, engine.max_batch_bytes, RECORD_BYTES),
        transaction_items: least(TRANSACTION_ITEMS_MAX, engine.max_batch_ops, 1),
        transaction_age_ms: config.transaction_age.as_millis() as u64,
        id_retention_ms: ID_RETENTION_MS,
    }
}

/// Returns the format and the id of the store. An empty store gets one.
async fn identify(host: &Host, engine: &dyn KvEngine) -> Result<(Format, Bytes)> {
    match engine.get(COORD, IDENTITY_KEY).await?.as_deref() {
        Some([1, id @ ..]) => return Ok((Format::Standalone, Bytes::copy_from_slice(id))),
        Some([2, id @ ..]) => return Ok((Format::Clustered, Bytes::copy_from_slice(id))),
        Some(_) => {
            return Err(Error::new(
                ErrorKind::VersionTooNew,
                "node",
                "a newer node wrote the store",
            ));
        }
        None => {}
    }
    let partitioned = match engine.as_partitions() {
        Some(partitions) => partitions.used_keyspaces(None).await?,
        None => Vec::new(),
    };
    for keyspace in (0..engine.capabilities().max_keyspaces).map(KeyspaceId).chain(partitioned) {
        if !is_empty(engine, keyspace).await? {
            let message = "the store holds data of another program: give the node a new directory";
            return Err(Error::invalid("node", message));
        }
    }
    let id = [(); 2].map(|()| host.env.random.next_u64().to_le_bytes()).concat();
    let options = WriteOptions::with_durability(engine.capabilities().strongest_durability);
    let identity = [&[Format::Standalone as u8], &id[..]].concat();
    engine.put(COORD, IDENTITY_KEY, &identity, None, &options).await?;
    Ok((Format::Standalone, id.into()))
}

pub(crate) async fn is_empty(engine: &dyn KvEngine, keyspace: KeyspaceId) -> Result<bool> {
    let len = engine.keyspace_len(keyspace).await?;
    let mut next = (len.entries > 0 || !len.exact).then(SweepCursor::start);
    while let Some(cursor) = next {
        let swept = engine
            .sweep_keys(keyspace, &cursor, 1024, &ReadOptions::APPLIED, &mut |_, _| ())
            .await?;
        if swept.visited > 0 {
            return Ok(false);
        }
        next = swept.next;
    }
    Ok(true)
}
