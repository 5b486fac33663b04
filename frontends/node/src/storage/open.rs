//! Opening the engine, and recognizing a node's store.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{
    Capabilities, DataLimit, Durability, EngineUrl, Error, ErrorKind, EvictionPolicy, KeyspaceId,
    KvEngine, KvEngineExt, ReadOptions, Result, SweepCursor, WriteOptions,
};
use ferrokit_mvcc::{Mvcc, MvccOptions, ViewOptions};
use ferrokit_proto::v1::{Limits, Namespace};
use ferrokit_proto::{
    KEY_BYTES_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_ITEMS_MAX, VALUE_BYTES_MAX,
};
use ferrokit_storage::Host;

use super::health::Health;
use super::local::{LocalStorage, Store};
use super::records::{RECORD_BYTES, Records};
use super::{Description, ID_RETENTION_MS, keyspace_of};
use crate::config::Config;

pub(super) const COORD: KeyspaceId = keyspace_of(Namespace::InternalCoord);
const IDENTITY_KEY: &[u8] = b"ferrokit-node/identity";
const TIMESTAMPS_KEY: &[u8] = b"ferrokit-node/timestamps";
const FORMAT: u8 = 1;
const DURABILITIES: [(&str, Durability); 3] =
    [("sync", Durability::Synced), ("os", Durability::Os), ("none", Durability::Memory)];
/// A view lasts for one call, so this bounds the calls that wait for the engine.
const VIEWS_MAX: usize = 8192;

/// The options of a URL that the node takes itself.
struct Options {
    durability: Option<Durability>,
    mvcc: MvccOptions,
    views: ViewOptions,
}

impl LocalStorage {
    pub(crate) fn open(host: &Host, config: &Config) -> Result<Self> {
        let url = EngineUrl::parse(&config.engine)?;
        let options = Options::take(host, &url)?;
        let engine = ferrokit_engines::open_parsed(host, &url)?;
        let store = host.wait(wrap(host, &engine, options, config));
        if store.is_err()
            && let Err(error) = host.wait(engine.close())
        {
            tracing::warn!(%error, "the refused store could not be closed");
        }
        store.map(|store| Self(Arc::new(store)))
    }
}

impl Options {
    fn take(host: &Host, url: &EngineUrl) -> Result<Self> {
        if let Some(wrapper) = url.wrapper() {
            let message = format!("the node has its own transactions: leave out \"{wrapper}+\"");
            return Err(Error::invalid("node", message));
        }
        // The clone leaves the limit in the URL.
        if DataLimit::from_url(&url.clone())?
            .is_some_and(|it| it.policy != EvictionPolicy::NoEviction)
        {
            return Err(Error::invalid("node", "eviction would remove parts of transactions"));
        }
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        let mut mvcc = MvccOptions {
            clock: Arc::clone(&host.env.clock),
            max_views: VIEWS_MAX,
            max_reads: TRANSACTION_ITEMS_MAX,
            ..MvccOptions::default()
        };
        mvcc.max_versions = url.take_number("mvcc_versions")?.map_or(mvcc.max_versions, size);
        mvcc.check()?;
        let mut views = ViewOptions::default();
        views.version_bytes =
            url.take_bytes("mvcc_version_memory")?.map_or(views.version_bytes, size);
        // The proxy limits them.
        views.max_watches = usize::MAX;
        views.has_short_timestamps = true;
        Ok(Self { durability: url.take_choice("durability", &DURABILITIES)?, mvcc, views })
    }
}

async fn wrap(
    host: &Host,
    engine: &Arc<dyn KvEngine>,
    options: Options,
    config: &Config,
) -> Result<Store> {
    let (capabilities, Options { durability, mvcc, views }) = (engine.capabilities(), options);
    let durability = durability.unwrap_or(capabilities.strongest_durability);
    capabilities.check_durability("node", durability)?;
    capabilities.check_keyspace("node", keyspace_of(Namespace::InternalTxn))?;
    let write_options = WriteOptions::with_durability(durability);
    Ok(Store {
        description: Description {
            engine: capabilities.engine,
            is_ordered: capabilities.ordered,
            durability: DURABILITIES.iter().find(|it| it.1 == durability).map_or("", |it| it.0),
            store_id: identify(host, &**engine).await?,
            limits: limits(capabilities, config),
        },
        write_options,
        version_limits: [
            ("mvcc_versions_kept", mvcc.max_versions),
            ("mvcc_version_bytes", views.version_bytes),
        ],
        has_snapshots: capabilities.snapshots,
        clock: Arc::clone(&host.env.clock),
        records: Records::open(Arc::clone(engine), write_options).await?,
        health: Health::open(Arc::clone(engine), write_options).await,
        mvcc: Mvcc::transparent(Arc::clone(engine), mvcc, views, Some((COORD, TIMESTAMPS_KEY)))?,
    })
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

/// Returns the id of the store. An empty store gets one.
async fn identify(host: &Host, engine: &dyn KvEngine) -> Result<Bytes> {
    match engine.get(COORD, IDENTITY_KEY).await?.as_deref() {
        Some([FORMAT, id @ ..]) => return Ok(Bytes::copy_from_slice(id)),
        Some(_) => {
            return Err(Error::new(
                ErrorKind::VersionTooNew,
                "node",
                "a newer node wrote the store",
            ));
        }
        None => {}
    }
    for keyspace in (0..engine.capabilities().max_keyspaces).map(KeyspaceId) {
        if !is_empty(engine, keyspace).await? {
            let message = "the store holds data of another program: give the node a new directory";
            return Err(Error::invalid("node", message));
        }
    }
    let id = [(); 2].map(|()| host.env.random.next_u64().to_le_bytes()).concat();
    let options = WriteOptions::with_durability(engine.capabilities().strongest_durability);
    engine.put(COORD, IDENTITY_KEY, &[&[FORMAT], &id[..]].concat(), None, &options).await?;
    Ok(id.into())
}

async fn is_empty(engine: &dyn KvEngine, keyspace: KeyspaceId) -> Result<bool> {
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
