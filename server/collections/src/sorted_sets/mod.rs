//! Sorted sets: ZADD, ZRANGE, BZPOPMIN, ZUNION and others.

mod combine;
mod pops;
mod ranges;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Reply;
use ferrokit_redis::score::{Precision, parse_score};
use ferrokit_redis::sorted_sets::AddConditions;
use ferrokit_redis::{End, Refusal, Type};
use ferrokit_server_core::commands::builtin::scan::ElementScan;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use smallvec::SmallVec;

use crate::arguments;

pub(super) fn declare(commands: &mut Commands) {
    combine::declare(commands);
    pops::declare(commands);
    ranges::declare(commands);
    let mut group = commands.group("sorted-set", Categories::SORTEDSET).since("1.2.0");
    group
        .treated(Treatment::COMBINES)
        .command("zadd", AtLeast(4), async |cx| add(cx, Scores::Set).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Adds members to a sorted set, or changes their scores.")
        .arguments(
            "key:key [condition(nx=NX|xx=XX)@3.0.2] [comparison(gt=GT|lt=LT)@6.2.0] \
                 [change=CH@3.0.2] [increment=INCR@3.0.2] data{score:double member:string}...",
        )
        .complexity("O(M*log(N)) for M of N members");
    group
        .command("zcard", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Counts the members of a sorted set.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .treated(Treatment::COMBINES)
        .command("zincrby", Exactly(4), async |cx| add(cx, Scores::Increment).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a number to the score of a member.")
        .arguments("key:key increment:integer member:string")
        .complexity("O(log(N)) for a set of N members");
    group
        .command("zmscore", AtLeast(3), scores)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the scores of several members.")
        .arguments("key:key member:string...")
        .complexity("O(N) for N members")
        .since("6.2.0");
    group
        .command("zrandmember", AtLeast(2), sample)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Picks members of a sorted set at random.")
        .arguments("key:key [options{count:integer [withscores=WITHSCORES]}]")
        .complexity("O(M*log(N)) for M of N members")
        .since("6.2.0");
    group
        .command("zrank", AtLeast(3), async |cx| rank(cx, End::Front).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells how many members come before a member.")
        .arguments("key:key member:string [withscore=WITHSCORE]")
        .complexity("O(log(N)) for a set of N members")
        .since("2.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("zrem", AtLeast(3), remove)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Takes members out of a sorted set.")
        .arguments("key:key member:string...")
        .complexity("O(M*log(N)) for M of N members");
    group
        .command("zrevrank", AtLeast(3), async |cx| rank(cx, End::Back).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells how many members come after a member.")
        .arguments("key:key member:string [withscore=WITHSCORE]")
        .complexity("O(log(N)) for a set of N members")
        .since("2.0.0");
    group
        .command("zscan", AtLeast(3), scan)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Lists members and their scores in portions.")
        .arguments(
            "key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT] \
             [noscores=NOSCORES]",
        )
        .complexity("O(1) for a step, O(N) for all N members")
        .since("2.8.0");
    group
        .command("zscore", Exactly(3), score)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the score of a member.")
        .arguments("key:key member:string")
        .complexity("O(1)");
}

/// What ZADD does with the scores that it is given.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scores {
    Set,
    Increment,
}

/// ZADD, and ZINCRBY, which Redis parses as a ZADD with INCR.
async fn add(cx: &mut Context<'_>, scores: Scores) -> Outcome {
    let mut increments = scores == Scores::Increment;
    let mut conditions = AddConditions::default();
    let mut counts_changed = false;
    let mut first = 2;
    let mut options = [
        ("nx", &mut conditions.if_absent),
        ("xx", &mut conditions.if_present),
        ("gt", &mut conditions.if_greater),
        ("lt", &mut conditions.if_less),
        ("ch", &mut counts_changed),
        ("incr", &mut increments),
    ];
    let is_score = |argument: &[u8]| argument.first().is_some_and(u8::is_ascii_digit);
    while !cx.args.get(first).is_some_and(is_score)
        && let Some((_, is_set)) = options.iter_mut().find(|(word, _)| cx.args.is(first, word))
    {
        **is_set = true;
        first += 1;
    }
    check_add(conditions, increments, cx.args.len() - first)?;
    let mut members = SmallVec::<[(&[u8], f64); 4]>::new();
    for index in (first..cx.args.len()).step_by(2) {
        let score = parse_score(cx.args.at(index)).ok_or(Refusal::NOT_A_FLOAT)?;
        members.push((cx.args.at(index + 1), score));
    }
    if increments {
        let (member, delta) = members[0];
        let sum = cx.db.sorted_set_incr_by(cx.args.at(1), member, delta, conditions).await?;
        cx.reply.score_or_null(sum);
    } else {
        let added = cx.db.sorted_set_add(cx.args.at(1), &members, conditions).await?;
        cx.reply.count(if counts_changed { added.changed } else { added.new });
    }
    Ok(())
}

/// Checks the options of ZADD, and the number of arguments behind them.
fn check_add(conditions: AddConditions, increments: bool, arguments: usize) -> Outcome {
    let AddConditions { if_absent, if_present, if_greater, if_less } = conditions;
    if arguments == 0 || arguments % 2 == 1 {
        Err(Refusal::SYNTAX)
    } else if if_absent && if_present {
        Err(Refusal::text("ERR XX and NX options at the same time are not compatible"))
    } else if u8::from(if_absent) + u8::from(if_greater) + u8::from(if_less) > 1 {
        Err(Refusal::text("ERR GT, LT, and/or NX options at the same time are not compatible"))
    } else if increments && arguments > 2 {
        Err(Refusal::text("ERR INCR option supports a single increment-element pair"))
    } else {
        Ok(())
    }
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let members = cx.rest(2);
    cx.reply.count(cx.db.sorted_set_remove(cx.args.at(1), &members).await?);
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.db.sorted_set_len(cx.args.at(1)).await?);
    Ok(())
}

async fn score(cx: &mut Context<'_>) -> Outcome {
    let members = cx.rest(2);
    cx.db.sorted_set_scores(cx.args.at(1), &members, &mut |it| cx.reply.score_or_null(it)).await?;
    Ok(())
}

async fn scores(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    score(cx).await
}

async fn rank(cx: &mut Context<'_>, from: End) -> Outcome {
    let has_score = match cx.args.len() {
        3 => false,
        4 if cx.args.is(3, "withscore") => true,
        4 => return Err(Refusal::SYNTAX),
        _ => return Err(Refusal::wrong_arity(cx.entry.name)),
    };
    match cx.db.sorted_set_rank(cx.args.at(1), cx.args.at(2), from).await? {
        Some((rank, score)) if has_score => {
            cx.reply.array(2);
            cx.reply.count(rank);
            cx.reply.score(score);
        }
        Some((rank, _)) => cx.reply.count(rank),
        None if has_score => cx.reply.null_array(),
        None => cx.reply.null(),
    }
    Ok(())
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let mut scan = ElementScan::parse(cx, Type::SortedSet).await?;
    let cursor = scan.cursor;
    let count = scan.count;
    let mut text = Vec::<u8>::new();
    let mut write = |member: &[u8], score: f64, precision: Precision| {
        text.clear();
        precision.push(&mut text, score);
        scan.write(cx.reply, member, scan.has_values.then_some(&text));
    };
    let next = cx.db.sorted_set_scan(cx.args.at(1), cursor, count, &mut write).await?;
    scan.finish(cx.reply, next);
    Ok(())
}

async fn sample(cx: &mut Context<'_>) -> Outcome {
    let (count, has_scores) = arguments::sample_count(cx, "withscores")?;
    let mark = cx.reply.mark();
    let mut found = 0;
    let mut write = |member: &[u8], score: f64| {
        write_member(cx.reply, member, has_scores.then_some(score));
        found += 1;
        cx.reply.while_it_fits()
    };
    cx.db.sorted_set_sample(cx.args.at(1), count.unwrap_or(-1), &mut write).await?;
    match count {
        Some(_) => cx.reply.insert(mark, |reply| write_header(reply, found, has_scores)),
        None if found == 0 => cx.reply.null(),
        None => {}
    }
    Ok(())
}

/// Writes the header for so many calls of [`write_member`].
fn write_header(reply: &mut Reply, members: usize, has_scores: bool) {
    if has_scores { reply.pairs(members) } else { reply.array(members) }
}

fn write_member(reply: &mut Reply, member: &[u8], score: Option<f64>) {
    let Some(score) = score else { return reply.bulk(member) };
    reply.pair();
    reply.bulk(member);
    reply.score(score);
}
