//! OPERATION: lists the commands that are running, and ends one.

use std::cmp::Reverse;
use std::sync::Arc;

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_work::Stop;

use crate::clients::client::Client;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::services::Services;

const KILLED: Stop = Stop("ERR the command was stopped by OPERATION KILL; nothing was written");

pub(super) fn declare(commands: &mut Commands) {
    let flags = Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::ALLOW_BUSY;
    let mut group = commands.group("server", Categories::empty()).since("8.8.0");
    group.container("operation").summary("Shows and ends the commands that are running.");
    group.help("operation|help");
    group
        .immediate("operation|kill", Exactly(3), kill)
        .flags(flags)
        .summary("Ends the running command of a client, unless it has begun its commit.")
        .arguments("client-id:integer")
        .complexity("O(1)");
    group
        .immediate("operation|list", Exactly(2), list)
        .flags(flags)
        .tips(&["nondeterministic_output"])
        .summary("Lists the commands that are running, the oldest first.")
        .complexity("O(N) where N is the number of client connections");
}

fn list(cx: &mut Context<'_>) -> Outcome {
    let services = cx.services;
    let now = services.monotonic();
    let others =
        services.clients.table.all().into_iter().filter(|it| it.id != cx.session.client.id);
    let mut running = Vec::from_iter(others.filter_map(|it| Some((it.work.operation()?, it))));
    running.sort_by_key(|(operation, _)| Reverse(now.saturating_sub(operation.since)));
    let tenants = services.awake_tenants.all();
    cx.reply.array(running.len());
    for (operation, client) in running {
        let command = client.last_command().map_or("", |it| services.registry.by_number(it).name);
        let millis = now.saturating_sub(operation.since).as_millis();
        cx.reply.map(8);
        cx.reply.field("id").unsigned(client.id);
        cx.reply.field("addr").bulk(client.peer.to_string().as_bytes());
        cx.reply.field("user").bulk(&client.user_name());
        cx.reply.field("tenant").bulk(tenant_of(&client, &tenants).as_bytes());
        cx.reply.field("command").bulk(command.as_bytes());
        cx.reply.field("arguments").bulk(&operation.description);
        cx.reply.field("milliseconds").unsigned(u64::try_from(millis).unwrap_or(u64::MAX));
        cx.reply.field("memory").count(client.work.held_bytes());
    }
    Ok(())
}

fn tenant_of<'t>(client: &Client, tenants: &'t [Arc<Services>]) -> &'t str {
    let own = client
        .work
        .share()
        .and_then(|share| tenants.iter().find(|services| Arc::ptr_eq(&services.memory, &share)));
    own.and_then(|services| services.tenant()).map_or("default", |tenant| &tenant.name)
}

fn kill(cx: &mut Context<'_>) -> Outcome {
    let id = u64::try_from(cx.args.integer(2)?).ok().filter(|id| *id != cx.session.client.id);
    let client = id.and_then(|id| cx.services.clients.table.by_id(id));
    let is_asked = client.is_some_and(|client| client.stop_operation(KILLED));
    cx.reply.integer(i64::from(is_asked));
    Ok(())
}
