//! Answers the SYNC of `redis-cli --rdb` with an RDB file, which is made from a checkpoint.
//!
//! In a cluster the file has only the slots that the checkpoint owns, and says which those are. For
//! `cluster-backup`, an RDB file of each tenant follows it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_protocol::SlotSet;
use ferrokit_redis::rdb::{self, Format, RdbError, SaveOptions, SkipReason};
use ferrokit_redis::{KeySet, Store, Transaction};
use ferrokit_server_core::clients::client::{Client, Ending};
use ferrokit_server_core::commands::importing::file_error;
use ferrokit_server_core::network::transport::Transport;
use ferrokit_server_core::persistence::frozen::{COPIES, Frozen, ScratchFile};
use ferrokit_server_core::persistence::opening::PLACEHOLDER_URL;
use ferrokit_server_core::persistence::shard_file::{ShardFields, TenantFields};
use ferrokit_server_core::system::pool::Stop;
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_server_core::tenants::{Catalog, Tenant};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::ReplicationServices;
use super::fault::{self, Fault};
use crate::parameters::ReplicationSettings;
use crate::state::hooks::{FileExtent, ShardSlots};
use crate::state::replicas::Introduction;

const OPERATION: &str = "sync";
const KEEP_ALIVE_TIME: Duration = Duration::from_millis(500);
const WRITE_BYTES: usize = 256 << 10;
/// How often a checkpoint is taken, if each has half a commit of some tenant.
const ATTEMPTS: usize = 8;

pub(super) async fn send(
    services: &Arc<ReplicationServices>,
    mut transport: Box<dyn Transport>,
    client: &Client,
    introduction: Introduction,
) -> fault::Result<()> {
    let mut write = async |bytes: &[u8]| {
        if client.ending() != Ending::Open {
            return Err(Fault::passing("the connection was killed"));
        }
        let secs = services.settings.replication().repl_timeout.get_unsigned();
        let written = timeout(Duration::from_secs(secs), transport.write_all(bytes)).await;
        Ok(written.map_err(|_| Fault::passing("it has taken nothing for repl-timeout"))??)
    };
    let shared = Arc::clone(services);
    let id = client.id;
    let names_slots = introduction.wanted_slots.is_some();
    let work = move |stop| make_file(&shared, id, &introduction, &stop);
    let mut making = services.pool.spawn_blocking(COPIES, work)?;
    let made = loop {
        match timeout(KEEP_ALIVE_TIME, &mut making).await {
            Ok(made) => break made?,
            Err(_) => write(b"\n").await?,
        }
    };
    let (mut file, slots) = match made {
        Ok(made) => made,
        Err(error) => {
            let fault = Fault::from(error);
            write(format!("-ERR {fault}\r\n").as_bytes()).await?;
            return Err(fault);
        }
    };
    if names_slots {
        write(format!("+{slots}\r\n").as_bytes()).await?;
    }
    let length = format!("${}\r\n", file.metadata()?.len());
    write(length.as_bytes()).await?;
    file.rewind()?;
    let mut buffer = vec![0; WRITE_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(()),
            len => write(&buffer[..len]).await?,
        }
        next_round().await;
    }
}

/// The slots of a server in cluster mode. A backup takes slots only from their primary.
fn view_for(
    services: &ReplicationServices,
    said: &Introduction,
) -> Result<Option<Box<dyn ShardSlots>>> {
    let Some(shard) = services.state.hooks.shard() else { return Ok(None) };
    let slots = shard.slots();
    if said.wanted_slots.is_some() && !slots.is_served(services.monotonic()) {
        return Err(Error::invalid(OPERATION, "this server does not serve its shard"));
    }
    Ok(Some(slots))
}

