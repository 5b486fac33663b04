//! The connection itself: PING, ECHO, HELLO, AUTH, QUIT and RESET.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Command, Protocol, parse_integer};
use ferrokit_redis::Refusal;

use super::client::check_name;
use super::modules;
use crate::access::audit::Event;
use crate::access::denials::{Denial, Reason};
use crate::access::user::User;
use crate::access::users::DEFAULT_USER;
use crate::clients::client::ClientFlags;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::permission;
use crate::commands::session::{Modes, Replies};
use crate::configuration::REDIS_VERSION;

pub(super) fn declare(commands: &mut Commands) {
    let at_any_time = Flags::NOSCRIPT
        | Flags::LOADING
        | Flags::STALE
        | Flags::FAST
        | Flags::NO_AUTH
        | Flags::ALLOW_BUSY;
    let mut group = commands.group("connection", Categories::CONNECTION).since("1.0.0");
    group
        .immediate("auth", AtLeast(2), auth)
        .flags(at_any_time)
        .secrets(|_, index| index > 0)
        .summary("Logs a client in with a password.")
        .arguments("[username:string@6.0.0] password:string")
        .complexity("O(N) where N is the number of passwords defined for the user")
        .changed("6.0.0", "Takes a user name before the password.");
    group
        .treated(Treatment::REPEATABLE)
        .immediate("echo", Exactly(2), echo)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .summary("Sends a message back.")
        .arguments("message:string")
        .complexity("O(1)");
    group
        .immediate("hello", AtLeast(1), hello)
        .flags(at_any_time)
        .secrets(is_secret_of_hello)
        .summary("Chooses the protocol version; can also log in and name the connection.")
        .arguments(
            "[arguments{protover:integer [auth=AUTH{username:string password:string}] \
                 [clientname:string=SETNAME]}]",
        )
        .complexity("O(1)")
        .since("6.0.0")
        .changed("6.2.0", "Without arguments it only describes the connection.");
    group
        .treated(
            Treatment::WHILE_SUBSCRIBED | Treatment::REPORTS_FAILED_SAVE | Treatment::REPEATABLE,
        )
        .immediate("ping", AtLeast(1), ping)
        .flags(Flags::FAST)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Checks that the server answers.")
        .arguments("[message:string]")
        .complexity("O(1)");
    group
        .treated(Treatment::NOT_QUEUED | Treatment::WHILE_SUBSCRIBED)
        .immediate("quit", AtLeast(1), quit)
        .flags(at_any_time)
        .summary("Ends the connection after the replies under way.")
        .complexity("O(1)")
        .replaced("7.2.0", "closing the connection");
    group
        .treated(Treatment::NOT_QUEUED | Treatment::WHILE_SUBSCRIBED)
        .immediate("reset", Exactly(1), reset)
        .flags(at_any_time)
        .summary("Puts the connection back into the state it had when it was opened.")
        .complexity("O(1)")
        .since("6.2.0");
}

fn ping(cx: &mut Context<'_>) -> Outcome {
    let is_subscribed = cx.session.modes.contains(Modes::SUBSCRIBED);
    match cx.args.len() {
        1 | 2 if is_subscribed && cx.reply.protocol() == Protocol::Resp2 => {
            // The reply has the form of a message, so that a subscriber can tell it from other
            // messages.
            cx.reply.array(2);
            cx.reply.bulk(b"pong");
            cx.reply.bulk(cx.args.get(1).unwrap_or_default());
        }
        1 => cx.reply.raw(b"+PONG\r\n"),
        2 => cx.reply.bulk(cx.args.at(1)),
        _ => return Err(Refusal::wrong_arity("ping")),
    }
    Ok(())
}

fn echo(cx: &mut Context<'_>) -> Outcome {
    cx.reply.bulk(cx.args.at(1));
    Ok(())
}

/// `AUTH [user] password`. A password alone is an error if none is configured.
fn auth(cx: &mut Context<'_>) -> Outcome {
    let users = &cx.services.access.users;
    let is_open = users.default_user().permissions().takes_any_password();
    let (user, password) = match cx.args.len() {
        2 if is_open && !users.is_nameless_password(cx.args.at(1)) => {
            return Err(Refusal::text(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
            ));
        }
        2 => (DEFAULT_USER, cx.args.at(1)),
        3 => (cx.args.at(1), cx.args.at(2)),
        _ => return Err(Refusal::SYNTAX),
    };
    authenticate(cx, user, password)?;
    cx.reply.ok();
    Ok(())
}

