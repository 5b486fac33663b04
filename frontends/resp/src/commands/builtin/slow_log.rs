//! SLOWLOG: the last slow commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::Refusal;

use super::help;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group.container("slowlog").summary("Shows the commands that took longest.").since("2.2.12");
    group
        .immediate("slowlog|get", AtLeast(2), get)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .summary("Lists the latest slow commands.")
        .arguments("[count:integer]")
        .complexity("O(N) where N is the number of entries returned")
        .since("2.2.12")
        .changed("4.0.0", "Entries show the address and the name of the client.");
    group
        .immediate("slowlog|help", Exactly(2), help::show)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Lists the subcommands and what each is for.")
        .complexity("O(1)")
        .since("6.2.0");
    group
        .immediate("slowlog|len", Exactly(2), len)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .summary("Counts the slow commands on record.")
        .complexity("O(1)")
        .since("2.2.12");
    group
        .immediate("slowlog|reset", Exactly(2), reset)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Forgets the slow commands on record.")
        .complexity("O(N) where N is the number of entries in the slowlog")
        .since("2.2.12");
}

/// The default count of SLOWLOG GET.
const SHOWN: usize = 10;

/// `SLOWLOG GET [count]`. A count of -1 means all.
fn get(cx: &mut Context<'_>) -> Outcome {
    let count = match (cx.args.get(2), cx.args.len()) {
        (None, _) => SHOWN,
        (Some(count), 3) => match parse_integer(count) {
            Some(-1) => usize::MAX,
            count => count
                .and_then(|count| usize::try_from(count).ok())
                .ok_or(Refusal::text("ERR count should be greater than or equal to -1"))?,
        },
        _ => return Err(help::wrong_subcommand(cx, "SLOWLOG")),
    };
    let newest = cx.services.statistics.slow_log.newest(count);
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    cx.reply.array(newest.len());
    for command in newest {
        cx.reply.array(6);
        cx.reply.integer(number(command.id));
        cx.reply.integer(number(command.at_secs));
        cx.reply.integer(number(command.micros));
        cx.reply.array(command.arguments.len());
        command.arguments.iter().for_each(|argument| cx.reply.bulk(argument));
        cx.reply.bulk(command.client.as_bytes());
        cx.reply.bulk(command.client_name.as_bytes());
    }
    Ok(())
}

fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.services.statistics.slow_log.len());
    Ok(())
}

fn reset(cx: &mut Context<'_>) -> Outcome {
    cx.services.statistics.slow_log.clear();
    cx.reply.ok();
    Ok(())
}
