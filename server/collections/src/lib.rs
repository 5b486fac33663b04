//! Redis' commands on arrays, hashes, lists, sets, sorted sets and streams.
//!
//! Every server has them. They lie outside the core so that the two compile side by side.
//! A file has the declarations of its commands in `declare`, and their handlers below.

#![forbid(unsafe_code)]

mod arguments;
mod arrays;
mod hashes;
mod lists;
mod sets;
mod sort;
mod sorted_sets;
mod streams;

use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::seams::Assembly;
use ferrokit_server_core::commands::tenancy::Scope;

/// Adds the commands to a server.
pub fn install(assembly: &mut Assembly) {
    declare(assembly.commands(Some(Scope::Tenant)));
}

fn declare(commands: &mut Commands) {
    arrays::declare(commands);
    hashes::declare(commands);
    lists::declare(commands);
    sets::declare(commands);
    sort::declare(commands);
    sorted_sets::declare(commands);
    streams::declare(commands);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_names_the_version_that_added_it() {
        let mut commands = Commands::default();
        declare(&mut commands);
        assert!(!commands.entries.is_empty());
        for entry in &commands.entries {
            assert!(entry.since.is_some(), "{}", entry.name);
        }
    }
}
