//! CLIENT LIST, KILL, PAUSE and UNBLOCK: the subcommands that concern other clients.

use std::sync::Arc;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Keyword;
use ferrokit_redis::Refusal;

use super::filter::Filter;
use crate::clients::client::{Client, Ending};
use crate::clients::line::LastCommand;
use crate::clients::pause::Paused;
use crate::clients::wait_state::Unblocking;
use crate::commands::builtin::{help, waiting};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::services::Services;
use crate::commands::tenancy::Scope;

pub(super) fn declare(commands: &mut Commands) {
    let mut group =
        commands.group("connection", Categories::CONNECTION).all_treated(Treatment::KEEPS_CACHING);
    group
        .scoped(Scope::Tenant)
        .immediate("client|info", Exactly(2), info)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Describes this connection.")
        .complexity("O(1)")
        .since("6.2.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|kill", AtLeast(3), kill)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Disconnects the clients that match a filter.")
        .arguments(
            "filter(old-format:string\"ip:port\"!2.8.12|\
                 new-format([client-id:integer=ID...@2.8.12]|[client-type=TYPE(normal=normal|\
                 master=master@3.2.0|slave=slave|replica=replica@5.0.0|pubsub=pubsub)@2.8.12]|\
                 [username:string=USER]|[addr:string=ADDR\"ip:port\"]|\
                 [laddr:string=LADDR\"ip:port\"@6.2.0]|[skipme=SKIPME(yes=YES|no=NO)]|\
                 [maxage:integer=MAXAGE@7.4.0]|\
                 [idle:integer=IDLE]|[name:string=NAME]|[flags:string=FLAGS]|\
                 [lib-name:string=LIB-NAME]|[lib-ver:string=LIB-VER]|[db:integer=DB]|\
                 [capa:string=CAPA]|[ip:string=IP]|[not-id:integer=NOT-ID...]|\
                 [not-type:string=NOT-TYPE]|[not-user:string=NOT-USER]|\
                 [not-addr:string=NOT-ADDR]|[not-laddr:string=NOT-LADDR]|\
                 [not-name:string=NOT-NAME]|[not-flags:string=NOT-FLAGS]|\
                 [not-lib-name:string=NOT-LIB-NAME]|[not-lib-ver:string=NOT-LIB-VER]|\
                 [not-db:integer=NOT-DB]|[not-capa:string=NOT-CAPA]|[not-ip:string=NOT-IP])...)",
        )
        .complexity("O(N) where N is the number of client connections")
        .since("2.4.0")
        .changed("2.8.12", "Takes filters by name.")
        .changed("2.8.12", "`ID` filters by client.")
        .changed("3.2.0", "`TYPE` knows `master`.")
        .changed("5.0.0", "`TYPE` knows `replica`, another word for `slave`.")
        .changed("6.2.0", "`LADDR` filters by the server's address.")
        .changed("7.4.0", "`MAXAGE` filters by the age of the connection.");
    group
        .scoped(Scope::Tenant)
        .immediate("client|list", AtLeast(2), list)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Describes all connections, one a line.")
        .arguments(
            "[client-type=TYPE(normal=normal|master=master|replica=replica|\
                 pubsub=pubsub)@5.0.0] [client-id:integer=ID...@6.2.0] \
                 [username:string=USER] [addr:string=ADDR] [laddr:string=LADDR] \
                 [skipme=SKIPME(yes=YES|no=NO)] [maxage:integer=MAXAGE] [idle:integer=IDLE] \
                 [name:string=NAME] [flags:string=FLAGS] [lib-name:string=LIB-NAME] \
                 [lib-ver:string=LIB-VER] [db:integer=DB] [capa:string=CAPA] [ip:string=IP] \
                 [not-id:integer=NOT-ID...] [not-type:string=NOT-TYPE] \
                 [not-user:string=NOT-USER] [not-addr:string=NOT-ADDR] \
                 [not-laddr:string=NOT-LADDR] [not-name:string=NOT-NAME] \
                 [not-flags:string=NOT-FLAGS] [not-lib-name:string=NOT-LIB-NAME] \
                 [not-lib-ver:string=NOT-LIB-VER] [not-db:integer=NOT-DB] \
                 [not-capa:string=NOT-CAPA] [not-ip:string=NOT-IP]",
        )
        .complexity("O(N) where N is the number of client connections")
        .since("2.4.0")
        .changed("2.8.12", "Shows `id`.")
        .changed("5.0.0", "`TYPE` filters by kind of client.")
        .changed("6.0.0", "Shows `user`.")
        .changed(
            "6.2.0",
            "Shows `laddr`, `redir`, `argv-mem` and `tot-mem`; `ID` filters by client.",
        )
        .changed("7.0.0", "Shows `resp`, `rbs`, `rbp` and `multi-mem`.")
        .changed("7.0.3", "Shows `ssub`.");
    group
        .scoped(Scope::Server)
        .immediate("client|pause", AtLeast(3), pause)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Holds back the commands of all clients for a while.")
        .arguments("timeout:integer [mode(write=WRITE|all=ALL)@6.2.0]")
        .complexity("O(1)")
        .since("3.0.0")
        .changed("6.2.0", "`WRITE` holds back writes alone.");
    group
        .scoped(Scope::Tenant)
        .immediate("client|unblock", AtLeast(3), unblock)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Ends the wait of a client whose command blocks.")
        .arguments("client-id:integer [unblock-type(timeout=TIMEOUT|error=ERROR)]")
        .complexity("O(log N) where N is the number of client connections")
        .since("5.0.0");
    group
        .scoped(Scope::Server)
        .immediate("client|unpause", Exactly(2), unpause)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Ends a pause before its time.")
        .complexity("O(N) Where N is the number of paused clients")
        .since("6.2.0");
}