fn authenticate(cx: &mut Context<'_>, name: &[u8], password: &[u8]) -> Outcome {
    log_in_as(cx, name, cx.services.access.users.authenticate(name, password))
}

/// Without a user, the login under this name has failed.
pub fn log_in_as(cx: &mut Context<'_>, name: &[u8], user: Option<Arc<User>>) -> Outcome {
    let Some(user) = user else {
        let setting = permission::setting(cx.session, cx.origin);
        let denial = Denial::new(Reason::Password, setting, cx.args.at(0), name);
        cx.session.count_failed_login();
        permission::record(cx.services, cx.session, denial);
        return Err(Refusal::text("WRONGPASS invalid username-password pair or user is disabled."));
    };
    cx.session.check_tenant_of(cx.services, &user, cx.origin)?;
    cx.session.log_in(user);
    cx.session.audit(cx.services, Event::login);
    Ok(())
}

fn hello(cx: &mut Context<'_>) -> Outcome {
    let mut protocol = cx.reply.protocol();
    if let Some(version) = cx.args.get(1) {
        protocol = match parse_integer(version) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err(Refusal::text("NOPROTO unsupported protocol version")),
            None => {
                return Err(Refusal::text(
                    "ERR Protocol version is not an integer or out of range",
                ));
            }
        };
    }
    let mut name = None;
    let mut index = 2;
    while let Some(option) = cx.args.get(index) {
        let remaining = cx.args.len() - index - 1;
        if option.eq_ignore_ascii_case(b"auth") && remaining >= 2 {
            authenticate(cx, cx.args.at(index + 1), cx.args.at(index + 2))?;
            index += 3;
        } else if option.eq_ignore_ascii_case(b"setname") && remaining >= 1 {
            name = Some(check_name(cx.args.at(index + 1))?);
            index += 2;
        } else {
            let option = String::from_utf8_lossy(option.get(..128).unwrap_or(option));
            let text = format!("ERR Syntax error in HELLO option '{option}'");
            return Err(Refusal::Text(text.into()));
        }
    }
    if !cx.session.is_authenticated {
        return Err(Refusal::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time",
        ));
    }
    let client = &cx.session.client;
    if let Some(name) = name {
        client.change_identity(|identity| identity.name = name);
    }
    let version = if protocol == Protocol::Resp3 { 3 } else { 2 };
    client.set_protocol(protocol, cx.reply);

    let id = i64::try_from(client.id).unwrap_or(i64::MAX);
    let reply = &mut *cx.reply;
    reply.map(7);
    reply.field("server").bulk(b"redis");
    reply.field("version").bulk(REDIS_VERSION.as_bytes());
    reply.field("proto").integer(version);
    reply.field("id").integer(id);
    let role = if cx.services.role.is_replica() { "replica" } else { "master" };
    reply.field("mode").bulk(cx.services.mode().as_bytes());
    reply.field("role").bulk(role.as_bytes());
    reply.bulk(b"modules");
    modules::write_list(reply, &cx.services.registry);
    Ok(())
}

/// The user and the password of `HELLO ... AUTH user password`.
fn is_secret_of_hello(args: Command<'_>, index: usize) -> bool {
    [1, 2].into_iter().any(|distance| index > distance && args.is(index - distance, "auth"))
}

fn quit(cx: &mut Context<'_>) -> Outcome {
    cx.session.is_closing = true;
    cx.reply.ok();
    Ok(())
}

fn reset(cx: &mut Context<'_>) -> Outcome {
    cx.session.end_transaction(cx.services);
    let client = &cx.session.client;
    client.change_identity(|identity| identity.name.clear());
    client.database.store(0, Ordering::Relaxed);
    client.remove_flags(ClientFlags::NO_EVICT | ClientFlags::NO_TOUCH | ClientFlags::READ_ONLY);
    client.set_protocol(Protocol::Resp2, cx.reply);
    cx.session.keyspace = KeyspaceId::DEFAULT;
    cx.session.log_out(cx.services);
    // The reply to RESET itself stays skipped after CLIENT REPLY SKIP.
    if cx.session.replies() != Replies::SkipThis {
        cx.session.set_replies(Replies::On);
    }
    cx.session.end_pushes(cx.services);
    cx.session.client.take_pushes(cx.reply);
    cx.reply.status("RESET");
    Ok(())
}
