//! The server's own commands, one file for each group. Those on collections have a crate of their own.
//!
//! A file has the declarations of its commands in `declare`, and their handlers below. A new
//! command touches nothing else.

mod acl;
pub mod arguments;
mod bitmaps;
mod bounded_counters;
mod client;
mod command;
mod compaction;
mod config;
pub mod connection;
mod counters;
mod databases;
mod debug;
pub mod expire_time;
mod expiry;
mod functions;
pub mod help;
mod hot_keys;
mod hyperloglog;
pub mod info;
mod keys;
mod keyspace;
mod latency;
mod lcs;
mod memory;
mod migrate;
mod modules;
mod monitor;
mod object;
mod operations;
mod payloads;
mod pubsub;
mod redirections;
mod saves;
pub mod scan;
mod scripting;
mod server;
mod slow_log;
mod strings;
mod transactions;
pub mod waiting;

pub(crate) use info::fields::InfoFields;

use ferrokit_module::Module;

use super::declaring::Commands;
use super::registry::Registry;
use super::tenancy::Scope;

type Declare = fn(&mut Commands);

/// Each file, with what its commands are to a tenant. With `None`, each command says that itself.
const GROUPS: &[(Declare, Option<Scope>)] = &[
    (acl::declare, None),
    (bitmaps::declare, Some(Scope::Tenant)),
    (bounded_counters::declare, Some(Scope::Tenant)),
    (client::declare, None),
    (command::declare, Some(Scope::Tenant)),
    (compaction::declare, Some(Scope::Server)),
    (config::declare, None),
    (connection::declare, Some(Scope::Tenant)),
    (counters::declare, Some(Scope::Tenant)),
    (databases::declare, Some(Scope::Tenant)),
    (debug::declare, Some(Scope::Tenant)),
    (expiry::declare, Some(Scope::Tenant)),
    (functions::declare, Some(Scope::Tenant)),
    (hot_keys::declare, Some(Scope::Tenant)),
    (hyperloglog::declare, Some(Scope::Tenant)),
    (info::declare, Some(Scope::Tenant)),
    (keys::declare, Some(Scope::Tenant)),
    (keyspace::declare, Some(Scope::Tenant)),
    (latency::declare, Some(Scope::Tenant)),
    (lcs::declare, Some(Scope::Tenant)),
    (memory::declare, None),
    (migrate::declare, Some(Scope::Server)),
    (modules::declare, None),
    (monitor::declare, Some(Scope::Tenant)),
    (object::declare, Some(Scope::Tenant)),
    (operations::declare, Some(Scope::Tenant)),
    (payloads::declare, Some(Scope::Tenant)),
    (pubsub::declare, Some(Scope::Tenant)),
    (redirections::declare, Some(Scope::Tenant)),
    (saves::declare, None),
    (scan::declare, Some(Scope::Tenant)),
    (scripting::declare, Some(Scope::Tenant)),
    (server::declare, Some(Scope::Tenant)),
    (slow_log::declare, Some(Scope::Tenant)),
    (strings::declare, Some(Scope::Tenant)),
    (transactions::declare, Some(Scope::Tenant)),
];

/// The registry of a server that has these commands and modules beside its own commands.
///
/// # Errors
/// The first faulty declaration, in words.
pub(super) fn registry(mut commands: Commands, modules: Vec<Module>) -> Result<Registry, String> {
    for (declare, scope) in GROUPS {
        commands.scope = *scope;
        declare(&mut commands);
    }
    Registry::new(commands, vec![ferrokit_geo::module()], modules, help::show)
}
