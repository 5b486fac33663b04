//! CONFIG: shows and changes parameters. CONFIG GET shows the values that the server really uses,
//! and a value that CONFIG SET accepts takes effect.

use ferrokit_redis::glob;

use super::table::{CommandInfo, flag};
use super::{Context, Handler, Outcome, Refusal, help};
use crate::auth;
use crate::settings::change::Change;
use crate::settings::choices::Access;
use crate::settings::{Added, ROWS as PARAMETERS, Refused, Row, row, unsupported};

const SUBCOMMAND: CommandInfo = CommandInfo {
    flags: flag::ADMIN | flag::NOSCRIPT | flag::LOADING | flag::STALE,
    since: "2.0.0",
    ..CommandInfo::DEFAULT
};

pub(super) const ROWS: &[CommandInfo] = &[CommandInfo {
    name: "config",
    arity: -2,
    since: "2.0.0",
    complexity: "Depends on subcommand.",
    summary: "Reads and changes the parameters of the server.",
    subcommands: &[
        CommandInfo {
            name: "config|get",
            arity: -3,
            complexity: "O(N) when N is the number of configuration parameters provided",
            summary: "Shows the parameters that match a pattern, with their values.",
            handler: Handler::ConfigGet,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "config|help",
            arity: 2,
            flags: flag::LOADING | flag::STALE,
            since: "5.0.0",
            summary: "Lists the subcommands and what each is for.",
            handler: Handler::ConfigHelp,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "config|resetstat",
            arity: 2,
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            summary: "Sets the counters that INFO shows back to zero.",
            handler: Handler::ConfigResetStat,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "config|rewrite",
            arity: 2,
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            since: "2.8.0",
            summary: "Writes the parameters in force to the configuration file.",
            handler: Handler::ConfigRewrite,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "config|set",
            arity: -4,
            complexity: "O(N) when N is the number of configuration parameters provided",
            tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
            summary: "Changes parameters while the server runs.",
            handler: Handler::ConfigSet,
            ..SUBCOMMAND
        },
    ],
    handler: Handler::Container,
    ..CommandInfo::DEFAULT
}];

const HELP: &[&str] = &[
    "GET <pattern>",
    "    Show the parameters whose names match <pattern>.",
    "SET <directive> <value>",
    "    Change a parameter at once.",
    "RESETSTAT",
    "    Set the counters that INFO shows back to zero.",
    "REWRITE",
    "    Write the parameters in force to the configuration file.",
];

pub(super) fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "CONFIG", HELP);
    Ok(())
}

/// `CONFIG GET pattern [pattern ...]`: each matching name once, with its value.
pub(super) fn get(cx: &mut Context<'_>) -> Outcome {
    let settings = &cx.shared.settings;
    let mut found: Vec<(&[u8], Vec<u8>)> = Vec::new();
    let is_new = |found: &[(&[u8], Vec<u8>)], name: &[u8]| {
        found.iter().all(|(known, _)| !known.eq_ignore_ascii_case(name))
    };
    for pattern in cx.args.from(2) {
        let named = row(pattern).map(|row| settings.show(row));
        let unsupported =
            || unsupported::shown_value(pattern).map(|value| value.as_bytes().to_vec());
        if let Some(value) = named.or_else(unsupported) {
            // A parameter that is asked for by name is answered with the name as the client wrote
            // it.
            if is_new(&found, pattern) {
                found.push((pattern, value));
            }
            continue;
        }
        let pattern = pattern.to_ascii_lowercase();
        let is_meant = |found: &[(&[u8], Vec<u8>)], name: &str| {
            glob::matches(&pattern, name.as_bytes()) && is_new(found, name.as_bytes())
        };
        for (row, name) in PARAMETERS.iter().flat_map(|row| row.names().map(move |it| (row, it))) {
            if is_meant(&found, name) {
                found.push((name.as_bytes(), settings.show(row)));
            }
        }
        for (name, value) in unsupported::shown() {
            if is_meant(&found, name) {
                found.push((name.as_bytes(), value.as_bytes().to_vec()));
            }
        }
    }
    cx.reply.map(found.len());
    for (name, value) in found {
        cx.reply.bulk(name);
        cx.reply.bulk(&value);
    }
    Ok(())
}

/// `CONFIG SET name value [name value ...]`: sets all parameters or none.
pub(super) async fn set(cx: &mut Context<'_>) -> Outcome {
    if !cx.args.len().is_multiple_of(2) {
        return Err(Refusal::SYNTAX);
    }
    let is_local = auth::is_this_machine(cx.session.client.peer.ip());
    let may_harm = cx.shared.settings.enable_protected_configs.get();
    let mut changes: Vec<(&Row, &[u8])> = Vec::new();
    for index in (2..cx.args.len()).step_by(2) {
        let (name, value) = (cx.args.at(index), cx.args.at(index + 1));
        if unsupported::shown_value(name).is_some_and(|shown| shown.as_bytes() == value) {
            // The parameter has this value already, and no effect.
            continue;
        }
        let row = changeable(name, may_harm, is_local)?;
        if changes.iter().any(|(known, _)| std::ptr::eq(*known, row)) {
            return Err(failed(&shown(name), "duplicate parameter"));
        }
        changes.push((row, value));
    }
    cx.shared
        .settings
        .change(cx.shared, &changes)
        .map_err(|Refused { name, problem }| failed(&name, &problem))?;
    // A lower limit is enforced at once. Not inside EXEC, which may hold the locks of the victims.
    if cx.session.special & crate::session::special::EXECUTING == 0
        && changes.iter().any(|(row, _)| matches!(row.name, "maxmemory" | "maxmemory-policy"))
    {
        cx.shared.evict_surplus(cx.db.tally()).await;
    }
    cx.reply.ok();
    Ok(())
}

/// The parameter of that name, if a client may change it.
fn changeable(name: &[u8], may_harm: Access, is_local: bool) -> Result<&'static Row, Refusal> {
    let Some(row) = row(name) else {
        return Err(match unsupported::find(name) {
            Some(unsupported) => failed(&shown(name), unsupported.why),
            None => Refusal::Text(
                format!(
                    "ERR Unknown option or number of arguments for CONFIG SET - '{}'",
                    shown(name)
                )
                .into(),
            ),
        });
    };
    if matches!(row.change, Change::AtStart) {
        return Err(failed(&shown(name), "can't set immutable config"));
    }
    if row.is_protected() && !may_harm.admits(is_local) {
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

pub(super) fn reset_stat(cx: &mut Context<'_>) -> Outcome {
    cx.shared.stats.iter().for_each(crate::stats::WorkerStats::reset);
    cx.reply.ok();
    Ok(())
}

pub(super) async fn rewrite(cx: &mut Context<'_>) -> Outcome {
    rewrite_with(cx, Added::NotDefault).await
}

/// Rewrites the configuration file. `added` says which missing parameters are added.
pub(super) async fn rewrite_with(cx: &mut Context<'_>, added: Added) -> Outcome {
    let written = cx.shared.settings.rewrite(cx.shared.host.fs.as_ref(), added).await;
    written.map_err(|why| Refusal::Text(format!("ERR {why}").into()))?;
    tracing::info!("the configuration file is rewritten");
    cx.reply.ok();
    Ok(())
}
