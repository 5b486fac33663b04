//! Runs queries on keys, for the commands and for Rust programs.

mod builders;
mod building;
mod cache;
mod directory;
mod execution;
mod keys;
mod owned;
mod parsing;
mod refusals;
mod results;
mod settings;
mod slow_log;
mod tidying;

use ferrokit_module::store::Store;
use ferrokit_module::{Refusal, Result};

pub use self::directory::list;
pub(crate) use self::execution::{Mode, Ready, Request, execute};
pub use self::keys::{copy, create_constraint, delete, drop_constraint};
pub(crate) use self::keys::{require_graph, verify};
pub use self::owned::{Edge, Node, Path, Properties, Value};
pub(crate) use self::refusals::PROPERTY_COUNT;
pub use self::refusals::{Failure, cause_of};
pub use self::results::{Query, QueryResult, explain, query};
pub(crate) use self::settings::Setting;
pub(crate) use self::slow_log::SlowQuery;
use crate::storage::Schemas;

/// What the module keeps in memory for one store.
///
/// A query never waits while it holds one of these locks, and takes no second one.
#[derive(Default)]
pub(crate) struct Graphs {
    pub(crate) settings: settings::Settings,
    pub(crate) slow_log: slow_log::SlowLog,
    builders: builders::Builders,
    cache: cache::Cache,
    directory: directory::Directory,
    schemas: Schemas,
}

impl Graphs {
    pub(crate) fn of(store: &Store) -> Result<&Self> {
        let attached = store.attached::<std::sync::Arc<Self>>().map(AsRef::as_ref);
        attached.ok_or(Refusal::text("ERR the store has no module for graphs"))
    }

    pub(crate) fn configure(&self, parameter: &dyn Fn(&str) -> Option<String>) {
        self.settings.update(parameter);
        self.cache.trim(self.settings.cached_queries_max());
    }

    pub(crate) fn held_bytes(&self) -> u64 {
        self.cache.size().1 as u64
    }

    pub(crate) fn report(&self) -> Vec<(&'static str, u64)> {
        let (count, bytes) = self.cache.size();
        vec![("graph_cached_queries", count as u64), ("graph_cached_bytes", bytes as u64)]
    }
}
