//! The controller of [`FerrokitNodeCluster`]. It observes, plans one step, and takes it.

mod connection;
mod founding;
mod observation;
mod plan;
pub mod pods;
mod steps;
mod users;
mod users_file;

use anyhow::Result;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Secret, Service};
use serde_json::json;

use self::connection::Access;
use self::observation::Observation;
use self::plan::Goal;
use self::pods::{CLIENT_PORT, METRICS_PORT, PEER_PORT, SEEDS_KEY};
use crate::api::FerrokitNodeCluster;
use crate::api::common::Conditions;
use crate::api::node_cluster::{NodeClusterSpec, NodeClusterStatus};
use crate::control::{Managed, Owner, Progress, Setbacks};
use crate::workloads::instance::{Instance, ready_count};
use crate::workloads::{origin, services};

impl Managed for FerrokitNodeCluster {
    fn conditions(status: &mut NodeClusterStatus) -> &mut Conditions {
        &mut status.conditions
    }

    async fn advance(
        &self,
        owner: &Owner,
        status: &mut NodeClusterStatus,
        setbacks: &mut Setbacks,
    ) -> Result<Progress> {
        let spec = &self.spec;
        let instances = Instance::list(owner).await?;
        status.pods = ready_count(&instances);
        let facts = origin::Facts {
            uid: &owner.reference.uid,
            instances: &instances,
            is_initialized: status.initialized,
            source: spec.restore.as_ref().map(|it| it.backup.to_string()),
        };
        origin::review(&mut status.origin, &facts, setbacks);
        // The volumes outlive the status, and the status outlives the volumes.
        status.initialized |=
            instances.iter().flat_map(|it| &it.volume).any(|it| it.is_initialized);
        let is_initialized = status.initialized;
        apply_services(owner, &instances, is_initialized, setbacks).await;
        let access = Access::read(owner, spec).await;
        let access = &access.inspect_err(|_| status.conditions.doubt_availability())?;
        let observation = &Observation::take(owner, spec, access, instances).await;
        show(status, observation);
        Cluster { owner, spec, is_initialized, access, observation }.advance(setbacks).await
    }
}

/// Without their service, neither clients nor backups see a cluster that is half restored.
async fn apply_services(
    owner: &Owner,
    instances: &[Instance],
    is_initialized: bool,
    setbacks: &mut Setbacks,
) {
    setbacks.note(services::apply_budget(owner, instances).await);
    setbacks.note(services::apply_headless(owner, &[CLIENT_PORT, PEER_PORT, METRICS_PORT]).await);
    if is_initialized {
        let for_clients = services::for_clients(owner, CLIENT_PORT);
        setbacks.note(owner.apply::<Service>(&owner.name, for_clients).await);
    }
}

fn show(status: &mut NodeClusterStatus, observation: &Observation) {
    let former = std::mem::replace(&mut status.nodes, observation.node_statuses());
    // A person needs the ids most when no majority can tell them.
    for node in status.nodes.iter_mut().filter(|it| it.id.is_none()) {
        node.id = former.iter().find(|it| it.pod == node.pod).and_then(|it| it.id);
    }
    status.replicas = observation.layout.as_ref().map(|it| it.replicas.into());
    status.conditions.set_available(if status.initialized {
        observation.availability()
    } else {
        Err("the cluster admits no clients yet".to_owned())
    });
}

/// All that one step works with.
struct Cluster<'c> {
    owner: &'c Owner,
    spec: &'c NodeClusterSpec,
    is_initialized: bool,
    access: &'c Access,
    observation: &'c Observation,
}

impl Cluster<'_> {
    async fn advance(&self, setbacks: &mut Setbacks) -> Result<Progress> {
        // These do not wait for health, since they give up no copy, and may be what heals.
        setbacks.note(self.update_volumes(self.is_initialized).await);
        let users = self.update_users(setbacks).await;
        let users = setbacks.note(users).flatten();
        setbacks.note(self.update_seeds().await);
        setbacks.note(self.remove_finished_jobs().await);
        let goal = Goal::of(self.spec, self.is_initialized);
        if let Some(step) = plan::next_step(&goal, self.observation) {
            return self.take(step).await;
        }
        Ok(users.unwrap_or_else(|| Progress::done("Ready", "the cluster is as its spec asks")))
    }

    async fn update_volumes(&self, is_initialized: bool) -> Result<()> {
        let mut outcome = Ok(());
        for node in &self.observation.nodes {
            let updated =
                node.instance.update_volume(self.owner, &self.spec.storage, is_initialized).await;
            outcome = outcome.and(updated);
        }
        outcome
    }

    /// A node asks its seeds one after another, and waits for each that is silent.
    async fn update_seeds(&self) -> Result<()> {
        let mut nodes = Vec::from_iter(&self.observation.nodes);
        if nodes.iter().any(|it| it.runs()) {
            nodes.retain(|it| it.runs());
        }
        let seeds = Vec::from_iter(nodes.iter().map(|it| pods::peer_address(&it.host))).join(",");
        let secret = json!({"data": {SEEDS_KEY: ByteString(seeds.into_bytes())}});
        self.owner.apply::<Secret>(&pods::seeds_secret(self.owner), secret).await
    }
}
