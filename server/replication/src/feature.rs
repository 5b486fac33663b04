//! How replication plugs into the core.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::Text;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Feature};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::commands::write_stops::{Cause, WriteStop};
use ferrokit_server_core::system::lock;
use ferrokit_server_core::system::pool::Task;

use crate::links::seeding::LogHold;
use crate::links::{self, ReplicationServices};
use crate::parameters::ReplicationSettings;
use crate::state::Replication;
use crate::{commands, info};

/// Adds replication to a server.
pub fn install(assembly: &mut Assembly) -> Arc<Replication> {
    let replication = Arc::new(Replication::new(assembly));
    commands::declare(assembly.commands(Some(Scope::Server)), &replication);
    commands::trim_slots::declare(assembly.commands(Some(Scope::Server)));
    assembly.replica_set = Some(Arc::clone(&replication) as _);
    let feature = Replicating { replication: Arc::clone(&replication), seeded: Mutex::default() };
    assembly.features.push(Arc::new(feature));
    replication
}

struct Replicating {
    replication: Arc<Replication>,
    /// Makes the primary keep its log, from the seeding until the first link.
    seeded: Mutex<Option<LogHold>>,
}

#[async_trait(?Send)]
impl Feature for Replicating {
    fn attach(&self, services: &Services) {
        let Replication { replicas, command_streams, .. } = &*self.replication;
        let pubsub = &services.clients.pubsub;
        let tenant = services.tenant().map(|tenant| &tenant.name);
        pubsub.relay_to(replicas.relay_of(tenant));
        if tenant.is_none() {
            pubsub.relay_clients_to(Arc::clone(command_streams) as _);
        }
    }

    fn held_memory(&self) -> Option<(&'static str, u64)> {
        let extents = self.replication.command_streams.extents();
        Some(("replication", extents.map(|extent| extent.kept_bytes()).sum()))
    }

    fn seed(self: Arc<Self>, server: &Arc<Services>) {
        *lock(&self.seeded) = links::seed(&ReplicationServices::new(server, &self.replication));
    }

    fn load(self: Arc<Self>, server: &Arc<Services>) -> Result<()> {
        links::first_load::run(server, server.store())
    }

    fn start(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        let services = ReplicationServices::new(server, &self.replication);
        let hold = lock(&self.seeded).take();
        server.pool.spawn_blocking(links::ROLE, move |_| links::run(&services, hold)).map(Some)
    }

    fn stop(&self) {
        self.replication.role.stop();
    }

    fn tick(&self) {
        self.replication.counts.tick();
    }

    async fn upkeep(&self, server: &Services) {
        let Replication { stream, replicas, .. } = &*self.replication;
        let is_used = replicas.all().iter().any(|replica| replica.is_ferrokit());
        // An erasure waits until the log is let go.
        let is_erasing = server.tenants.is_erasing.load(Ordering::Relaxed);
        // A replica that is away can have a full sync. Writers have no other way.
        let backlog = match is_erasing || server.store().backlogs().lack_space() {
            true => 0,
            false => server.settings.replication().repl_backlog_size.get(),
        };
        if let Err(error) = stream.upkeep(server.store(), &server.settings, is_used, backlog).await
        {
            tracing::debug!(%error, "the log for replicas moves on later");
        }
    }

    async fn info(&self, cx: &Context<'_>, section: &str, out: &mut Text) {
        match section {
            "replication" => info::replication(cx, &self.replication, out).await,
            "stats" => info::stats(&self.replication, out),
            _ => {}
        }
    }

    fn write_stop(&self, services: &Services) -> Option<WriteStop> {
        let needed = services.settings.min_replicas_to_write.get_unsigned();
        let good = self.replication.good_replicas().filter(|_| !services.role.is_replica())?;
        let reason = "min-replicas-to-write is not reached";
        ((good as u64) < needed).then(|| WriteStop::new(Cause::TooFewReplicas, reason))
    }
}
