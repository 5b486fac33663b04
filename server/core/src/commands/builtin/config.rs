//! CONFIG: shows and changes parameters. CONFIG GET shows the values that the server really uses,
//! and a value that CONFIG SET accepts takes effect, unless it only tunes the internals of Redis.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Refusal, glob};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::reconfigure;
use crate::commands::tenancy::Scope;
use crate::configuration::settings::change::{Change, Subsystem};
use crate::configuration::settings::unsupported::Weight;
use crate::configuration::settings::{Added, Audience, Refused, Row, row, rows, unsupported};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("2.0.0");
    group
        .scoped(Scope::Tenant)
        .container("config")
        .summary("Reads and changes the parameters of the server.");
    group
        .scoped(Scope::Tenant)
        .immediate("config|get", AtLeast(3), get)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows the parameters that match a pattern, with their values.")
        .arguments("parameter:string...")
        .complexity("O(N) when N is the number of configuration parameters provided")
        .changed("7.0.0", "Takes several patterns.");
    group.scoped(Scope::Tenant).help("config|help").since("5.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("config|resetstat", Exactly(2), reset_stat)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Sets the counters that INFO shows back to zero.")
        .complexity("O(1)");
    group
        .scoped(Scope::Server)
        .command("config|rewrite", Exactly(2), async |cx| rewrite_with(cx, Added::NotDefault).await)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Writes the parameters in force to the configuration file.")
        .complexity("O(1)")
        .since("2.8.0");
    group
        .scoped(Scope::Tenant)
        .command("config|set", AtLeast(4), set)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .secrets(is_secret)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Changes parameters while the server runs.")
        .arguments("data{parameter:string value:string}...")
        .complexity("O(N) when N is the number of configuration parameters provided")
        .changed("7.0.0", "Takes several parameters.");
}

/// `CONFIG GET pattern [pattern ...]`: each matching name once, with its value.
fn get<'c>(cx: &mut Context<'c>) -> Outcome {
    let settings = &cx.services.settings;
    let mut found: Vec<(&[u8], Vec<u8>)> = Vec::new();
    let mut add = |name: &'c [u8], value| {
        if found.iter().all(|(known, _)| !known.eq_ignore_ascii_case(name)) {
            found.push((name, value));
        }
    };
    for pattern in cx.args.from(2) {
        let named = row(pattern).map(|row| settings.show(row));
        if let Some(value) = named.or_else(|| unsupported::shown_value(pattern).map(Vec::from)) {
            // A parameter that is asked for by name is answered with the name as the client wrote
            // it.
            add(pattern, value);
            continue;
        }
        let pattern = pattern.to_ascii_lowercase();
        let is_meant = |name: &&str| glob::matches(&pattern, name.as_bytes());
        for row in rows() {
            row.names().filter(is_meant).for_each(|name| add(name.as_bytes(), settings.show(row)));
        }
        for (name, value) in unsupported::shown().filter(|(name, _)| is_meant(name)) {
            add(name.as_bytes(), value.into());
        }
    }
    if cx.services.tenancy.is_some() {
        found.retain(|(name, _)| row(name).is_none_or(Row::is_visible_to_tenants));
    }
    cx.reply.map(found.len());
    for (name, value) in found {
        cx.reply.bulk(name);
        cx.reply.bulk(&value);
    }
    Ok(())
}