/// Appends the line of a client.
fn describe(cx: &Context<'_>, client: &Client, lines: &mut String) {
    let registry = &cx.services.registry;
    let name = client.last_command().map_or("NULL", |number| registry.by_number(number).name);
    let is_self = client.id == cx.session.client.id;
    let argument_bytes = if is_self { cx.args.from(0).map(<[u8]>::len).sum() } else { 0 };
    client.describe(cx.services.instance.uptime(), LastCommand { name, argument_bytes }, lines);
    lines.push('\n');
}

fn info(cx: &mut Context<'_>) -> Outcome {
    let mut line = String::new();
    describe(cx, &cx.session.client, &mut line);
    cx.reply.verbatim(&line);
    Ok(())
}

fn list(cx: &mut Context<'_>) -> Outcome {
    let filter = Filter::parse(cx, |id| id.ok_or(Refusal::text("ERR Invalid client ID")))?;
    let mut lines = String::new();
    for client in live(cx.services).filter(|client| filter.admits(client, cx.session.client.id)) {
        describe(cx, &client, &mut lines);
    }
    cx.reply.verbatim(&lines);
    Ok(())
}

/// All clients except those that are cut off but have not ended yet.
fn live(services: &Services) -> impl Iterator<Item = Arc<Client>> + use<> {
    services.clients.table.all().into_iter().filter(|client| client.ending() != Ending::Cut)
}

/// CLIENT KILL with an address, or with the options of a filter.
fn kill(cx: &mut Context<'_>) -> Outcome {
    let is_old_form = cx.args.len() == 3;
    let check_id = |id: Option<i64>| {
        id.filter(|id| *id > 0).ok_or(Refusal::text("ERR client-id should be greater than 0"))
    };
    let mut filter =
        if is_old_form { Filter::of_peer(cx.args.at(2)) } else { Filter::parse(cx, check_id)? };
    filter.spares_self.get_or_insert(true);
    let own_id = cx.session.client.id;
    let mut killed = 0;
    for client in live(cx.services).filter(|client| filter.admits(client, own_id)) {
        killed += 1;
        if client.id == own_id {
            // The reply is sent first.
            cx.session.is_closing = true;
        } else {
            client.end(Ending::Cut);
        }
    }
    match killed {
        0 if is_old_form => return Err(Refusal::text("ERR No such client")),
        _ if is_old_form => cx.reply.ok(),
        _ => cx.reply.integer(killed),
    }
    Ok(())
}

/// `CLIENT PAUSE milliseconds [WRITE|ALL]`.
fn pause(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 4 {
        return Err(help::wrong_subcommand(cx, "CLIENT"));
    }
    let what = match cx.args.get(3).map(Keyword::of).as_ref().map(Keyword::as_slice) {
        None | Some(b"all") => Paused::All,
        Some(b"write") => Paused::Writes,
        Some(_) => return Err(Refusal::text("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let length = waiting::millis(cx, 2)?.unwrap_or_default();
    let now = cx.services.monotonic();
    cx.services.clients.pause.begin(what, now, now.saturating_add(length));
    cx.reply.ok();
    Ok(())
}

fn unpause(cx: &mut Context<'_>) -> Outcome {
    cx.services.clients.pause.end();
    cx.reply.ok();
    Ok(())
}

/// `CLIENT UNBLOCK id [TIMEOUT|ERROR]`.
fn unblock(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 4 {
        return Err(help::wrong_subcommand(cx, "CLIENT"));
    }
    let how = match cx.args.get(3).map(Keyword::of).as_ref().map(Keyword::as_slice) {
        None | Some(b"timeout") => Unblocking::Timeout,
        Some(b"error") => Unblocking::Error,
        Some(_) => {
            return Err(Refusal::text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
    };
    let client =
        u64::try_from(cx.args.integer(2)?).ok().and_then(|id| cx.services.clients.table.by_id(id));
    let is_unblocked = client.is_some_and(|client| client.unblock(how));
    cx.reply.integer(i64::from(is_unblocked));
    Ok(())
}
