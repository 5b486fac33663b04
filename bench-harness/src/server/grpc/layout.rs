//! Reads the layout of a cluster of nodes, and waits for it to change.

use std::net::SocketAddr;
use std::time::Duration;

use ferrokit_client::{Client, ClusterDescription, GroupDescription, ReplicaDescription};
use ferrokit_engine::{Env, Result};
use tokio::time::sleep;

use super::failed;
use crate::server::Stop;

pub(super) const REPLICAS: usize = 3;
/// The controller and the coordinator come before the ranges.
const GROUPS_BEFORE_RANGES: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const READY_PATIENCE: Duration = Duration::from_secs(120);
/// Leaders move to their preferred nodes once the replicas are there.
const LEADER_PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn connect(addresses: &[SocketAddr]) -> Result<Client> {
    let addresses: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
    ferrokit_client::connect(&format!("cluster://{}", addresses.join(","))).await.map_err(failed)
}

pub(super) struct Observer<'a> {
    pub(super) client: &'a Client,
    pub(super) env: &'a Env,
    pub(super) stop: &'a Stop,
}

impl Observer<'_> {
    pub(super) async fn describe(&self) -> Result<ClusterDescription> {
        self.stop.check()?;
        self.client.describe_cluster().await.map_err(failed)
    }

    /// Waits for at least so many ranges, with all replicas and with settled leaders.
    pub(super) async fn until_ready(&self, range_count: usize) -> Result<ClusterDescription> {
        let is_ready = |cluster: &ClusterDescription| {
            ranges(cluster).len() >= range_count && cluster.groups.iter().all(is_replicated)
        };
        self.until("the cluster is ready", READY_PATIENCE, &is_ready).await?;
        sleep(LEADER_PAUSE).await;
        self.until("the cluster is ready", READY_PATIENCE, &is_ready).await
    }

    pub(super) async fn until(
        &self,
        goal: &str,
        patience: Duration,
        holds: &dyn Fn(&ClusterDescription) -> bool,
    ) -> Result<ClusterDescription> {
        let start = self.env.clock.monotonic();
        loop {
            let cluster = self.describe().await?;
            if holds(&cluster) {
                return Ok(cluster);
            }
            if self.env.clock.monotonic() - start > patience {
                return Err(failed(format!("waited {patience:?} until {goal}: {cluster:?}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

pub(super) fn ranges(cluster: &ClusterDescription) -> &[GroupDescription] {
    cluster.groups.get(GROUPS_BEFORE_RANGES..).unwrap_or_default()
}

/// Whether it has a leader and just the voters that it should have, and all have answered.
pub(super) fn is_replicated(group: &GroupDescription) -> bool {
    let is_complete = |replica: &ReplicaDescription| replica.is_voter && replica.lag.is_some();
    group.leader != 0 && group.replicas.len() == REPLICAS && group.replicas.iter().all(is_complete)
}

pub(super) fn has_replica_on(group: &GroupDescription, node: u64) -> bool {
    group.replicas.iter().any(|replica| replica.node == node)
}

pub(super) fn address_of(cluster: &ClusterDescription, node: u64) -> Result<&str> {
    let found = cluster.nodes.iter().find(|it| it.id == node);
    Ok(&found.ok_or_else(|| failed(format!("the cluster has no node {node}")))?.client_address)
}
