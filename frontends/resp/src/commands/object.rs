//! OBJECT: how a value is stored and when it was used.

use std::ops::Range;

use ferrokit_engine::{Parts, Span};
use ferrokit_redis::Value;

use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Handler, Outcome, Refusal, help};
use crate::resp::parse_integer;

const SUBCOMMAND: CommandInfo = CommandInfo {
    arity: 3,
    flags: flag::READONLY,
    keys: Keys { first: 2, last: 2, ..Keys::one(&["RO"]) },
    categories: category::KEYSPACE,
    tips: &["nondeterministic_output"],
    group: "generic",
    since: "2.2.3",
    ..CommandInfo::DEFAULT
};

pub(super) const ROWS: &[CommandInfo] = &[CommandInfo {
    name: "object",
    arity: -2,
    group: "generic",
    since: "2.2.3",
    complexity: "Depends on subcommand.",
    summary: "Shows how the server keeps a value.",
    subcommands: &[
        CommandInfo {
            name: "object|encoding",
            summary: "Names the format a value is stored in.",
            handler: Handler::ObjectEncoding,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "object|freq",
            since: "4.0.0",
            summary: "Tells how often a key was used lately, on a logarithmic scale.",
            handler: Handler::ObjectFreq,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "object|help",
            arity: 2,
            flags: flag::LOADING | flag::STALE,
            keys: Keys::NONE,
            tips: &[],
            since: "6.2.0",
            summary: "Lists the subcommands and what each is for.",
            handler: Handler::ObjectHelp,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "object|idletime",
            summary: "Tells how many seconds ago a key was last used.",
            handler: Handler::ObjectIdleTime,
            ..SUBCOMMAND
        },
        CommandInfo {
            name: "object|refcount",
            summary: "Tells how many references a value has.",
            handler: Handler::ObjectRefCount,
            ..SUBCOMMAND
        },
    ],
    handler: Handler::Container,
    ..CommandInfo::DEFAULT
}];

const HELP: &[&str] = &[
    "ENCODING <key>",
    "    Name the format the value is stored in.",
    "FREQ <key>",
    "    Tell how often the key was used lately, on a logarithmic scale from 0 to 255.",
    "IDLETIME <key>",
    "    Tell how many seconds ago the key was last used.",
    "REFCOUNT <key>",
    "    Tell how many references the value has.",
];

const COUNTS_FREQUENCIES: Refusal = Refusal::text(
    "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when \
     switching between policies at runtime LRU and LFU data will take some time to adjust.",
);
const COUNTS_NO_FREQUENCIES: Refusal = Refusal::text(
    "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that \
     when switching between policies at runtime LRU and LFU data will take some time to adjust.",
);

/// Returns whether the key exists, and answers null if not.
async fn is_there(cx: &mut Context<'_>) -> Result<bool, Refusal> {
    let is_there = cx.db.key_info(cx.args.at(2)).await?.is_some();
    if !is_there {
        cx.reply.null();
    }
    Ok(is_there)
}

pub(super) async fn encoding(cx: &mut Context<'_>) -> Outcome {
    match cx.db.key_info(cx.args.at(2)).await? {
        Some(info) => cx.reply.bulk(info.encoding.as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

pub(super) async fn freq(cx: &mut Context<'_>) -> Outcome {
    if is_there(cx).await? {
        let frequency = cx.db.frequency(cx.args.at(2)).ok_or(COUNTS_NO_FREQUENCIES)?;
        cx.reply.integer(i64::from(frequency));
    }
    Ok(())
}

pub(super) async fn idle_time(cx: &mut Context<'_>) -> Outcome {
    if is_there(cx).await? {
        if cx.shared.store.frequency_counting().is_some() {
            return Err(COUNTS_FREQUENCIES);
        }
        cx.reply.integer(i64::from(cx.db.idle_secs(cx.args.at(2))));
    }
    Ok(())
}

/// The integers that Redis stores once for all keys.
const SHARED_INTEGERS: Range<i64> = 0..10_000;
/// The start of a value, which is longer than any integer.
const BEYOND_INTEGERS: Span = Span::at(0, 32);
/// The reference count that Redis shows for such a value.
const SHARED: i64 = i32::MAX as i64;

/// OBJECT REFCOUNT: 1, except for small integers, which Redis shares. Redis does not share them if
/// the eviction policy depends on the use of keys, because it records the use in the value.
pub(super) async fn ref_count(cx: &mut Context<'_>) -> Outcome {
    let mut is_small_integer = false;
    let mut visit = |parts: Parts<'_>| {
        let value = Value::decode(parts.span(BEYOND_INTEGERS).unwrap_or_default());
        let number =
            value.as_string().filter(|_| value.encoding() == "int").and_then(parse_integer);
        is_small_integer = number.is_some_and(|number| SHARED_INTEGERS.contains(&number));
    };
    if !cx.db.peek_parts(cx.args.at(2), &[BEYOND_INTEGERS], &mut visit).await? {
        cx.reply.null();
        return Ok(());
    }
    let settings = &cx.shared.settings;
    let shares = settings.maxmemory.get() == 0 || !settings.maxmemory_policy.get().goes_by_use();
    cx.reply.integer(if shares && is_small_integer { SHARED } else { 1 });
    Ok(())
}

pub(super) fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "OBJECT", HELP);
    Ok(())
}