/// Returns a file that has no name any more, and its slots.
fn make_file(
    services: &ReplicationServices,
    client: u64,
    said: &Introduction,
    stop: &Stop,
) -> Result<(File, SlotSet)> {
    let has_only_functions = said.wants_only_functions;
    let view = view_for(services, said)?.filter(|_| !has_only_functions);
    let host = &services.host;
    let frozen = Frozen::begin(&services.persistence, client)?;
    let has_tenants = said.takes_tenants && said.wanted_slots.is_some();
    let store = match has_only_functions {
        true => Store::without_accesses(ferrokit_engines::open(host, PLACEHOLDER_URL)?, &host.env),
        false if has_tenants => take_with_tenants(services, &frozen)?,
        false => frozen.take_store()?,
    };
    let store = store.with_types_of(services.store());
    let catalog = Catalog::default();
    if has_tenants {
        host.wait(catalog.load(&store))?;
    }
    let mut extent = match view {
        Some(view) => {
            // A primary that was deposed meanwhile may have begun a full sync.
            view_for(services, said)?;
            host.wait(view.extent(&store, said.wanted_slots.as_ref()))?
        }
        None => {
            let aux_fields = host.wait(ShardFields::of_store(&store, None))?.to_aux_fields();
            FileExtent { aux_fields, ..FileExtent::default() }
        }
    };
    extent.aux_fields.extend(TenantFields::announce(catalog.count()));
    let source = if has_only_functions { services.store() } else { &store };
    let libraries = host.wait(source.libraries()).map_err(|it| it.into_error(OPERATION))?;
    let libraries: Vec<&[u8]> = libraries.iter().map(Vec::as_slice).collect();
    let save = |store: &Store, format| {
        let mut file = frozen.scratch_file(stop)?;
        let options = SaveOptions {
            format,
            keeps_module_values: true,
            aux_fields: extent.aux_fields.clone(),
            ..SaveOptions::default()
        };
        let has = |key: &[u8]| extent.has(key);
        host.wait(rdb::save_until_unsupported(store, &has, &libraries, &mut file, options))?;
        Ok(file)
    };
    let mut saved = save(&store, Format::Common);
    for (reason, format, version) in
        [(SkipReason::FieldExpiries, Format::Redis, 12), (SkipReason::Array, Format::Redis8_8, 14)]
    {
        if let Err(RdbError::Unsupported(keys)) = &saved
            && keys.listed.iter().any(|key| key.reason == reason)
        {
            tracing::warn!(%reason, "a key needs RDB {version}, which Valkey refuses");
            saved = save(&store, format);
        }
    }
    let mut file = saved.map_err(|error| file_error(OPERATION, "the RDB file", error))?;
    for tenant in catalog.all() {
        host.wait(append_tenant(&mut file, &store, &tenant, &extent))?;
    }
    Ok((file.file, extent.slots))
}

/// Takes a checkpoint in which no tenant is within a commit of several batches. Only the tenants that
/// have spoiled one must wait during the next.
fn take_with_tenants(services: &ReplicationServices, frozen: &Frozen<'_>) -> Result<Store> {
    let host = &services.host;
    let mut spoilers = BTreeSet::new();
    for _ in 0..ATTEMPTS {
        let awake = Vec::from_iter(spoilers.iter().filter_map(|it| services.awake_tenants.on(*it)));
        // One tenant's script must not keep the writers of the others waiting.
        let claims = awake.iter().map(|tenant| {
            let store = tenant.store();
            host.wait(store.urgently(Transaction::begin(store, KeySet::all())))
        });
        let _no_writers = Vec::from_iter(claims);
        let store = frozen.take_store()?;
        let unfinished = host.wait(store.partitions_within_commit())?;
        if unfinished.is_empty() {
            return Ok(store);
        }
        spoilers.extend(unfinished);
    }
    Err(Error::invalid(OPERATION, "each checkpoint had half a transaction of a tenant"))
}

async fn append_tenant(
    file: &mut ScratchFile<'_>,
    whole: &Store,
    tenant: &Tenant,
    extent: &FileExtent,
) -> Result<()> {
    let store = whole.on_partition(tenant.partition)?;
    let name = tenant.name.as_bytes().to_vec();
    let definition = tenant.definition().encode(tenant.partition);
    let mut aux_fields = Vec::from(TenantFields { name, definition }.to_aux_fields());
    aux_fields.extend(ShardFields::of_store(&store, None).await?.to_aux_fields());
    let options = SaveOptions {
        // It holds every type, and only ferrokit reads this far.
        format: Format::Redis8_8,
        keeps_module_values: true,
        aux_fields,
        ..SaveOptions::default()
    };
    let libraries = store.libraries().await.map_err(|it| it.into_error(OPERATION))?;
    let libraries = Vec::from_iter(libraries.iter().map(Vec::as_slice));
    let has = |key: &[u8]| extent.has(key);
    let saved = rdb::save_selected(&store, &has, &libraries, file, options, &mut |_| {}).await;
    let name = format!("the RDB file of the tenant '{}'", tenant.name);
    saved.map(drop).map_err(|error| file_error(OPERATION, &name, error))
}
