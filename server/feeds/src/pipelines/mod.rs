//! [`Pipelines`]: what pipelines are, and what they have done. The room `delivery` runs them.
//!
//! The store has all that must last: the definitions are records, and a position is a consumer
//! group. `docs/design.md` has the design.
//!
//! | module | subject |
//! |---|---|
//! | [`definition`], [`options`] | a pipeline and its stored form; the words that define it |
//! | [`catalog`] | all definitions, and the loops that they must not form |
//! | [`sources`] | the streams that a pipeline reads, and its position in them |
//! | [`histories`] | what makes the ids of its messages unique |
//! | [`transform`] | its function |
//! | [`targets`] | the streams that it writes |
//! | [`status`] | its counters, and why it does not get on |
//! | [`access`] | whether a user may run it |

pub(crate) mod access;
pub(crate) mod catalog;
pub(crate) mod definition;
pub(crate) mod histories;
pub(crate) mod options;
pub(crate) mod sources;
pub(crate) mod status;
pub(crate) mod targets;
pub(crate) mod transform;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use ferrokit_engine::Error;
use ferrokit_protocol::shown;
use ferrokit_redis::{Db, Refusal, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::system::lock;
use ferrokit_server_federation::prefixes::Prefixes;
use ferrokit_sinks::Declaration;

use self::catalog::Catalog;
use self::definition::Definition;
use self::status::Status;
use crate::parameters::{PipelineSettings, parse_sinks};

/// What the commands and the tasks of pipelines share. No lock is held with another.
pub(crate) struct Pipelines {
    pub(crate) prefixes: Arc<Prefixes>,
    /// The destinations outside the server that pipelines may use.
    sinks: Vec<Declaration>,
    /// The definitions, with the version of the records that they were read from.
    cached: Mutex<Option<(u64, Arc<Catalog>)>>,
    statuses: Mutex<BTreeMap<String, Arc<Status>>>,
}

impl Pipelines {
    /// # Errors
    /// `InvalidArgument` if a sink names a file that is missing or wrong.
    pub(crate) fn new(
        settings: &Settings,
        prefixes: Arc<Prefixes>,
    ) -> ferrokit_engine::Result<Self> {
        let sinks = parse_sinks(&settings.pipeline().sinks.get().0)
            .map_err(|why| Error::invalid("pipeline-sinks", why))?;
        for sink in &sinks {
            let faulty = |why| Error::invalid("pipeline-sinks", format!("{}: {why}", sink.name()));
            sink.open().map_err(faulty)?;
        }
        Ok(Self { prefixes, sinks, cached: Mutex::default(), statuses: Mutex::default() })
    }

    /// A pipeline reads and writes only this server's streams.
    pub(crate) fn check_local(&self, services: &Services, definition: &Definition) -> Result<()> {
        let rules = self.prefixes.rules(services);
        let mut keys = definition.targets().map(|target| &target.key).chain([&definition.source]);
        match keys.find(|key| rules.upstream_of(key).is_some()) {
            Some(key) => Err(mistake(format!("the key '{}' lies on an upstream", shown(key)))),
            None => Ok(()),
        }
    }

    pub(crate) fn sink(&self, name: &str) -> Option<&Declaration> {
        self.sinks.iter().find(|sink| sink.name() == name)
    }

    /// Whether the consumers of its destination each get only some keys.
    pub(crate) fn is_partitioned(&self, definition: &Definition) -> bool {
        definition.sink().and_then(|name| self.sink(name)).is_some_and(Declaration::is_partitioned)
    }

    /// The definitions, as a view of the store sees them.
    pub(crate) async fn catalog(&self, db: &mut Db<'_>) -> Result<Arc<Catalog>> {
        let version = db.records_version();
        let cached = lock(&self.cached).clone().filter(|(known, _)| Some(*known) == version);
        if let Some((_, catalog)) = cached {
            return Ok(catalog);
        }
        let catalog = Arc::new(Catalog::of(&db.records().await?)?);
        *lock(&self.cached) = version.map(|version| (version, Arc::clone(&catalog)));
        Ok(catalog)
    }

    pub(crate) fn status(&self, name: &str) -> Arc<Status> {
        Arc::clone(lock(&self.statuses).entry(name.to_owned()).or_default())
    }

    /// By name.
    pub(crate) fn statuses(&self) -> BTreeMap<String, Arc<Status>> {
        lock(&self.statuses).clone()
    }

    pub(crate) fn retain_statuses(&self, is_kept: impl Fn(&str) -> bool) {
        lock(&self.statuses).retain(|name, _| is_kept(name));
    }
}

/// A refusal with the code `ERR`.
pub(crate) fn mistake(text: impl std::fmt::Display) -> Refusal {
    Refusal::Text(format!("ERR {text}").into())
}
