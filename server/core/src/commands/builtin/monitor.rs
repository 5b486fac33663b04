//! MONITOR: makes a client receive the commands that the server runs.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_redis::Refusal;

use crate::clients::client::ClientFlags;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group
        .immediate("monitor", Exactly(1), monitor)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows every command that any client sends, as it arrives.")
        .since("1.0.0");
}

/// MONITOR. As in Redis, a client that is a monitor already gets no answer.
fn monitor(cx: &mut Context<'_>) -> Outcome {
    if cx.origin.is_in_transaction() {
        return Err(Refusal::text("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    let client = &cx.session.client;
    if client.is(ClientFlags::MONITOR) {
        return Ok(());
    }
    cx.services.clients.monitors.add(client);
    cx.reply.ok();
    Ok(())
}
