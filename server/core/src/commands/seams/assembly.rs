//! [`Program`] and [`Assembly`]: how a server gets its features.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::Host;

use super::{Feature, NewRules, ReplicaSet, RoleFlags, Router, RulesVersion};
use crate::clients::pause::Pause;
use crate::commands::declaring::Commands;
use crate::commands::tenancy::Scope;
use crate::configuration::settings::Settings;

/// A choice of features.
pub trait Program {
    /// The name of its executable.
    fn name(&self) -> &'static str;

    /// What `--help` shows.
    fn help(&self) -> String;

    /// Adds the features to one server.
    fn install(&self, assembly: &mut Assembly) -> Result<()>;
}

/// A server to which features are being added.
pub struct Assembly {
    pub host: Host,
    pub settings: Arc<Settings>,
    /// The express worker included.
    pub workers: usize,
    /// False in a tool that only runs commands on a store.
    pub is_listening: bool,
    /// The server has chosen its port itself.
    pub has_free_port: bool,
    pub pause: Arc<Pause>,
    pub role: Arc<RoleFlags>,
    pub commands: Commands,
    /// They start in this order, and stop in the opposite one.
    pub features: Vec<Arc<dyn Feature>>,
    pub router: Option<Arc<dyn Router>>,
    pub new_rules: Option<NewRules>,
    pub rules_version: Arc<RulesVersion>,
    pub replica_set: Option<Arc<dyn ReplicaSet>>,
}

impl Assembly {
    /// The core alone, with so many workers that accept connections.
    pub fn new(host: &Host, settings: &Arc<Settings>, workers: usize) -> Self {
        Self {
            host: host.clone(),
            settings: Arc::clone(settings),
            workers: workers + 1,
            is_listening: false,
            has_free_port: false,
            pause: Arc::default(),
            role: Arc::default(),
            commands: Commands::default(),
            features: Vec::new(),
            router: None,
            new_rules: None,
            rules_version: Arc::default(),
            replica_set: None,
        }
    }

    /// Where a feature declares commands of this scope. With `None`, each command names its own.
    pub fn commands(&mut self, scope: Option<Scope>) -> &mut Commands {
        self.commands.scope = scope;
        &mut self.commands
    }
}
