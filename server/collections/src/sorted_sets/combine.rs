//! ZUNION, ZINTER, ZDIFF, their forms that store, and ZINTERCARD.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;
use ferrokit_redis::score::parse_score;
use ferrokit_redis::sets::SetOperation::{self, Difference, Intersection, Union};
use ferrokit_redis::sorted_sets::{Aggregate, Combination, InputScores, Scored};
use ferrokit_server_core::commands::builtin::arguments::{Slices, unlimited_if_zero};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::{write_header, write_member};

const AGGREGATES: [(&str, Aggregate); 4] = [
    ("sum", Aggregate::Sum),
    ("min", Aggregate::Min),
    ("max", Aggregate::Max),
    ("count", Aggregate::Sum),
];

/// The arguments of a union and of an intersection.
const LISTING: &str = "numkeys:integer key:key... [weight:integer=WEIGHTS...] \
    [aggregate=AGGREGATE(sum=SUM|min=MIN|max=MAX|count=COUNT@8.8.0)] [withscores=WITHSCORES]";
const STORING: &str = "destination:key numkeys:integer key:key#1... [weight:integer=WEIGHTS...] \
    [aggregate=AGGREGATE(sum=SUM|min=MIN|max=MAX|count=COUNT@8.8.0)]";

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("sorted-set", Categories::SORTEDSET).since("6.2.0");
    group
        .command("zdiff", AtLeast(3), async |cx| run(cx, Difference, Output::List).await)
        .flags(Flags::READONLY)
        .keys(Keys::counted(1, Access::READ))
        .summary("Lists the members that only the first sorted set has.")
        .arguments("numkeys:integer key:key... [withscores=WITHSCORES]")
        .complexity("O(K*N+N*log(N)) for K sets, of which the first has N members");
    group
        .command("zdiffstore", AtLeast(4), async |cx| run(cx, Difference, Output::Store).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::counted(2, Access::READ))
        .summary("Stores the members that only the first sorted set has.")
        .arguments("destination:key numkeys:integer key:key#1...")
        .complexity("O(K*N+N*log(N)) for K sets, of which the first has N members");
    group
        .command("zinter", AtLeast(3), async |cx| run(cx, Intersection, Output::List).await)
        .flags(Flags::READONLY)
        .keys(Keys::counted(1, Access::READ))
        .summary("Lists the members that all of the sorted sets have.")
        .arguments(LISTING)
        .complexity("O(K*N+N*log(N)) for K sets, of which the smallest has N members");
    group
        .command("zintercard", AtLeast(3), async |cx| run(cx, Intersection, Output::Count).await)
        .flags(Flags::READONLY)
        .keys(Keys::counted(1, Access::READ))
        .summary("Counts the members that all of the sorted sets have.")
        .arguments("numkeys:integer key:key... [limit:integer=LIMIT]")
        .complexity("O(K*N) for K sets, of which the smallest has N members")
        .since("7.0.0");
    group
        .command("zinterstore", AtLeast(4), async |cx| run(cx, Intersection, Output::Store).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::counted(2, Access::READ))
        .summary("Stores the members that all of the sorted sets have.")
        .arguments(STORING)
        .complexity("O(K*N+N*log(N)) for K sets, of which the smallest has N members")
        .since("2.0.0");
    group
        .command("zunion", AtLeast(3), async |cx| run(cx, Union, Output::List).await)
        .flags(Flags::READONLY)
        .keys(Keys::counted(1, Access::READ))
        .summary("Lists the members that any of the sorted sets has.")
        .arguments(LISTING)
        .complexity("O(N*log(N)) for N members in all sets");
    group
        .command("zunionstore", AtLeast(4), async |cx| run(cx, Union, Output::Store).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::counted(2, Access::READ))
        .summary("Stores the members that any of the sorted sets has.")
        .arguments(STORING)
        .complexity("O(N*log(N)) for N members in all sets")
        .since("2.0.0");
}

/// What a command does with the combined members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    List,
    Store,
    Count,
}

struct Options {
    combination: Combination,
    inputs: InputScores,
    has_scores: bool,
    /// 0 is no limit.
    limit: usize,
}

async fn run(cx: &mut Context<'_>, operation: SetOperation, output: Output) -> Outcome {
    let count_index = if output == Output::Store { 2 } else { 1 };
    let keys = keys(cx, count_index)?;
    let options = options(cx, count_index + 1 + keys.len(), keys.len(), operation, output);
    if options.is_err() {
        // As in Redis, a wrong type goes before wrong options.
        cx.db.sorted_set_intersection_len(&keys, 0).await?;
    }
    let Options { combination, inputs, has_scores, limit } = options?;
    match output {
        Output::List => {
            let members = cx.db.sorted_set_combine_with(&combination, inputs, &keys).await?;
            write_header(cx.reply, members.len(), has_scores);
            let write = |reply: &mut Reply, (member, score): &Scored| {
                write_member(reply, member, has_scores.then_some(*score));
            };
            replies::each(cx.reply, members, |(member, _)| member.len(), write).await;
        }
        Output::Store => {
            let len = cx
                .db
                .sorted_set_combine_into_with(&combination, inputs, &keys, cx.args.at(1))
                .await?;
            cx.reply.count(len);
        }
        Output::Count => {
            let limit = unlimited_if_zero(limit);
            cx.reply.count(cx.db.sorted_set_intersection_len(&keys, limit).await?);
        }
    }
    Ok(())
}

fn keys<'c>(cx: &Context<'c>, count_index: usize) -> Result<Slices<'c>, Refusal> {
    let count = cx.args.integer(count_index)?;
    let rest = cx.args.from(count_index + 1);
    if count < 1 {
        let text = format!("ERR at least 1 input key is needed for '{}' command", cx.entry.name);
        return Err(Refusal::Text(text.into()));
    }
    let count = usize::try_from(count).ok().filter(|count| *count <= rest.len());
    Ok(rest.take(count.ok_or(Refusal::SYNTAX)?).collect())
}

/// Parses the arguments from `next` on, for so many keys.
fn options(
    cx: &Context<'_>,
    mut next: usize,
    keys: usize,
    operation: SetOperation,
    output: Output,
) -> Result<Options, Refusal> {
    let mut options = Options {
        combination: operation.into(),
        inputs: InputScores::Stored,
        has_scores: false,
        limit: 0,
    };
    let merges_scores = operation != Difference && output != Output::Count;
    while next < cx.args.len() {
        let values = cx.args.len() - next - 1;
        if cx.args.is(next, "weights") && merges_scores && values >= keys {
            let weights: Option<Vec<f64>> =
                cx.args.from(next + 1).take(keys).map(parse_score).collect();
            options.combination.weights =
                weights.ok_or(Refusal::text("ERR weight value is not a float"))?;
            next += keys;
        } else if cx.args.is(next, "aggregate") && merges_scores {
            next += 1;
            let named = AGGREGATES.into_iter().find(|(word, _)| cx.args.is(next, word));
            options.combination.aggregate = named.ok_or(Refusal::SYNTAX)?.1;
            options.inputs =
                if cx.args.is(next, "count") { InputScores::One } else { InputScores::Stored };
        } else if cx.args.is(next, "withscores") && output == Output::List {
            options.has_scores = true;
        } else if cx.args.is(next, "limit") && output == Output::Count && values >= 1 {
            next += 1;
            options.limit = cx.args.at_least(next, 0, "ERR LIMIT can't be negative")?;
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    Ok(options)
}
