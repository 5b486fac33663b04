//! The share of the tenants in moves and purges. A tenant is woken only where it has to be written.
//!
//! Each shard numbers its partitions itself, so a chunk names a tenant.

mod arriving;
mod departing;
mod feeds;

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, KeyspaceId, PartitionId};
use ferrokit_redis::keyspaces::{DEADLINES, METADATA, is_database};
use ferrokit_redis::{Refusal, Result, Tally};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_server_core::tenants::Tenant;
use ferrokit_slots::wire::{TenantChunk, TenantStep, encode};
use ferrokit_slots::{Precision, SlotSet, Volume};

use super::OPERATION;
use super::holdings::{check_store, remove_keys};
use crate::state::slot_keys::{Listing, has_own_keys, selection};

pub(super) use self::arriving::ArrivingTenants;
pub(super) use self::departing::DepartingTenants;
pub(super) use self::feeds::follow_slots;

/// The first byte of a chunk about tenants. An earlier release refuses such a chunk.
pub(super) const CHUNK_MARK: u8 = 255;
/// A purge frees the pages of one tenant for so long. The tenant's cycle does the rest.
const RECLAIM_TIME_MAX: Duration = Duration::from_secs(60);

pub fn tenant_chunk(steps: Vec<TenantStep>) -> Vec<u8> {
    [&[CHUNK_MARK], &encode(&TenantChunk { steps })[..]].concat()
}

/// Refuses a store whose tenants have something that a move would leave behind.
pub(super) async fn check_stores(server: &Services) -> ferrokit_engine::Result<()> {
    let own = server.store();
    for tenant in server.tenants.all() {
        let used = own.partitions()?.used_keyspaces(Some(tenant.partition)).await?;
        let mut used = used.into_iter().filter_map(PartitionId::split).map(|(_, id)| id);
        if !used.any(|id| id != KeyspaceId::DEFAULT && is_database(id)) {
            continue;
        }
        if let Err(error) = check_store(&own.on_partition(tenant.partition)?).await {
            let why = format!("the tenant '{}': {error}", tenant.name);
            return Err(Error::invalid("--cluster-enabled", why));
        }
    }
    Ok(())
}

/// An import takes the keys of the slots that the shard had at its start. It does not begin while the
/// map has a move, so one look at the start of each attempt is enough.
pub(super) fn check_no_import(server: &Services) -> ferrokit_engine::Result<()> {
    let turn = server.awake_tenants.importing.try_lock();
    turn.map(drop).map_err(|_| Error::invalid(OPERATION, "a tenant is being imported"))
}

fn own_slots(server: &Services) -> SlotSet {
    server.router.as_ref().map(|router| router.own_slots()).unwrap_or_default()
}

/// Tells the operator which tenant stops a move or a purge.
fn blame(tenant: &str, refusal: &Refusal) -> Refusal {
    Refusal::Text(format!("{refusal} (tenant '{tenant}')").into())
}

pub(super) async fn measure(
    server: &Services,
    slots: &SlotSet,
    precision: Precision,
) -> ferrokit_engine::Result<Volume> {
    let mut total = Volume::default();
    for tenant in server.tenants_using(&[KeyspaceId::DEFAULT]).await? {
        let store = server.store().on_partition(tenant.partition)?;
        let volume = Listing::by_sweep(slots.clone()).measure(&store, precision).await?;
        total.keys += volume.keys;
        total.bytes += volume.bytes;
    }
    Ok(total)
}

pub(super) async fn purge_all(server: &Services, slots: &SlotSet) -> Result<()> {
    if slots.is_empty() {
        return Ok(());
    }
    for tenant in server.tenants_using(&[KeyspaceId::DEFAULT, METADATA, DEADLINES]).await? {
        let purged = purge(server, &tenant, slots, RECLAIM_TIME_MAX).await;
        purged.map_err(|refusal| blame(&tenant.name, &refusal))?;
    }
    Ok(())
}

async fn purge(
    server: &Services,
    tenant: &Arc<Tenant>,
    slots: &SlotSet,
    reclaim_time: Duration,
) -> Result<()> {
    // Feeds that have missed the loss of these slots would miss their return too.
    feeds::follow(server, tenant, &own_slots(server).to_string()).await?;
    let stored = server.store().on_partition(tenant.partition)?;
    if !has_own_keys(&stored, slots).await? && !stored.feeds_remember(&selection(slots)).await? {
        return Ok(());
    }
    let Some((services, _hold)) = server.wake_unless_dropped(tenant).await? else { return Ok(()) };
    let store = services.store();
    store.forget_slots(&slots.to_string()).await?;
    store.find_collections().await?;
    remove_keys(&services, Listing::by_sweep(slots.clone())).await?;
    // Without clients it may sleep at once, and the pages would go on counting as its bytes.
    let deadline = server.monotonic() + reclaim_time;
    while store.may_reclaim()
        && services.clients.table.count() == 0
        && server.monotonic() < deadline
    {
        store.reclaim_step(&mut Tally::default()).await?;
        next_round().await;
    }
    Ok(())
}
