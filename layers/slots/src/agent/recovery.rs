//! Makes a cluster of the servers that are left after the loss of a majority.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrokit_cluster::METADATA;
use ferrokit_cluster::wire::ReplicaReport;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Agent;
use super::calls::{Fault, ask};
use crate::wire::call::Subject;
use crate::wire::request::Order;
use crate::wire::{Recovery, SlotMap};
use crate::{MapError, NodeId, refuse};

const CALL_TIME: Duration = Duration::from_secs(3);
const ELECTION_TIME: Duration = Duration::from_secs(15);

impl Agent {
    /// Removes all servers that do not answer, and lets the others go on. Returns the names of the
    /// removed ones. They must never run again.
    ///
    /// # Errors
    /// If the cluster has a majority, or no member of the Raft group is left. It can be repeated.
    pub fn recover(&self) -> BoxFuture<'_, Result<Vec<String>, MapError>> {
        Box::pin(async move {
            let cluster = self.current_cluster()?;
            if !self.gate.is_down(self.now()) {
                return refuse(
                    "The cluster has a majority, or had one within cluster-node-timeout",
                );
            }
            let surveys = cluster.survey().await;
            let survivors: Vec<NodeId> =
                surveys.iter().filter(|(_, it)| it.is_ok()).map(|(node, _)| *node).collect();
            let replicas = surveys.iter().filter_map(|(node, survey)| {
                let is_whole = |it: &&ReplicaReport| it.group == METADATA && it.applied.is_some();
                Some((survey.as_ref().ok()?.replicas.iter().find(is_whole)?.last, *node))
            });
            let Some((_, furthest)) = replicas.max() else {
                return refuse("No member of the Raft group answers: see the manual");
            };

            let mut newest = SlotMap::clone(&self.map());
            let mut progress = BTreeMap::from([(cluster.id(), self.progress().await)]);
            for node in survivors.iter().copied().filter(|node| *node != cluster.id()) {
                let map: SlotMap = ask(&cluster, node, Subject::Map(true), CALL_TIME).await?;
                newest = std::cmp::max_by_key(newest, map, |map| map.epoch);
                progress
                    .insert(node, ask(&cluster, node, Subject::Progress(true), CALL_TIME).await?);
            }
            let mut lost: Vec<NodeId> =
                surveys.keys().chain(newest.servers.keys()).copied().collect();
            lost.retain(|node| !survivors.contains(node));
            let gone = newest.servers.values().filter(|server| lost.contains(&server.node));
            let names = gone.map(|server| server.name.clone()).collect();

            for node in survivors {
                let groups: &[_] = if node == furthest { &[METADATA] } else { &[] };
                cluster
                    .seize(node, &lost, groups)
                    .await
                    .map_err(|error| Fault::new(error.to_string()))?;
            }
            let order = Order::Recover(Recovery { map: Some(newest), lost, progress });
            let deadline = Instant::now() + ELECTION_TIME;
            loop {
                match self.ask_leader(order.clone()).await {
                    Err(MapError::Unavailable) if Instant::now() < deadline => {}
                    decided => break decided.map(drop)?,
                }
            }
            self.wants_report.notify_one();
            Ok(names)
        })
    }
}
