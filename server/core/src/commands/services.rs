//! [`Services`]: the rooms that commands act on.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_storage::Host;
use ferrokit_work::{Allowance, Share, Urgency};

use super::builtin;
use super::registry::Registry;
use super::seams::{Assembly, Feature, NewRules, ReplicaSet, RoleFlags, Router, RulesVersion};
use super::tenancy::{AwakeTenants, Tenancy};
use crate::access::AccessControl;
use crate::clients::Clients;
use crate::clients::pause::Pause;
use crate::commands::seams::Program;
use crate::configuration::config::{Config, Limits};
use crate::configuration::logs::Logs;
use crate::configuration::settings::Settings;
use crate::configuration::settings::shutdown_flags::ShutdownFlags;
use crate::network::listening::Listening;
use crate::persistence::Persistence;
use crate::persistence::opening::Opening;
use crate::scripts::{self, Libraries, Scripts};
use crate::statistics::Statistics;
use crate::system::Instance;
use crate::system::pool::Pool;
use crate::tenants::Catalog;
use crate::tenants::heaviness::Heaviness;

/// So many large queries of a tenant run at once, for each worker.
const LARGE_TURNS_PER_WORKER: usize = 2;

/// What the commands of one [tenant](super::tenancy) act on: the state of each room that comes before
/// them. No room can reach another one through it.
pub struct Services {
    pub(super) shared: Shared,
    pub settings: Arc<Settings>,
    pub statistics: Arc<Statistics>,
    pub clients: Clients,
    pub persistence: Persistence,
    pub scripts: Scripts,
    /// What its clients have reserved of `request-max-memory`.
    pub memory: Arc<Share>,
    pub(crate) heaviness: Heaviness,
    pub(crate) idle_links: crate::network::outbound::IdleLinks,
    /// `None` for the default tenant.
    pub tenancy: Option<Tenancy>,
}

/// What all tenants of a server have in common.
#[derive(Clone)]
pub struct Shared {
    pub host: Host,
    pub pool: Arc<Pool>,
    pub request_memory: Arc<ferrokit_work::Pool>,
    script_memory: Arc<ferrokit_work::Pool>,
    tracking_memory: Arc<ferrokit_work::Pool>,
    pub urgencies: Arc<Urgencies>,
    pub instance: Arc<Instance>,
    pub limits: Limits,
    pub(super) logs: Logs,
    #[cfg(feature = "opentelemetry")]
    pub(crate) traces: Arc<crate::statistics::traces::Traces>,
    pub access: Arc<AccessControl>,
    pub listening: Arc<Listening>,
    pub registry: Arc<Registry>,
    pub tenants: Arc<Catalog>,
    pub awake_tenants: Arc<AwakeTenants>,
    pause: Arc<Pause>,
    pub role: Arc<RoleFlags>,
    pub features: Arc<[Arc<dyn Feature>]>,
    pub router: Option<Arc<dyn Router>>,
    pub new_rules: Option<NewRules>,
    pub rules_version: Arc<RulesVersion>,
    pub replica_set: Option<Arc<dyn ReplicaSet>>,
}

impl Shared {
    /// The workers that accept connections, and the express worker.
    pub fn all_workers(&self) -> usize {
        self.listening.workers() + 1
    }
}

/// What the [long commands](super::supervision) of all tenants must not hold up.
#[derive(Default)]
pub struct Urgencies {
    pub shutdown: Urgency,
    pub change_of_role: Urgency,
}

/// Keeps the requests within what the rest of the process leaves of the budget. A limit that was given
/// stays as it is.
fn gauge_of_budget(settings: Arc<Settings>) -> ferrokit_work::Gauge {
    Box::new(move |wanted| crate::system::room::room_bytes(settings.budget_of_requests()?, wanted))
}

