//! XACK, XPENDING, XCLAIM and XAUTOCLAIM: the commands on pending entries.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_protocol::{Reply, shown};
use ferrokit_redis::streams::{
    ClaimOptions, ClaimedParts, ConsumerName, EntryRef, GroupRefusal, PendingEntry, PendingFilter,
    StreamId,
};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use super::arguments::{self, Ids, is_option, look_up, range_end, range_start};
use super::replies::StreamReply;

/// The highest COUNT of XAUTOCLAIM that Redis accepts.
const AUTO_CLAIM_COUNT_MAX: usize = usize::MAX / 32;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::STREAM).since("5.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("xack", AtLeast(4), acknowledge)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Marks pending entries of a group as processed.")
        .arguments("key:key group:string id:string...")
        .complexity("O(log N) for each id");
    group
        .command("xautoclaim", AtLeast(6), auto_claim)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .tips(&["nondeterministic_output"])
        .summary("Finds idle pending entries and gives them to a consumer.")
        .arguments(
            "key:key group:string consumer:string min-idle-time:string start:string \
                 [count:integer=COUNT] [justid=JUSTID]",
        )
        .complexity("O(log N) for each pending entry that is looked at")
        .since("6.2.0");
    group
        .command("xclaim", AtLeast(6), claim)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .tips(&["nondeterministic_output"])
        .summary("Gives the named pending entries to a consumer.")
        .arguments(
            "key:key group:string consumer:string min-idle-time:string id:string... \
                 [ms:integer=IDLE] [unix-time-milliseconds:unix-time=TIME] \
                 [count:integer=RETRYCOUNT] [force=FORCE] [justid=JUSTID] [lastid:string=LASTID]",
        )
        .complexity("O(log N) for each id");
    group
        .command("xpending", AtLeast(3), list)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Lists or summarizes the pending entries of a group.")
        .arguments(
            "key:key group:string [filters{[min-idle-time:integer=IDLE@6.2.0] start:string \
                 end:string count:integer [consumer:string]}]",
        )
        .complexity("O(log N) for each consumer or pending entry that is looked at");
}

async fn acknowledge(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let group = cx.args.at(2);
    let acknowledged = match cx.args.from(3).map(arguments::id).collect::<Result<Ids>>() {
        Ok(ids) => cx.db.stream_acknowledge(key, group, &ids).await?,
        Err(refusal) => match look_up(cx, key, group).await? {
            Some(true) => return Err(refusal),
            _ => 0,
        },
    };
    cx.reply.count(acknowledged);
    Ok(())
}

async fn list(cx: &mut Context<'_>) -> Outcome {
    let (idle_ms, start) = match cx.args.len() {
        3 => return summarize(cx).await,
        6..=9 if cx.args.is(3, "idle") => (cx.args.integer(4)?, 5),
        6..=9 => (0, 3),
        _ => return Err(Refusal::SYNTAX),
    };
    if cx.args.len() < start + 3 {
        return Err(Refusal::SYNTAX);
    }
    let count = arguments::count(cx, start + 2)?.unwrap_or(0);
    let ids = range_start(cx.args.at(start))?..=range_end(cx.args.at(start + 1))?;
    let filter = PendingFilter { ids, idle_ms_min: u64::try_from(idle_ms).unwrap_or(0), count };
    let consumer = cx.args.get(start + 3);
    let found = cx.db.stream_pending(cx.args.at(1), cx.args.at(2), consumer, filter).await?;
    let now = cx.db.timestamp().0;
    cx.reply.array(found.len());
    let write = |reply: &mut Reply, entry: &PendingEntry| {
        let PendingEntry { consumer, delivery } = entry;
        reply.array(4);
        reply.stream_id(delivery.id);
        reply.bulk(consumer);
        let idle_ms = if entry.is_released() { -1 } else { delivery.idle_ms(now).cast_signed() };
        reply.integer(idle_ms);
        reply.integer(delivery.count.cast_signed());
    };
    replies::each(cx.reply, found, |_| 0, write).await;
    Ok(())
}

async fn claim(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let mark = cx.reply.mark();
    let name = ConsumerName { group: cx.args.at(2), consumer: cx.args.at(3) };
    let ids: Ids = cx.args.from(5).map_while(|text| StreamId::parse(text, 0)).collect();
    let options = claim_options(cx, 5 + ids.len());
    if options.is_err() && look_up(cx, key, name.group).await? != Some(true) {
        return Err(GroupRefusal::Claiming.about(key, name.group));
    }
    let options = options?;
    let mut write = |entry: EntryRef<'_>| write_claimed(cx.reply, entry, &options);
    let claimed = cx.db.stream_claim_with(key, name, &ids, with_parts(options), &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(claimed));
    Ok(())
}

