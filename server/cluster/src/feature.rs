//! How cluster mode plugs into the core.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use ferrokit_engine::{Error, Result};
use ferrokit_protocol::SlotSet;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::{Text, sum};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Feature};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::commands::write_stops::{Cause, WriteStop};
use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::value::Problem;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::system::pool::Task;
use ferrokit_server_regions::state::Regions;
use ferrokit_server_replication::state::Replication;
use ferrokit_server_replication::state::role::Order;
use ferrokit_slots::Gate;
use tokio::sync::oneshot;

use crate::agent::{self, ClusterServices, Preparation};
use crate::commands::{self, Mode};
use crate::state::Clustering;
use crate::state::sharding::OwnShard;

/// A new gate, if the server is to run in cluster mode.
pub fn gate(assembly: &Assembly) -> Option<Arc<Gate>> {
    let is_on = assembly.is_listening && assembly.settings.cluster_enabled.get();
    is_on.then(|| Arc::new(Gate::new(assembly.workers)))
}

/// Adds the commands of a cluster to a server. With a [`gate`] it turns cluster mode on.
pub fn install(
    assembly: &mut Assembly,
    gate: Option<Arc<Gate>>,
    replication: &Arc<Replication>,
    regions: Arc<Regions>,
) -> Option<Arc<Clustering>> {
    let cluster =
        gate.map(|gate| Arc::new(Clustering::new(gate, Arc::clone(replication), regions)));
    commands::declare(assembly.commands(Some(Scope::Server)), &Mode(cluster.clone()));
    let cluster = cluster?;
    // The store takes no writes until the cluster has given it a duty.
    replication.role.assign(Order { is_standing_by: true, ..Order::default() });
    replication.hooks.shard.get_or_init(|| Arc::downgrade(&cluster) as _);
    assembly.router = Some(Arc::clone(&cluster) as _);
    assembly.features.push(Arc::new(ClusterMode {
        cluster: Arc::clone(&cluster),
        has_free_port: assembly.has_free_port,
        stage: Mutex::default(),
    }));
    Some(cluster)
}

struct ClusterMode {
    cluster: Arc<Clustering>,
    has_free_port: bool,
    stage: Mutex<Stage>,
}

#[derive(Default)]
enum Stage {
    #[default]
    Off,
    Listening(Preparation),
    Running(Task),
}

#[async_trait(?Send)]
impl Feature for ClusterMode {
    fn attach(&self, services: &Services) {
        let tenant = services.tenant().map(|tenant| &tenant.name);
        services.clients.pubsub.broadcast_by(self.cluster.broadcast_of(tenant));
    }

    fn listen(&self, server: &Arc<Services>) -> Result<()> {
        *lock(&self.stage) = Stage::Listening(Preparation::new(server, self.has_free_port)?);
        Ok(())
    }

    fn prepare(self: Arc<Self>, services: &Arc<Services>) -> Result<()> {
        services.store().set_sharding(Arc::new(OwnShard(Arc::clone(&self.cluster.gate))));
        Ok(())
    }

    fn start(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        let failed = |error| Error::io("server.start", error);
        let mut stage = lock(&self.stage);
        let Stage::Listening(preparation) = std::mem::take(&mut *stage) else { return Ok(None) };
        let (report, started) = oneshot::channel();
        let services = ClusterServices::new(server, &self.cluster);
        let work = move |stop| agent::run(&services, &preparation, &stop, report);
        *stage = Stage::Running(server.pool.spawn_blocking(agent::LANE, work)?);
        drop(stage);
        let ended = |_| failed(std::io::Error::other("the thread of the cluster has ended"));
        started.blocking_recv().map_err(ended)?.map(|()| None)
    }

    /// The agent ends before replication lets the replicas go, so that they stay candidates.
    fn stop(&self) {
        let Stage::Running(agent) = std::mem::take(&mut *lock(&self.stage)) else { return };
        ferrokit_engine::block_on(agent.finish());
    }

    async fn upkeep(&self, server: &Services) {
        self.cluster.keys.upkeep(server.store()).await;
    }

    fn reconfigure(&self, _: &Services, subsystem: Subsystem) -> Result<(), Problem> {
        if matches!(subsystem, Subsystem::Router | Subsystem::Port | Subsystem::TlsPort)
            && let Ok(agent) = self.cluster.agent()
        {
            agent.announce();
        }
        Ok(())
    }

    async fn info(&self, cx: &Context<'_>, section: &str, out: &mut Text) {
        if section == "cluster" {
            let status = self.cluster.status(cx.services);
            status.into_iter().for_each(|(name, value)| out.field(name, value));
            out.field("cluster_forwarded_requests", sum(cx, |it| &it.forwarded));
        }
    }

    fn reset_statistics(&self) {
        self.cluster.usage.reset(&SlotSet::all());
    }

    fn write_stop(&self, services: &Services) -> Option<WriteStop> {
        let is_down = !self.cluster.is_ok(&services.settings, services.monotonic());
        is_down.then(|| WriteStop::new(Cause::ClusterDown, "the cluster is down"))
    }
}
