//! The feeds of tenants follow the slots. What is stored tells which tenants have to wake for that.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_redis::keyspaces::METADATA;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::tenants::Tenant;
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use super::own_slots;

/// So many tenants share a sync.
const FOLLOWING_AT_ONCE: usize = 32;
/// New slots wait meanwhile for all tenants, and the script of one may hold its keys for long.
const FOLLOWING_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn has_feeds(server: &Services, tenant: &Tenant) -> Result<bool> {
    Ok(!server.store().on_partition(tenant.partition)?.feeds().await?.is_empty())
}

/// The failure of one tenant must not stop the shard. Its relay waits until it has followed, and
/// tries again, as a purge and a move do.
pub(in super::super) async fn follow_slots(server: &Services) -> Result<()> {
    if server.store().is_replica() {
        return Ok(());
    }
    let owned = &own_slots(server).to_string();
    let try_to_follow = |tenant: Arc<Tenant>| async move {
        let followed = timeout(FOLLOWING_TIME_MAX, follow(server, &tenant, owned)).await;
        if let Err(refusal) = followed.unwrap_or(Err(Refusal::text("BUSY its keys are in use"))) {
            tracing::warn!(tenant = &*tenant.name, %refusal, "its feeds follow the slots later");
        }
    };
    let tenants = server.tenants_using(&[METADATA]).await?;
    stream::iter(tenants).for_each_concurrent(FOLLOWING_AT_ONCE, try_to_follow).await;
    Ok(())
}

pub(super) async fn follow(server: &Services, tenant: &Arc<Tenant>, owned: &str) -> Result<()> {
    if server.store().on_partition(tenant.partition)?.feeds_lag_behind(owned).await?
        && let Some((services, _hold)) = server.wake_unless_dropped(tenant).await?
    {
        services.store().follow_slots().await?;
    }
    Ok(())
}
