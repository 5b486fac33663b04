//! The commands of clients that follow redirections.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome};

use crate::clients::client::ClientFlags;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::seams::UNROUTED;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("cluster", Categories::CONNECTION).since("3.0.0");
    group
        .immediate("asking", Exactly(1), asking)
        .flags(Flags::FAST)
        .summary("Announces that the next command follows an -ASK redirection.")
        .complexity("O(1)");
    group
        .immediate("readonly", Exactly(1), |cx| set_read_only(cx, true))
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .summary("Allows reads on this connection to a replica of a cluster.")
        .complexity("O(1)");
    group
        .immediate("readwrite", Exactly(1), |cx| set_read_only(cx, false))
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .summary("Takes back what READONLY allowed.")
        .complexity("O(1)");
}

/// A new owner holds requests until the switch, so it needs no announcement.
fn asking(cx: &mut Context<'_>) -> Outcome {
    cx.services.router.as_ref().ok_or(UNROUTED)?;
    cx.reply.ok();
    Ok(())
}

fn set_read_only(cx: &mut Context<'_>, is_read_only: bool) -> Outcome {
    if !cx.session.client.is(ClientFlags::FOLLOWS_REDIRECTS) {
        cx.services.router.as_ref().ok_or(UNROUTED)?;
    }
    cx.session.client.set_flag(ClientFlags::READ_ONLY, is_read_only);
    cx.reply.ok();
    Ok(())
}