/// `CONFIG SET name value [name value ...]`: sets all parameters or none.
async fn set(cx: &mut Context<'_>) -> Outcome {
    if !cx.args.len().is_multiple_of(2) {
        return Err(Refusal::SYNTAX);
    }

    let mut changes: Vec<(&Row, &[u8])> = Vec::new();
    let mut without_effect = Vec::new();
    for index in (2..cx.args.len()).step_by(2) {
        let name = cx.args.at(index);
        let value = cx.args.at(index + 1);
        if unsupported::shown_value(name).is_some_and(|shown| shown.as_bytes() == value) {
            // The parameter has this value already, and no effect.
            continue;
        }
        if let Some(tuning) = unsupported::find(name).filter(|it| it.weight == Weight::Tuning) {
            // Tools set these, and would stop at an error.
            without_effect.push((shown(name), tuning.why));
            continue;
        }
        let row = changeable(cx, name)?;
        if changes.iter().any(|(known, _)| std::ptr::eq(*known, row)) {
            return Err(failed(&shown(name), "duplicate parameter"));
        }
        changes.push((row, value));
    }
    reconfigure::change(cx.services, &changes)
        .map_err(|Refused { name, problem }| failed(&name, &problem))?;
    cx.session.refresh_rules(cx.services);
    for (parameter, why) in without_effect {
        tracing::warn!(parameter, why, "CONFIG SET has no effect");
    }
    // A lower limit is enforced at once. Not inside EXEC, which may hold the locks of the victims.
    if !cx.origin.is_in_transaction()
        && changes.iter().any(|(row, _)| row.change == Change::Applied(Subsystem::DataLimit))
    {
        cx.services.persistence.evict_surplus(cx.db.tally()).await;
    }
    cx.reply.ok();
    Ok(())
}

/// The values of CONFIG SET that are passwords or names of users, or may be under a mistyped name.
fn is_secret(args: Command<'_>, index: usize) -> bool {
    if index < 3 || index.is_multiple_of(2) {
        return false;
    }
    let name = args.at(index - 1);
    let names_password =
        name.last_chunk::<5>().is_some_and(|end| end.eq_ignore_ascii_case(b"-pass"));
    let is_unknown = || !unsupported::is_of_redis(name) || names_password;
    row(name).map_or_else(is_unknown, |row| row.audience == Audience::Secret)
}

/// The parameter of that name, if the client may change it.
fn changeable(cx: &Context<'_>, name: &[u8]) -> Result<&'static Row, Refusal> {
    let Some(row) = row(name) else {
        return Err(match unsupported::find(name) {
            Some(unsupported) => failed(&shown(name), unsupported.why),
            None => {
                let why = "Unknown option or number of arguments for CONFIG SET";
                Refusal::Text(format!("ERR {why} - '{}'", shown(name)).into())
            }
        });
    };
    if !row.change.is_live() {
        return Err(failed(&shown(name), "can't set immutable config"));
    }
    let may_harm = cx.services.settings.enable_protected_configs.get();
    if row.is_protected() && !may_harm.admits(cx.session.client.peer.is_local()) {
        return Err(failed(&shown(name), "can't set protected config"));
    }
    Ok(row)
}

/// The most bytes of a name that an error shows.
const SHOWN_BYTES: usize = 128;

fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name.get(..SHOWN_BYTES).unwrap_or(name)).into_owned()
}

fn failed(name: &str, why: &str) -> Refusal {
    Refusal::Text(
        format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}").into(),
    )
}

fn reset_stat(cx: &mut Context<'_>) -> Outcome {
    cx.services.statistics.workers.iter().for_each(crate::statistics::counters::WorkerStats::reset);
    if cx.services.tenancy.is_none() {
        cx.services.features.iter().for_each(|feature| feature.reset_statistics());
        cx.services.request_memory.reset_statistics();
        crate::system::allocator::reset_peak();
    }
    cx.reply.ok();
    Ok(())
}

/// Rewrites the configuration file. `added` says which missing parameters are added.
pub(super) async fn rewrite_with(cx: &mut Context<'_>, added: Added) -> Outcome {
    let users = &cx.services.access.users;
    if cx.services.settings.aclfile.is_empty() {
        let is_stored = |user: &_| crate::commands::permission::is_stored(cx.services, user);
        cx.services.settings.user_lines.set(users.lines_of_configuration(&is_stored));
    }
    let written = cx.services.settings.rewrite(cx.services.host.fs.as_ref(), added).await;
    written.map_err(|why| Refusal::Text(format!("ERR {why}").into()))?;
    tracing::info!("the configuration file is rewritten");
    cx.reply.ok();
    Ok(())
}
