//! [`Services`]: the rooms that commands act on.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_storage::Host;

use super::builtin;
use super::registry::Registry;
use crate::access::AccessControl;
use crate::clients::Clients;
use crate::configuration::config::{Config, Limits};
use crate::configuration::logs::Logs;
use crate::configuration::settings::Settings;
use crate::network::listening::Listening;
use crate::persistence::Persistence;
use crate::persistence::opening::Opening;
use crate::scripts::{self, Scripts};
use crate::statistics::Statistics;
use crate::system::Instance;

/// The state of each room that comes before the commands. No room can reach another one through it.
pub(crate) struct Services {
    pub(crate) host: Host,
    pub(crate) instance: Instance,
    pub(crate) settings: Arc<Settings>,
    pub(crate) limits: Limits,
    pub(super) logs: Logs,
    pub(crate) statistics: Arc<Statistics>,
    pub(crate) access: AccessControl,
    pub(crate) clients: Clients,
    pub(crate) persistence: Persistence,
    pub(crate) scripts: Scripts,
    pub(crate) listening: Listening,
    pub(crate) registry: Registry,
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
        let workers = listening.workers();
        let registry = builtin::registry(modules).map_err(|why| Error::invalid("modules", why))?;
        let statistics = Arc::new(Statistics::new(workers, registry.entries().len()));
        Ok(Self {
            host: host.clone(),
            instance: Instance::new(&host.env),
            settings: Arc::clone(&config.settings),
            limits: config.limits,
            logs: config.logs.clone(),
            access: AccessControl::new(host, &config.settings, registry.catalog())?,
            clients: Clients::new(workers, &config.settings, &config.limits),
            persistence: Persistence::new(host, config, Arc::clone(&statistics))?,
            statistics,
            scripts: Scripts::new(workers),
            listening,
            registry,
        })
    }

    /// Opens the engine, and serves it from then on.
    pub(crate) fn open(&self, opening: Opening) -> Result<()> {
        self.persistence.open(opening, |store| {
            scripts::recover(&self.scripts, store, &self.host)?;
            self.clients.key_events.observe(&self.settings, store);
            Ok(())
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

    /// Tells the store which events are wanted. It is called whenever that has changed.
    pub(super) fn refresh_interest(&self) {
        self.clients.key_events.refresh_interest(&self.settings, self.store());
    }
}
