//! CLIENT: the subcommands that a client applies to itself.

mod filter;
pub(super) mod peers;
pub(crate) mod tracking;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Keyword;
use ferrokit_redis::Refusal;

use crate::clients::client::ClientFlags;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::session::Replies;
use crate::commands::tenancy::Scope;

/// The longest name or version.
const NAME_BYTES_MAX: usize = 4096;

pub(super) fn declare(commands: &mut Commands) {
    peers::declare(commands);
    tracking::declare(commands);
    let mut group = commands.group("connection", Categories::empty());
    group
        .scoped(Scope::Tenant)
        .container("client")
        .summary("Looks after connections: this one and those of other clients.")
        .since("2.4.0");

    let mut group =
        commands.group("connection", Categories::CONNECTION).all_treated(Treatment::KEEPS_CACHING);
    group
        .scoped(Scope::Tenant)
        .immediate("client|capa", AtLeast(3), capabilities)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::ALLOW_BUSY)
        .summary(
            "Tells what this client can do. With `redirect`, a replica sends it to the primary.",
        )
        .arguments("capability:string...")
        .complexity("O(1)")
        .since("8.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|getname", Exactly(2), get_name)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Reads the name this connection was given.")
        .complexity("O(1)")
        .since("2.6.9");
    group.scoped(Scope::Tenant).help("client|help").since("5.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|id", Exactly(2), id)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Tells the number of this connection.")
        .complexity("O(1)")
        .since("5.0.0");
    group
        .scoped(Scope::Server)
        .immediate("client|no-evict", Exactly(3), |cx| switch(cx, ClientFlags::NO_EVICT))
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Exempts this connection from being cut off when clients take too much memory.")
        .arguments("enabled(on=ON|off=OFF)")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|no-touch", Exactly(3), |cx| switch(cx, ClientFlags::NO_TOUCH))
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Keeps the commands of this connection from counting as uses of their keys.")
        .arguments("enabled(on=ON|off=OFF)")
        .complexity("O(1)")
        .since("7.2.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|reply", Exactly(3), reply)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Turns the replies to this connection on or off, or skips the next one.")
        .arguments("action(on=ON|off=OFF|skip=SKIP)")
        .complexity("O(1)")
        .since("3.2.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|setinfo", Exactly(4), set_info)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Records the name or the version of the client library.")
        .arguments("attr(libname:string=lib-name|libver:string=lib-ver)")
        .complexity("O(1)")
        .since("7.2.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|setname", Exactly(3), set_name)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Gives this connection a name.")
        .arguments("connection-name:string")
        .complexity("O(1)")
        .since("2.6.9");
}

/// Checks a name. Only printable ASCII without spaces keeps CLIENT LIST readable.
fn checked(text: &[u8]) -> Option<String> {
    let is_name = text.len() <= NAME_BYTES_MAX && text.iter().all(u8::is_ascii_graphic);
    is_name.then(|| String::from_utf8_lossy(text).into_owned())
}

pub(super) fn check_name(name: &[u8]) -> Result<String, Refusal> {
    checked(name).ok_or(Refusal::text(
        "ERR Client names cannot contain spaces, newlines or special characters.",
    ))
}

fn set_name(cx: &mut Context<'_>) -> Outcome {
    let name = check_name(cx.args.at(2))?;
    cx.session.client.change_identity(|identity| identity.name = name);
    cx.reply.ok();
    Ok(())
}

fn get_name(cx: &mut Context<'_>) -> Outcome {
    let name = cx.session.client.identity().name;
    cx.reply.bulk_or_null((!name.is_empty()).then_some(name.as_bytes()));
    Ok(())
}

fn set_info(cx: &mut Context<'_>) -> Outcome {
    let attribute = cx.args.at(2);
    let value = cx.args.at(3);
    let is_name = attribute.eq_ignore_ascii_case(b"lib-name");
    if !is_name && !attribute.eq_ignore_ascii_case(b"lib-ver") {
        let attribute = String::from_utf8_lossy(attribute.get(..128).unwrap_or(attribute));
        return Err(Refusal::Text(format!("ERR Unrecognized option '{attribute}'").into()));
    }
    let what = if is_name { "lib-name" } else { "lib-ver" };
    let why = "cannot contain spaces, newlines or special characters";
    let value = checked(value).ok_or_else(|| Refusal::Text(format!("ERR {what} {why}.").into()))?;
    cx.session.client.change_identity(|identity| {
        if is_name {
            identity.library_name = value;
        } else {
            identity.library_version = value;
        }
    });
    cx.reply.ok();
    Ok(())
}

/// A client may announce more than a server knows, so other words are no error.
fn capabilities(cx: &mut Context<'_>) -> Outcome {
    if cx.args.from(2).any(|word| word.eq_ignore_ascii_case(b"redirect")) {
        cx.session.client.add_flags(ClientFlags::FOLLOWS_REDIRECTS);
    }
    cx.reply.ok();
    Ok(())
}

fn id(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(i64::try_from(cx.session.client.id).unwrap_or(i64::MAX));
    Ok(())
}

/// Sets or clears a flag of the client, by ON or OFF as the last argument.
fn switch(cx: &mut Context<'_>, flag: ClientFlags) -> Outcome {
    let is_on = cx.is_first_of(2, ["on", "off"])?;
    cx.session.client.set_flag(flag, is_on);
    cx.reply.ok();
    Ok(())
}

fn reply(cx: &mut Context<'_>) -> Outcome {
    match Keyword::of(cx.args.at(2)).as_slice() {
        b"on" => {
            cx.session.set_replies(Replies::On);
            cx.reply.ok();
        }
        b"off" => cx.session.set_replies(Replies::Off),
        b"skip" if cx.session.replies() != Replies::Off => {
            cx.session.set_replies(Replies::SkipNext);
        }
        b"skip" => {}
        _ => return Err(Refusal::SYNTAX),
    }
    Ok(())
}