/// The memory for one kind of table, which each tenant has.
fn pool_of_tables(settings: &Settings, bytes_max: usize) -> Arc<ferrokit_work::Pool> {
    let pool = ferrokit_work::Pool::new(0);
    pool.set_limit(settings.small_part_of_budget().min(bytes_max));
    pool
}

impl Deref for Services {
    type Target = Shared;

    #[inline]
    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl AsRef<Store> for Services {
    fn as_ref(&self) -> &Store {
        self.store()
    }
}

impl Services {
    /// The default tenant of a server whose engine is not open yet. It gets the commands of `modules`.
    ///
    /// # Errors
    /// `InvalidArgument` for a faulty declaration of a module or of a user.
    pub fn new(
        assembly: Assembly,
        config: &Config,
        listening: Listening,
        modules: Vec<Module>,
    ) -> Result<Arc<Self>> {
        let Assembly { host, settings, workers, commands, .. } = assembly;
        let registry =
            builtin::registry(commands, modules).map_err(|why| Error::invalid("modules", why))?;
        registry.configure_modules(&settings);
        let statistics = Arc::new(Statistics::new(workers, registry.entries().len()));
        let shared = Shared {
            pool: Arc::new(Pool::new(&host.env, listening.workers())),
            request_memory: ferrokit_work::Pool::new(LARGE_TURNS_PER_WORKER * listening.workers()),
            script_memory: pool_of_tables(&settings, crate::scripts::cache::BYTES_MAX),
            tracking_memory: pool_of_tables(&settings, crate::clients::tracking::TABLE_BYTES_MAX),
            urgencies: Arc::default(),
            instance: Arc::new(Instance::new(&host.env)),
            limits: config.limits,
            logs: config.logs.clone(),
            #[cfg(feature = "opentelemetry")]
            traces: Arc::new(crate::statistics::traces::Traces::start(&host.env, &settings)?),
            access: Arc::new(AccessControl::new(&host, &settings, registry.catalog())?),
            listening: Arc::new(listening),
            registry: Arc::new(registry),
            tenants: Arc::default(),
            awake_tenants: Arc::default(),
            pause: assembly.pause,
            role: assembly.role,
            features: assembly.features.into(),
            router: assembly.router,
            new_rules: assembly.new_rules,
            rules_version: assembly.rules_version,
            replica_set: assembly.replica_set,
            host,
        };
        let persistence =
            Persistence::new(&shared.host, &shared.pool, config, Arc::clone(&statistics))?;
        let services = Self::of_tenant(shared, settings, statistics, persistence, None);
        services.request_memory.set_gauge(gauge_of_budget(Arc::clone(&services.settings)));
        services.apply_request_memory();
        Ok(services)
    }

    /// The same for a tool that listens nowhere.
    pub fn offline(
        host: &Host,
        config: &Config,
        program: &dyn Program,
        modules: Vec<Module>,
    ) -> Result<Arc<Self>> {
        let mut assembly = Assembly::new(host, &config.settings, 1);
        program.install(&mut assembly)?;
        Self::new(assembly, config, Listening::nowhere(1), modules)
    }

    /// Builds the services of any tenant, the default one included.
    pub fn of_tenant(
        shared: Shared,
        settings: Arc<Settings>,
        statistics: Arc<Statistics>,
        persistence: Persistence,
        tenancy: Option<Tenancy>,
    ) -> Arc<Self> {
        let workers = shared.all_workers();
        let pause = Arc::clone(&shared.pause);
        let for_tracking = Allowance::within(&shared.tracking_memory);
        // The applier runs the scripts that old versions of Redis send.
        let appliers = usize::from(tenancy.is_none());
        let services = Arc::new(Self {
            clients: Clients {
                pause,
                ..Clients::new(workers, &settings, &shared.limits, for_tracking)
            },
            scripts: Scripts::new(workers + appliers, Allowance::within(&shared.script_memory)),
            memory: shared.request_memory.new_share(),
            heaviness: Heaviness::default(),
            idle_links: Default::default(),
            shared,
            settings,
            statistics,
            persistence,
            tenancy,
        });
        services.features.iter().for_each(|feature| feature.attach(&services));
        services
    }

