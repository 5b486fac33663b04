//! SLOWLOG and COMMANDLOG: the last slow commands, and those with a large request or reply.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Keyword, Reply, parse_integer};
use ferrokit_redis::Refusal;

use super::help;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::statistics::SlowLog;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("2.2.12");
    group.container("slowlog").summary("Shows the commands that took longest.");
    group
        .immediate("slowlog|get", AtLeast(2), get)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .summary("Lists the latest slow commands.")
        .arguments("[count:integer]")
        .complexity("O(N) where N is the number of entries returned")
        .changed("4.0.0", "Entries show the address and the name of the client.");
    group.help("slowlog|help").since("6.2.0");
    group
        .immediate("slowlog|len", Exactly(2), |cx| len(&cx.services.statistics.slow_log, cx.reply))
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .summary("Counts the slow commands on record.")
        .complexity("O(1)");
    group
        .immediate("slowlog|reset", Exactly(2), |cx| {
            reset(&cx.services.statistics.slow_log, cx.reply)
        })
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Forgets the slow commands on record.")
        .complexity("O(N) where N is the number of entries in the slowlog");
    declare_command_log(commands);
}

fn declare_command_log(commands: &mut Commands) {
    const TYPE: &str = "type(slow=SLOW|large-request=LARGE-REQUEST|large-reply=LARGE-REPLY)";
    let mut group = commands.group("server", Categories::empty()).since("8.1.0");
    group
        .container("commandlog")
        .summary("Shows the commands that were slow, or had a large request or reply.");
    group
        .immediate("commandlog|get", Exactly(4), |cx| {
            let count = count_of(cx.args.at(2))?;
            write_newest(named_log(cx, 3)?, count, cx.reply)
        })
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .summary("Lists the latest commands of a log.")
        .arguments(
            "count:integer type(slow=SLOW|large-request=LARGE-REQUEST|large-reply=LARGE-REPLY)",
        )
        .complexity("O(N) where N is the number of entries returned");
    group.help("commandlog|help");
    group
        .immediate("commandlog|len", Exactly(3), |cx| len(named_log(cx, 2)?, cx.reply))
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .summary("Counts the commands of a log.")
        .arguments(TYPE)
        .complexity("O(1)");
    group
        .immediate("commandlog|reset", Exactly(3), |cx| reset(named_log(cx, 2)?, cx.reply))
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Forgets the commands of a log.")
        .arguments(TYPE)
        .complexity("O(N) where N is the number of entries in the log");
}

fn named_log<'c>(cx: &Context<'c>, index: usize) -> Result<&'c SlowLog, Refusal> {
    let statistics = &cx.services.statistics;
    match Keyword::of(cx.args.at(index)).as_slice() {
        b"slow" => Ok(&statistics.slow_log),
        b"large-request" => Ok(&statistics.large_requests),
        b"large-reply" => Ok(&statistics.large_replies),
        _ => Err(Refusal::text(
            "ERR type should be one of the following: slow, large-request, large-reply",
        )),
    }
}

/// The default count of SLOWLOG GET.
const SHOWN: usize = 10;

/// `SLOWLOG GET [count]`.
fn get(cx: &mut Context<'_>) -> Outcome {
    let count = match (cx.args.get(2), cx.args.len()) {
        (None, _) => SHOWN,
        (Some(count), 3) => count_of(count)?,
        _ => return Err(help::wrong_subcommand(cx, "SLOWLOG")),
    };
    write_newest(&cx.services.statistics.slow_log, count, cx.reply)
}

/// A count of -1 means all.
fn count_of(text: &[u8]) -> Result<usize, Refusal> {
    match parse_integer(text) {
        Some(-1) => Ok(usize::MAX),
        count => count
            .and_then(|count| usize::try_from(count).ok())
            .ok_or(Refusal::text("ERR count should be greater than or equal to -1")),
    }
}

fn write_newest(log: &SlowLog, count: usize, reply: &mut Reply) -> Outcome {
    let newest = log.newest(count);
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    reply.array(newest.len());
    for command in newest {
        reply.array(6);
        reply.integer(number(command.id));
        reply.integer(number(command.at_secs));
        reply.integer(number(command.amount));
        reply.bulks(command.arguments.iter());
        reply.bulk(command.client.as_bytes());
        reply.bulk(command.client_name.as_bytes());
    }
    Ok(())
}

fn len(log: &SlowLog, reply: &mut Reply) -> Outcome {
    reply.count(log.len());
    Ok(())
}

fn reset(log: &SlowLog, reply: &mut Reply) -> Outcome {
    log.clear();
    reply.ok();
    Ok(())
}
