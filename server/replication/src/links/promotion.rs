//! How a store changes its role.

use ferrokit_engine::{Durability, Result};
use ferrokit_redis::rdb;
use ferrokit_server_core::clients::client::ClientFlags;
use ferrokit_server_core::clients::wait_state::Unblocking;
use ferrokit_server_core::configuration::settings::primary::Primary;

use super::ReplicationServices;
use crate::state::lineage::Cause;
use crate::state::records::{self, Dataset, PRIMARY_KEY};
use crate::state::recovery;

/// Waits for the writes of all tenants that are under way, and refuses later ones.
pub(super) async fn stop_writes(services: &ReplicationServices) {
    if services.store().is_replica() {
        return;
    }
    if let Some(region) = services.state.hooks.region() {
        region.close();
    }
    let _urge = services.urgencies.change_of_role.urge();
    let _no_import = services.awake_tenants.importing.lock().await;
    let _transition = services.awake_tenants.transition.lock().await;
    // The tenants come first, because the server's store stops the clock of the engine.
    for tenant in services.awake_tenants.all() {
        tenant.store().become_replica().await;
    }
    services.store().become_replica().await;
}

pub(super) async fn demote(services: &ReplicationServices) {
    stop_writes(services).await;
    services.state.forget_attachment();
    services.state.command_streams.end_all("this server has become a replica");
    // In a cluster, waiting clients are redirected.
    if services.router.is_some() {
        return;
    }
    // What they wait for cannot come from a client any more.
    for client in services.clients.table.all() {
        if client.is(ClientFlags::BLOCKED) {
            client.unblock(Unblocking::Demotion);
        }
    }
}

pub(super) async fn promote(services: &ReplicationServices) -> Result<()> {
    let store = services.store();
    if !store.is_replica() {
        return Ok(());
    }
    let _urge = services.urgencies.change_of_role.urge();
    let _transition = services.awake_tenants.transition.lock().await;
    let role = &services.state.role;
    if role.is_loading() {
        tracing::warn!("promoted during a full sync: its part of the data is dropped");
        recovery::drop_partial_data(store).await?;
        services.reload_libraries().await?;
        services.tenants.load(store).await?;
        role.set_loading(false);
    }
    store.finish_interrupted_commit().await?;
    store.discard_staged().await?;
    store.finish_commits_of_tenants().await?;
    // Each server of a cluster begins empty.
    let lacks_data = services.router.is_none()
        && services.tenants.count() == 0
        && records::load::<Dataset>(store).await?.is_none()
        && rdb::is_empty(store).await.unwrap_or(false);
    let cause = match services.state.contact().is_current {
        _ if lacks_data => Cause::EmptyPromotion,
        true => Cause::Promotion,
        false => Cause::Start,
    };
    services.state.lead(store, cause).await?;
    if cause == Cause::Promotion {
        services.state.note_promotion();
    }
    for tenant in services.awake_tenants.all() {
        tenant.store().become_primary().await;
    }
    tracing::info!("this server is a primary");
    Ok(())
}

/// Records the primary from which a replica continues without a full sync.
pub(super) async fn note_primary(services: &ReplicationServices, primary: &Primary) -> Result<()> {
    let address = primary.to_string();
    let record = (PRIMARY_KEY, Some(address.as_bytes()));
    services.store().set_replication_records(&[record], Durability::Os).await.map(drop)
}