    /// A tenant that is idle would otherwise keep what others have come to need.
    pub(crate) fn trim_tables_of_all_tenants(&self) {
        let is_half_full =
            |pool: &ferrokit_work::Pool| pool.limit().is_some_and(|all| pool.reserved() > all / 2);
        if !is_half_full(&self.script_memory) && !is_half_full(&self.tracking_memory) {
            return;
        }
        let tenants = self.awake_tenants.all();
        for services in tenants.iter().map(|it| &**it).chain([self]) {
            services.scripts.cache.give_way();
            services.clients.tracking.give_way();
        }
    }

    /// As HELLO and INFO name it.
    pub fn mode(&self) -> &'static str {
        if self.router.is_some() { "cluster" } else { "standalone" }
    }

    /// Hands over and saves what an orderly end asks for. Returns whether the server may end.
    pub async fn prepare_shutdown(&self, flags: ShutdownFlags) -> bool {
        let _urge = self.urgencies.shutdown.urge();
        if let Some(router) = &self.router
            && !router.hand_over(flags).await
        {
            return false;
        }
        self.persistence.prepare_shutdown(flags).await
    }

    /// Opens the engine, and serves it from then on.
    pub fn open(self: &Arc<Self>, opening: Opening) -> Result<()> {
        self.features.iter().cloned().for_each(|feature| feature.seed(self));
        let load = |_: &Store| self.features.iter().cloned().try_for_each(|it| it.load(self));
        self.persistence.open(opening, load, |store| {
            match &self.replica_set {
                Some(replica_set) => self.host.wait(replica_set.recover(self))?,
                None => self.host.wait(store.become_primary()),
            }
            self.host.wait(self.tenants.load(store))?;
            self.host.wait(self.reload_libraries())?;
            self.prepare()
        })
    }

    /// The last step before the store of any tenant is served.
    pub fn prepare(self: &Arc<Self>) -> Result<()> {
        self.clients.key_events.observe(&self.settings, self.store());
        self.features.iter().cloned().try_for_each(|feature| feature.prepare(self))
    }

    /// Redis' data model on the engine.
    #[inline]
    pub fn store(&self) -> &Store {
        self.persistence.store()
    }

    /// The monotonic clock.
    #[inline]
    pub fn monotonic(&self) -> Duration {
        self.host.env.clock.monotonic()
    }

    /// Compiles the libraries of functions that the store has now.
    pub async fn reload_libraries(&self) -> Result<()> {
        scripts::reload(&self.scripts, self.store(), &self.host).await
    }

    /// Tells the replicas that run Redis of new functions. They have only the default tenant.
    pub fn note_libraries(&self, libraries: &Arc<Libraries>) {
        if let Some(replica_set) = self.replica_set.as_ref().filter(|_| self.tenancy.is_none()) {
            replica_set.note_libraries(libraries);
        }
    }

    pub(super) fn apply_request_memory(&self) {
        let bytes = self.server().settings.request_max_memory.get();
        self.request_memory.set_limit(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// Tells the store which events are wanted. It is called whenever that has changed.
    pub(super) fn refresh_interest(&self) {
        self.clients.key_events.refresh_interest(&self.settings, self.store());
    }
}

/// The services of the default tenant with the state of a feature, for the tasks of that feature.
pub struct ServicesWith<S> {
    pub core: Arc<Services>,
    pub state: Arc<S>,
}

impl<S> ServicesWith<S> {
    pub fn new(server: &Arc<Services>, state: &Arc<S>) -> Arc<Self> {
        Arc::new(Self { core: Arc::clone(server), state: Arc::clone(state) })
    }
}

impl<S> Deref for ServicesWith<S> {
    type Target = Arc<Services>;

    fn deref(&self) -> &Arc<Services> {
        &self.core
    }
}
