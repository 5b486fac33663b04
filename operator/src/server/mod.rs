//! The controller of [`FerrokitCluster`]. It observes, plans one step, and takes it.

mod archives;
mod configuring;
mod connection;
mod observation;
mod parameters;
mod plan;
pub mod pods;
mod primaries;
mod probes;
mod report;
mod slots;
mod steps;
mod suspension;
mod users;
mod users_file;
mod witness;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Service;
use serde_json::json;

use self::connection::Access;
use self::observation::{Observation, Server};
use self::plan::Goal;
use self::pods::{CLIENT_PORT, METRICS_PORT, PEER_PORT, STUDIO_PORT};
use crate::api::FerrokitCluster;
use crate::api::cluster::{ClusterSpec, ClusterStatus, Stage};
use crate::api::common::Conditions;
use crate::control::{Managed, Owner, Progress, Setbacks};
use crate::workloads::instance::{Instance, ready_count};
use crate::workloads::{origin, services};

/// The group of a server that only votes. Every other group is the number of a shard.
const WITNESS: &str = "witness";

impl Managed for FerrokitCluster {
    fn conditions(status: &mut ClusterStatus) -> &mut Conditions {
        &mut status.conditions
    }

    async fn advance(
        &self,
        owner: &Owner,
        status: &mut ClusterStatus,
        setbacks: &mut Setbacks,
    ) -> Result<Progress> {
        let spec = &self.spec;
        let instances = Instance::list(owner).await?;
        status.pods = ready_count(&instances);
        status.archive_url = archives::folder(owner, spec, status);
        let facts = origin::Facts {
            uid: &owner.reference.uid,
            instances: &instances,
            is_initialized: status.initialized,
            source: spec.restore.as_ref().map(ToString::to_string),
        };
        origin::review(&mut status.origin, &facts, setbacks);
        if let Some(progress) = suspension::while_stopped(owner, spec, status, &instances).await? {
            return Ok(progress);
        }
        apply_services(owner, spec, &instances, setbacks).await;
        let access = Access::read(owner, spec).await;
        let access = access.inspect_err(|_| status.conditions.doubt_availability())?;
        let observation = Observation::take(owner, spec, status, &access, instances).await;
        status.servers = observation.server_statuses();
        let is_locked = suspension::locks_users_out(status);
        let availability =
            if is_locked { Err(suspension::LOCKED.to_owned()) } else { observation.availability() };
        status.conditions.set_available(availability);
        archives::note_present(status, &observation);
        let mut cluster =
            Cluster { owner, spec, status, access: &access, observation: &observation };
        cluster.advance(setbacks).await
    }
}

/// All that one step works with.
struct Cluster<'c> {
    owner: &'c Owner,
    spec: &'c ClusterSpec,
    status: &'c mut ClusterStatus,
    access: &'c Access,
    observation: &'c Observation,
}

impl Cluster<'_> {
    async fn advance(&mut self, setbacks: &mut Setbacks) -> Result<Progress> {
        // These do not wait for health, since they give up no copy, and may be what heals.
        self.label_primaries(setbacks).await;
        self.update_volumes(setbacks).await;
        let renewal = self.renew_certificates(setbacks).await;
        let users = self.update_users(setbacks).await;
        let has_users = users.is_ok();
        if let Some(progress) = setbacks.note(users).flatten() {
            return Ok(progress);
        }
        if let Some(progress) = self.update_parameters(setbacks).await {
            return Ok(progress);
        }
        if let Some(step) = plan::next_step(&Goal::of(self.spec, self.status), self.observation) {
            // The step may write, so the wait for the archives must begin again after it.
            if self.stage() == Some(Stage::Uploading) {
                return Ok(suspension::lock_users_out(self.status));
            }
            return self.take(step).await;
        }
        if let Some(progress) = renewal.or_else(|| archives::obstacle(self.observation)) {
            return Ok(progress);
        }
        if self.spec.suspended && !has_users {
            return Ok(Progress::waiting("Suspending", "not all servers have their users yet"));
        }
        if self.spec.suspended {
            return Ok(suspension::while_running(self.status, self.observation));
        }
        if let Some(progress) = self.move_witness().await? {
            return Ok(progress);
        }
        if let Some(progress) = self.tidy().await? {
            return Ok(progress);
        }
        Ok(Progress::done("Ready", "the cluster is as its spec asks"))
    }

    async fn update_volumes(&self, setbacks: &mut Setbacks) {
        for server in &self.observation.servers {
            let instance = &server.instance;
            let storage = pods::storage_of(self.spec, &instance.group);
            let updated = instance.update_volume(self.owner, &storage, self.status.initialized);
            setbacks.note(updated.await);
        }
    }

    /// A changed Secret reaches the files of a pod late, so this is repeated until it shows.
    async fn renew_certificates(&self, setbacks: &mut Setbacks) -> Option<Progress> {
        let mut progress = None;
        for (server, _) in self.observation.answering().filter(|(_, it)| it.has_old_certificate) {
            setbacks.note(self.reload_certificate(server).await);
            let message = format!("{server} still shows its former certificate");
            progress = Some(Progress::waiting("RenewingCertificate", message));
        }
        progress
    }

    async fn reload_certificate(&self, server: &Server) -> Result<()> {
        let command = ["CONFIG", "SET", "tls-cert-file", pods::CERTIFICATE_PATH];
        let reply = self.connect(server).await?.run(&command).await;
        reply.with_context(|| format!("the certificate of {server}"))
    }

    fn stage(&self) -> Option<Stage> {
        self.status.suspension.as_ref().map(|it| it.stage)
    }
}

async fn apply_services(
    owner: &Owner,
    spec: &ClusterSpec,
    instances: &[Instance],
    setbacks: &mut Setbacks,
) {
    let for_clients = services::for_clients(owner, CLIENT_PORT);
    setbacks.note(owner.apply::<Service>(&owner.name, for_clients).await);
    setbacks.note(primaries::apply_service(owner, spec).await);
    setbacks.note(apply_studio_service(owner, spec).await);
    setbacks.note(services::apply_headless(owner, &[CLIENT_PORT, PEER_PORT, METRICS_PORT]).await);
    setbacks.note(services::apply_budget(owner, instances).await);
}

async fn apply_studio_service(owner: &Owner, spec: &ClusterSpec) -> Result<()> {
    let name = format!("{}-studio", owner.name);
    if spec.studio.is_none() {
        return owner.remove::<Service>(&name).await;
    }
    let mut studio = services::for_clients(owner, STUDIO_PORT);
    // A login holds for one server.
    studio["spec"]["sessionAffinity"] = json!("ClientIP");
    owner.apply::<Service>(&name, studio).await
}
