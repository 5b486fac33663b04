//! Keeps the catalog of a replica, and its tenants that are awake, in step with its store.
//!
//! No tenant is opened or closed while the applier writes. So a tenant either has its locks taken and
//! is told of a write, or finds that write when it wakes.

use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_redis::Store;
use ferrokit_redis::replica::{Applied, PositionRecord, TenantChanges};
use ferrokit_server_core::commands::Services;

const CLOSING_POLL_TIME: Duration = Duration::from_millis(2);

/// Applies batches of the primary to the store that clients read.
pub(super) async fn apply_batches(
    server: &Services,
    batches: &[u8],
    record: &PositionRecord<'_>,
) -> ferrokit_redis::Result<Applied> {
    let _transition = server.awake_tenants.transition.lock().await;
    let awake = server.awake_tenants.by_partition();
    let stores = |partition| awake.get(&partition).map(|tenant| tenant.store());
    let mut changes = TenantChanges::default();
    let applied = server.store().apply_batches_with(batches, record, &stores, &mut changes).await;
    if !changes.records.is_empty() {
        server.tenants.reload(server.store(), &changes.records).await?;
    }
    for partition in &changes.partitions {
        let Some(tenant) = awake.get(partition) else { continue };
        if changes.libraries.contains(partition) {
            reload_functions(tenant).await;
        }
        tenant.clients.tracking.flush();
    }
    applied
}

/// Closes the tenants that a full sync will not keep, because others may get their partitions.
/// `next` has the new data. Without it, no tenant is kept.
pub(super) async fn close_replaced(server: &Services, next: Option<&Store>) -> Result<()> {
    let transition = server.awake_tenants.transition.lock().await;
    server.tenants.keep_only_those_of(next).await?;
    drop(transition);
    // Their keepers cut their clients off, and end their scripts.
    while server.awake_tenants.all().iter().filter_map(|it| it.tenant()).any(|it| it.is_dropped()) {
        server.host.env.timer.sleep(CLOSING_POLL_TIME).await;
    }
    Ok(())
}

/// Replaces the data of all tenants, with the default one, by the staged ones.
pub(super) async fn exchange(
    server: &Services,
    staged: &Store,
    records: &[(&[u8], Option<&[u8]>)],
) -> Result<()> {
    close_replaced(server, Some(staged)).await?;
    let _transition = server.awake_tenants.transition.lock().await;
    let awake = server.awake_tenants.all();
    let stores = Vec::from_iter(awake.iter().map(|tenant| tenant.store()));
    let exchanged = server.store().exchange_with(records, &stores).await;
    // After a failure this brings the closed tenants back.
    let loaded = server.tenants.load(server.store()).await;
    for tenant in &awake {
        reload_functions(tenant).await;
        tenant.clients.tracking.flush();
    }
    exchanged.and(loaded)
}

/// The library of one tenant must not stop the writes of all.
pub async fn reload_functions(services: &Services) {
    if let Err(error) = services.reload_libraries().await {
        let tenant = services.tenant().map(|tenant| &*tenant.name);
        tracing::error!(tenant, %error, "the new functions of a tenant do not load");
        services.scripts.libraries.store(Default::default());
    }
}
