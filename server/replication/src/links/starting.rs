//! A primary's start: it takes no write until its replicas have seen its data.
//!
//! Its directory may be an older copy, or a power failure may have cut its log. Only a replica can
//! tell. The primary then follows that replica until it has the same data, and leads afterwards. A
//! write before that would leave each of them with something that the other lacks.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::Durability;

use super::ReplicationServices;
use super::fault::{Fault, Result};
use crate::parameters::ReplicationSettings;
use crate::state::credentials::Credentials;
use crate::state::records::{self, Position, Progress, ReplicaCount};
use crate::state::recovery::expected_replicas;
use crate::state::replicas::Replica;
use crate::state::role::Order;
use crate::state::succession::may_catch_up;

const POLL_TIME: Duration = Duration::from_millis(5);

/// Waits until the replicas of the last run follow, or for `repl-startup-wait`. Then the server leads.
pub(super) fn await_replicas(services: &ReplicationServices, order: &Order) {
    let host = &services.host;
    let replication = &services.state;
    let settings = &services.settings;
    let store = services.store();
    let expected = host.wait(expected_replicas(store)).unwrap_or(0);
    let patience = Duration::from_millis(settings.replication().repl_startup_wait.get_unsigned());
    let deadline = services.monotonic() + patience;
    while followers(services) < expected && services.monotonic() < deadline {
        replication.role.wait_for_next(order, POLL_TIME);
        if replication.role.is_outdated(order) {
            return;
        }
    }
    let present = followers(services);
    if present < expected {
        tracing::warn!(expected, present, "not all replicas have come within repl-startup-wait");
        // Otherwise the next start waits for them again, which does no harm.
        _ = host.wait(records::save(store, &ReplicaCount(present), Durability::Os));
    }
    replication.role.replace(order, Order::default());
}

/// The replicas that have accepted this server's data.
fn followers(services: &ReplicationServices) -> u64 {
    let replicas = services.state.replicas.all();
    replicas.iter().filter(|it| it.sent_offset.load(Ordering::Relaxed) != u64::MAX).count() as u64
}

/// Makes the next start wait for a replica that has just accepted the data.
pub(super) async fn expect_replica(services: &ReplicationServices) -> Result<()> {
    let store = services.store();
    let replicas = services.state.replicas.all();
    // A replica may still have its last connection.
    let addresses: HashSet<_> =
        replicas.iter().filter(|it| it.is_ferrokit()).map(|it| (&it.host, it.port)).collect();
    let count = addresses.len() as u64;
    if count > expected_replicas(store).await? {
        records::save(store, &ReplicaCount(count), Durability::Synced).await?;
    }
    Ok(())
}

/// Deals with a replica that keeps its data. Returns why its link ends.
pub(super) async fn heed_objection(
    services: &ReplicationServices,
    replica: &Replica,
    theirs: &Credentials,
) -> Result<Fault> {
    let replication = &services.state;
    let address = replica.address();
    let order = replication.role.order();
    let own = replication.credentials(services.store()).await?;
    if order.is_starting && order.primary.is_none() && may_catch_up(&own, theirs) {
        tracing::warn!(
            replica = %address,
            "the data here are older than those of a replica: this server catches up before it leads"
        );
        replication.role.replace(&order, Order::starting(Some(address)));
        return Ok(Fault::passing("it is ahead"));
    }
    // It asks again every second.
    if (replication.counts.objections.fetch_add(1, Ordering::Relaxed) + 1).is_power_of_two() {
        tracing::warn!(replica = %address, "a replica keeps its data: see its master_link_error");
    }
    Ok(Fault::passing("it keeps its data"))
}

/// Ends the catching up. The data are those of `position`, so the replica can resume here.
pub(super) async fn finish_catching_up(
    services: &ReplicationServices,
    order: &Order,
    position: Position,
    root_offset: u64,
) -> Result<()> {
    let store = services.store();
    let progress = Progress::Ferrokit { position, root_offset, upstream: None };
    records::save(store, &progress, Durability::Os).await?;
    services.state.leave_primary(store).await?;
    services.state.claim_directory(store).await?;
    tracing::info!("this server has caught up with its replica");
    services.state.role.replace(order, Order::starting(None));
    Ok(())
}