async fn auto_claim(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let mark = cx.reply.mark();
    let name = ConsumerName { group: cx.args.at(2), consumer: cx.args.at(3) };
    let mut options = idle_for(cx)?;
    let first_id = range_start(cx.args.at(5))?;
    let mut count = 100;
    let mut next = 6;
    while next < cx.args.len() {
        if is_option(cx, next, "count") {
            let Ok(Some(given @ 1..=AUTO_CLAIM_COUNT_MAX)) = arguments::count(cx, next + 1) else {
                return Err(Refusal::text("ERR COUNT must be > 0"));
            };
            count = given;
            next += 2;
        } else if cx.args.is(next, "justid") {
            options.is_uncounted = true;
            next += 1;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    let mut write = |entry: EntryRef<'_>| write_claimed(cx.reply, entry, &options);
    let result = cx
        .db
        .stream_auto_claim_with(key, name, first_id, count, with_parts(options), &mut write)
        .await?;
    cx.reply.insert(mark, |reply| {
        reply.array(3);
        reply.stream_id(result.next_id.unwrap_or_default());
        reply.array(result.claimed);
    });
    cx.reply.array(result.deleted.len());
    result.deleted.iter().for_each(|id| cx.reply.stream_id(*id));
    Ok(())
}

async fn summarize(cx: &mut Context<'_>) -> Outcome {
    let summary = cx.db.stream_pending_summary(cx.args.at(1), cx.args.at(2)).await?;
    cx.reply.array(4);
    let Some(summary) = summary else {
        cx.reply.count(0);
        cx.reply.null();
        cx.reply.null();
        cx.reply.null_array();
        return Ok(());
    };
    cx.reply.count(summary.count);
    cx.reply.stream_id(summary.first_id);
    cx.reply.stream_id(summary.last_id);
    cx.reply.array(summary.consumers.len());
    for consumer in summary.consumers {
        cx.reply.array(2);
        cx.reply.bulk(&consumer.name);
        cx.reply.bulk(consumer.pending_count.to_string().as_bytes());
    }
    Ok(())
}

/// Parses the options of XCLAIM, from argument `next` on. A negative value means the default.
fn claim_options(cx: &Context<'_>, mut next: usize) -> Result<ClaimOptions> {
    let mut options = idle_for(cx)?;
    while next < cx.args.len() {
        let value = next + 1;
        if cx.args.is(next, "force") {
            options.is_forced = true;
            next += 1;
            continue;
        } else if cx.args.is(next, "justid") {
            options.is_uncounted = true;
            next += 1;
            continue;
        } else if is_option(cx, next, "idle") {
            let idle_ms = number(cx, value, "IDLE option")?;
            let now = cx.db.timestamp().0;
            options.delivered_at = idle_ms.and_then(|idle_ms| now.checked_sub(idle_ms));
        } else if is_option(cx, next, "time") {
            options.delivered_at = number(cx, value, "TIME option")?;
        } else if is_option(cx, next, "retrycount") {
            options.delivery_count = number(cx, value, "RETRYCOUNT option")?;
        } else if is_option(cx, next, "lastid") {
            options.last_id = arguments::id(cx.args.at(value))?;
        } else {
            let option = shown(cx.args.at(next));
            return Err(Refusal::Text(format!("ERR Unrecognized XCLAIM option '{option}'").into()));
        }
        next += 2;
    }
    Ok(options)
}

/// Returns options that have only the request's least idle time.
fn idle_for(cx: &Context<'_>) -> Result<ClaimOptions> {
    let idle_ms_min = number(cx, 4, "min-idle-time")?.unwrap_or(0);
    Ok(ClaimOptions { idle_ms_min, ..ClaimOptions::default() })
}

/// Argument `index` of a claim as a number. `None` if it is negative.
fn number(cx: &Context<'_>, index: usize, meaning: &str) -> Result<Option<u64>> {
    cx.args.integer(index).map(|number| u64::try_from(number).ok()).map_err(|_| {
        let command = cx.entry.name.to_ascii_uppercase();
        Refusal::Text(format!("ERR Invalid {meaning} argument for {command}").into())
    })
}

/// JUSTID, which is the only option that makes a claim uncounted, needs no fields.
fn with_parts(options: ClaimOptions) -> (ClaimOptions, ClaimedParts) {
    (options, if options.is_uncounted { ClaimedParts::Id } else { ClaimedParts::Whole })
}

fn write_claimed(reply: &mut Reply, entry: EntryRef<'_>, options: &ClaimOptions) {
    if options.is_uncounted { reply.stream_id(entry.id) } else { reply.stream_entry(entry) }
}
