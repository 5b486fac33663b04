//! [`Services`]: the rooms that commands act on.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_storage::Host;

use super::builtin;
use super::prefixes::Prefixes;
use super::registry::Registry;
use super::tenancy::{AwakeTenants, Tenancy};
use crate::access::AccessControl;
use crate::clients::Clients;
use crate::cluster::Clustering;
use crate::configuration::config::{Config, Limits};
use crate::configuration::logs::Logs;
use crate::configuration::settings::Settings;
use crate::configuration::settings::shutdown_flags::ShutdownFlags;
use crate::network::listening::Listening;
use crate::persistence::Persistence;
use crate::persistence::opening::Opening;
use crate::pipelines::Pipelines;
use crate::regions::{self, Regions};
use crate::replication::Replication;
use crate::replication::role::Order;
use crate::scripts::{self, Libraries, Scripts};
use crate::statistics::Statistics;
use crate::system::Instance;
use crate::tenants::Catalog;

/// The state of each room that comes before the commands. No room can reach another one through it.
/// Each [tenant](super::tenancy) that is awake has its own.
pub(crate) struct Services {
    pub(crate) host: Host,
    pub(crate) instance: Arc<Instance>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) limits: Limits,
    pub(super) logs: Logs,
    pub(crate) statistics: Arc<Statistics>,
    #[cfg(feature = "opentelemetry")]
    pub(crate) traces: Arc<crate::statistics::traces::Traces>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) clients: Clients,
    pub(crate) persistence: Persistence,
    pub(crate) scripts: Scripts,
    pub(crate) listening: Arc<Listening>,
    pub(crate) replication: Arc<Replication>,
    /// Present in cluster mode.
    pub(crate) cluster: Option<Arc<Clustering>>,
    pub(crate) regions: Regions,
    pub(crate) pipelines: Arc<Pipelines>,
    pub(crate) idle_links: crate::network::outbound::IdleLinks,
    pub(crate) prefixes: Arc<Prefixes>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) tenants: Arc<Catalog>,
    pub(crate) awake_tenants: Arc<AwakeTenants>,
    /// `None` for the default tenant.
    pub(crate) tenancy: Option<Tenancy>,
}

impl AsRef<Store> for Services {
    fn as_ref(&self) -> &Store {
        self.store()
    }
}

impl Services {
    /// The rooms of a server whose engine is not open yet. It gets the commands of `modules`.
    ///
    /// # Errors
    /// `InvalidArgument` for a faulty declaration of a module or of a user.
    pub(crate) fn new(
        host: &Host,
        config: &Config,
        listening: Listening,
        modules: Vec<Module>,
    ) -> Result<Self> {
        regions::options::check_parameters(&config.settings)?;
        let workers = listening.workers();
        let registry = builtin::registry(modules).map_err(|why| Error::invalid("modules", why))?;
        registry.configure_modules(&config.settings);
        let statistics = Arc::new(Statistics::new(workers, registry.entries().len()));
        let clients = Clients::new(workers, &config.settings, &config.limits);
        let prefixes = Arc::<Prefixes>::default();
        prefixes
            .load(&config.settings, workers)
            .map_err(|why| Error::invalid("federation", why))?;
        Ok(Self {
            host: host.clone(),
            instance: Arc::new(Instance::new(&host.env)),
            settings: Arc::clone(&config.settings),
            limits: config.limits,
            logs: config.logs.clone(),
            #[cfg(feature = "opentelemetry")]
            traces: Arc::new(crate::statistics::traces::Traces::start(
                &host.env,
                &config.settings,
            )?),
            access: Arc::new(AccessControl::new(host, &config.settings, registry.catalog())?),
            replication: Arc::new(Replication::new(&host.env, &config.settings, &clients)),
            clients,
            persistence: Persistence::new(host, config, Arc::clone(&statistics))?,
            statistics,
            // The applier runs the scripts that old versions of Redis send.
            scripts: Scripts::new(workers + 1),
            listening: Arc::new(listening),
            cluster: None,
            regions: Regions::default(),
            pipelines: Arc::new(Pipelines::new(&config.settings)?),
            idle_links: Default::default(),
            prefixes,
            registry: Arc::new(registry),
            tenants: Arc::default(),
            awake_tenants: Arc::default(),
            tenancy: None,
        })
    }

    /// Turns cluster mode on. The store then takes no writes until the cluster has given it a duty.
    pub(crate) fn enter_cluster_mode(&mut self) {
        self.replication.role.assign(Order { is_standing_by: true, ..Order::default() });
        self.cluster = Some(Clustering::new(self.listening.workers(), &self.clients).into());
    }

    /// As HELLO and INFO name it.
    pub(super) fn mode(&self) -> &'static str {
        if self.cluster.is_some() { "cluster" } else { "standalone" }
    }

    /// Tells the cluster of changed parameters.
    pub(super) fn announce(&self) {
        if let Some(Ok(agent)) = self.cluster.as_deref().map(Clustering::agent) {
            agent.announce();
        }
    }

    /// Hands over and saves what an orderly end asks for. Returns whether the server may end.
    pub(crate) async fn prepare_shutdown(&self, flags: ShutdownFlags) -> bool {
        if let Some(cluster) = &self.cluster {
            if flags.contains(ShutdownFlags::FAILOVER) || !flags.contains(ShutdownFlags::NOW) {
                cluster.step_down().await;
            }
            let is_careful =
                flags.contains(ShutdownFlags::SAFE) && !flags.contains(ShutdownFlags::FORCE);
            if is_careful && cluster.leads_slots() {
                tracing::error!("the server goes on: no replica has taken its slots");
                return false;
            }
        }
        self.persistence.prepare_shutdown(flags).await
    }

    /// Opens the engine, lets `fill` write to it, and serves it from then on. `finish` runs last, once
    /// the store has its role.
    pub(crate) fn open(
        &self,
        opening: Opening,
        fill: impl FnOnce(&Store) -> Result<()>,
        finish: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.persistence.open(opening, fill, |store| {
            self.host.wait(self.replication.recover(store, &*self.host.fs))?;
            self.host.wait(scripts::reload(&self.scripts, store, &self.host))?;
            self.host.wait(self.tenants.load(store))?;
            self.clients.key_events.observe(&self.settings, store);
            finish()
        })
    }

    /// Redis' data model on the engine.
    #[inline]
    pub(crate) fn store(&self) -> &Store {
        self.persistence.store()
    }

    /// The monotonic clock.
    #[inline]
    pub(crate) fn monotonic(&self) -> Duration {
        self.host.env.clock.monotonic()
    }

    /// Tells the replicas that run Redis of new functions. They have only the default tenant.
    pub(super) fn note_libraries(&self, libraries: &Arc<Libraries>) {
        if self.tenancy.is_none() {
            self.replication.command_streams.note_libraries(libraries);
        }
    }

    /// Tells the store which events are wanted. It is called whenever that has changed.
    pub(super) fn refresh_interest(&self) {
        self.clients.key_events.refresh_interest(&self.settings, self.store());
    }
}
