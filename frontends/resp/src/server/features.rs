//! [`AllFeatures`]: what `ferrokit-server` adds to the core.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_module::Module;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::registry::Registry;
use ferrokit_server_core::commands::seams::{Assembly, Program};
use ferrokit_server_core::configuration::config::Config;
use ferrokit_storage::sim::SimMachine;

use crate::bundled::bundled_beside;

/// The features of one server.
#[derive(Default)]
pub(crate) struct AllFeatures {
    /// Each makes an instance of a module for a tenant.
    modules: Vec<fn() -> Module>,
    #[cfg(feature = "studio")]
    pub(super) studio: Arc<super::studio::StudioFeature>,
}

impl AllFeatures {
    /// For a program that adds these modules.
    pub(crate) fn beside(added: &[Module]) -> Self {
        Self {
            modules: bundled_beside(added),
            #[cfg(feature = "studio")]
            studio: Arc::default(),
        }
    }
}

impl Program for AllFeatures {
    fn name(&self) -> &'static str {
        "ferrokit-server"
    }

    fn help(&self) -> String {
        format!("{}\n{}", crate::cli::command().render_long_help(), super::program::list_tools())
    }

    fn install(&self, assembly: &mut Assembly) -> Result<()> {
        ferrokit_server_collections::install(assembly);
        let prefixes = ferrokit_server_federation::install(assembly)?;
        let replication = ferrokit_server_replication::install(assembly);
        let gate = ferrokit_server_cluster::gate(assembly);
        let regions =
            ferrokit_server_regions::install(assembly, &replication, &prefixes, gate.clone())?;
        let cluster = ferrokit_server_cluster::install(assembly, gate, &replication, regions);
        ferrokit_server_feeds::install(
            assembly,
            Arc::clone(&replication),
            cluster.clone(),
            Arc::clone(&prefixes),
        )?;
        let modules = self.modules.clone();
        ferrokit_server_tenants::install(assembly, replication, cluster, prefixes, modules);
        #[cfg(feature = "studio")]
        assembly.features.push(Arc::clone(&self.studio) as _);
        Ok(())
    }
}

/// The commands of a server with these modules.
pub(crate) fn registry(modules: Vec<Module>) -> Arc<Registry> {
    let host = SimMachine::new(1).host();
    let services = Services::offline(&host, &Config::default(), &AllFeatures::default(), modules);
    Arc::clone(&services.expect("the server's own declarations are sound").registry)
}

#[cfg(test)]
mod tests {
    use ferrokit_module::Flags;
    use ferrokit_server_core::commands::tenancy::Scope;

    use super::*;

    #[test]
    fn each_command_is_found_by_its_name_and_its_number() {
        let registry = registry(Vec::new());
        for entry in registry.entries() {
            let found = registry.by_full_name(entry.name.to_ascii_uppercase().as_bytes());
            assert_eq!(found.map(|it| it.name), Some(entry.name));
            assert_eq!(registry.by_number(entry.number).name, entry.name);
        }
    }

    #[test]
    fn each_command_declares_what_it_is_to_a_tenant() {
        let registry = registry(Vec::new());
        let undeclared = registry.entries().iter().filter(|it| it.scope.is_none());
        assert_eq!(Vec::from_iter(undeclared.map(|it| it.name)), [""; 0]);
    }

    /// Before you add one, make sure that its handler uses only what the tenant has of its own.
    #[test]
    fn tenants_may_run_only_these_administrative_commands() {
        let known = "cdc. client|kill client|list client|unblock commandlog| config|get \
            config|resetstat config|set debug hotkeys| latency| module|list monitor operation| \
            pfdebug pfselftest slowlog|";
        for entry in registry(Vec::new()).entries() {
            let is_open = entry.scope == Some(Scope::Tenant) && entry.flags.contains(Flags::ADMIN);
            let is_known = known.split(' ').any(|start| entry.name.starts_with(start));
            assert!(!is_open || is_known, "{}", entry.name);
        }
    }
}
