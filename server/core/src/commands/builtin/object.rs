//! OBJECT: how a value is stored and when it was used.

use std::ops::Range;

use ferrokit_engine::{Parts, Span};
use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::{Refusal, Value};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::empty());
    group.container("object").summary("Shows how the server keeps a value.").since("2.2.3");

    let mut group = commands.group("generic", Categories::KEYSPACE).since("2.2.3");
    group
        .command("object|encoding", Exactly(3), encoding)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::RO))
        .tips(&["nondeterministic_output"])
        .summary("Names the format a value is stored in.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("object|freq", Exactly(3), freq)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::RO))
        .tips(&["nondeterministic_output"])
        .summary("Tells how often a key was used lately, on a logarithmic scale.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("4.0.0");
    group.help("object|help").since("6.2.0");
    group
        .command("object|idletime", Exactly(3), idle_time)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::RO))
        .tips(&["nondeterministic_output"])
        .summary("Tells how many seconds ago a key was last used.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("object|refcount", Exactly(3), ref_count)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::RO))
        .tips(&["nondeterministic_output"])
        .summary("Tells how many references a value has.")
        .arguments("key:key")
        .complexity("O(1)");
}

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

async fn encoding(cx: &mut Context<'_>) -> Outcome {
    let info = cx.db.key_info(cx.args.at(2)).await?;
    cx.reply.bulk_or_null(info.map(|info| info.encoding.as_bytes()));
    Ok(())
}

async fn freq(cx: &mut Context<'_>) -> Outcome {
    if is_there(cx).await? {
        let frequency = cx.db.frequency(cx.args.at(2)).ok_or(COUNTS_NO_FREQUENCIES)?;
        cx.reply.integer(i64::from(frequency));
    }
    Ok(())
}

async fn idle_time(cx: &mut Context<'_>) -> Outcome {
    if is_there(cx).await? {
        if cx.services.store().frequency_counting().is_some() {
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
async fn ref_count(cx: &mut Context<'_>) -> Outcome {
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
    let settings = &cx.services.settings;
    let shares = settings.maxmemory.get() == 0 || !settings.maxmemory_policy.get().goes_by_use();
    cx.reply.integer(if shares && is_small_integer { SHARED } else { 1 });
    Ok(())
}
