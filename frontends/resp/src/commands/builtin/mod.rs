//! The server's own commands, one file for each group.
//!
//! A file has the declarations of its commands in `declare`, and their handlers below. A new
//! command touches nothing else.

mod acl;
mod arguments;
mod arrays;
mod bitmaps;
mod bounded_counters;
mod client;
mod cluster;
mod command;
mod config;
mod connection;
mod counters;
mod databases;
mod debug;
mod expire_time;
mod expiry;
mod feeds;
mod functions;
mod hashes;
mod help;
mod hot_keys;
mod hyperloglog;
mod info;
mod keys;
mod keyspace;
mod latency;
mod lcs;
mod lists;
mod memory;
mod migrate;
mod modules;
mod monitor;
mod object;
mod payloads;
mod pipelines;
mod pubsub;
mod regions;
mod replication;
mod saves;
mod scan;
mod scripting;
mod server;
mod sets;
mod slow_log;
mod sort;
mod sorted_sets;
mod streams;
mod strings;
mod tenants;
mod transactions;
mod trim_slots;
mod waiting;

pub(crate) use info::fields::InfoFields;

use ferrokit_module::Module;

use super::declaring::Commands;
use super::registry::Registry;
use super::tenancy::Scope;

type Declare = fn(&mut Commands);

/// Each file, with what its commands are to a tenant. With `None`, each command says that itself.
const GROUPS: &[(Declare, Option<Scope>)] = &[
    (acl::declare, None),
    (arrays::declare, Some(Scope::Tenant)),
    (bitmaps::declare, Some(Scope::Tenant)),
    (bounded_counters::declare, Some(Scope::Tenant)),
    (client::declare, None),
    (cluster::declare, None),
    (command::declare, Some(Scope::Tenant)),
    (config::declare, None),
    (connection::declare, Some(Scope::Tenant)),
    (counters::declare, Some(Scope::Tenant)),
    (databases::declare, Some(Scope::Tenant)),
    (debug::declare, Some(Scope::Tenant)),
    (expiry::declare, Some(Scope::Tenant)),
    (feeds::declare, Some(Scope::Tenant)),
    (functions::declare, Some(Scope::Tenant)),
    (hashes::declare, Some(Scope::Tenant)),
    (hot_keys::declare, Some(Scope::Tenant)),
    (hyperloglog::declare, Some(Scope::Tenant)),
    (info::declare, Some(Scope::Tenant)),
    (keys::declare, Some(Scope::Tenant)),
    (keyspace::declare, Some(Scope::Tenant)),
    (latency::declare, Some(Scope::Tenant)),
    (lcs::declare, Some(Scope::Tenant)),
    (lists::declare, Some(Scope::Tenant)),
    (memory::declare, None),
    (migrate::declare, Some(Scope::Server)),
    (modules::declare, None),
    (monitor::declare, Some(Scope::Tenant)),
    (object::declare, Some(Scope::Tenant)),
    (payloads::declare, Some(Scope::Tenant)),
    (pipelines::declare, Some(Scope::Server)),
    (pubsub::declare, Some(Scope::Tenant)),
    (regions::declare, Some(Scope::Server)),
    (replication::declare, None),
    (saves::declare, None),
    (scan::declare, Some(Scope::Tenant)),
    (scripting::declare, Some(Scope::Tenant)),
    (server::declare, Some(Scope::Tenant)),
    (sets::declare, Some(Scope::Tenant)),
    (slow_log::declare, Some(Scope::Tenant)),
    (sort::declare, Some(Scope::Tenant)),
    (sorted_sets::declare, Some(Scope::Tenant)),
    (streams::declare, Some(Scope::Tenant)),
    (strings::declare, Some(Scope::Tenant)),
    (tenants::declare, Some(Scope::Server)),
    (transactions::declare, Some(Scope::Tenant)),
    (trim_slots::declare, Some(Scope::Server)),
];

/// The registry of a server that has these modules beside its own commands.
///
/// # Errors
/// The first faulty declaration, in words.
pub(super) fn registry(modules: Vec<Module>) -> Result<Registry, String> {
    let mut commands = Commands::default();
    for (declare, scope) in GROUPS {
        commands.scope = *scope;
        declare(&mut commands);
    }
    Registry::new(commands, vec![ferrokit_geo::module()], modules, help::show)
}

/// The names of the commands and subcommands that every server has.
pub(crate) fn names() -> Vec<&'static str> {
    let registry =
        registry(super::with_bundled(Vec::new())).expect("the server's own declarations are sound");
    registry.entries().iter().map(|entry| entry.name).collect()
}

#[cfg(test)]
mod tests {
    use ferrokit_module::Flags;

    use super::*;

    #[test]
    fn each_command_declares_what_it_is_to_a_tenant() {
        let registry = registry(Vec::new()).unwrap();
        let undeclared = registry.entries().iter().filter(|it| it.scope.is_none());
        assert_eq!(Vec::from_iter(undeclared.map(|it| it.name)), [""; 0]);
    }

    /// Before you add one, make sure that its handler uses only what the tenant has of its own.
    #[test]
    fn tenants_may_run_only_these_administrative_commands() {
        let known = "cdc. client|kill client|list client|unblock commandlog| config|get \
            config|resetstat config|set debug hotkeys| latency| module|list monitor pfdebug pfselftest slowlog|";
        for entry in registry(Vec::new()).unwrap().entries() {
            let is_open = entry.scope == Some(Scope::Tenant) && entry.flags.contains(Flags::ADMIN);
            let is_known = known.split(' ').any(|start| entry.name.starts_with(start));
            assert!(!is_open || is_known, "{}", entry.name);
        }
    }
}
