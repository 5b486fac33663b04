//! Streams: XADD, XRANGE, XREADGROUP, XCLAIM and others.
//!
//! For several of these commands, Redis looks at the key before it parses the arguments. The
//! handlers parse first, and look at the key separately only if that fails.

mod arguments;
mod entries;
mod groups;
mod info;
mod pending;
mod producers;
mod read;
mod release;
mod removal;
mod replies;

use ferrokit_server_core::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    entries::declare(commands);
    groups::declare(commands);
    info::declare(commands);
    pending::declare(commands);
    producers::declare(commands);
    read::declare(commands);
    release::declare(commands);
    removal::declare(commands);
}
