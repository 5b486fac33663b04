//! ZUNION, ZINTER, ZDIFF, their forms that store, and ZINTERCARD.

use ferrokit_redis::score::parse_score;
use ferrokit_redis::sets::SetOperation;
use ferrokit_redis::sorted_sets::{Aggregate, Combination};

use super::{write_header, write_member};
use crate::commands::arguments::Slices;
use crate::commands::{Context, Outcome, Refusal};

const AGGREGATES: [(&str, Aggregate); 3] =
    [("sum", Aggregate::Sum), ("min", Aggregate::Min), ("max", Aggregate::Max)];

/// What a command does with the combined members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    List,
    Store,
    Count,
}

struct Options {
    combination: Combination,
    has_scores: bool,
    /// 0 is no limit.
    limit: usize,
}

pub(super) async fn run(cx: &mut Context<'_>, operation: SetOperation, output: Output) -> Outcome {
    let count_index = if output == Output::Store { 2 } else { 1 };
    let keys = keys(cx, count_index)?;
    let options = options(cx, count_index + 1 + keys.len(), keys.len(), operation, output);
    if options.is_err() {
        // As in Redis, a wrong type goes before wrong options.
        cx.db.sorted_set_intersection_len(&keys, 0).await?;
    }
    let Options { combination, has_scores, limit } = options?;
    match output {
        Output::List => {
            let members = cx.db.sorted_set_combine(&combination, &keys).await?;
            write_header(cx.reply, members.len(), has_scores);
            for (member, score) in members {
                write_member(cx.reply, &member, has_scores.then_some(score));
            }
        }
        Output::Store => {
            let len = cx.db.sorted_set_combine_into(&combination, &keys, cx.args.at(1)).await?;
            cx.reply.count(len);
        }
        Output::Count => {
            let limit = if limit == 0 { usize::MAX } else { limit };
            cx.reply.count(cx.db.sorted_set_intersection_len(&keys, limit).await?);
        }
    }
    Ok(())
}

fn keys<'c>(cx: &Context<'c>, count_index: usize) -> Result<Slices<'c>, Refusal> {
    let (count, rest) = (cx.integer(count_index)?, cx.args.from(count_index + 1));
    if count < 1 {
        let text = format!("ERR at least 1 input key is needed for '{}' command", cx.info.name);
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
    let mut options = Options { combination: operation.into(), has_scores: false, limit: 0 };
    let merges_scores = operation != SetOperation::Difference && output != Output::Count;
    while next < cx.args.len() {
        let values = cx.args.len() - next - 1;
        if cx.is(next, "weights") && merges_scores && values >= keys {
            let weights: Option<Vec<f64>> =
                cx.args.from(next + 1).take(keys).map(parse_score).collect();
            options.combination.weights =
                weights.ok_or(Refusal::text("ERR weight value is not a float"))?;
            next += keys;
        } else if cx.is(next, "aggregate") && merges_scores {
            next += 1;
            let named = AGGREGATES.into_iter().find(|(word, _)| cx.is(next, word));
            options.combination.aggregate = named.ok_or(Refusal::SYNTAX)?.1;
        } else if cx.is(next, "withscores") && output == Output::List {
            options.has_scores = true;
        } else if cx.is(next, "limit") && output == Output::Count && values >= 1 {
            next += 1;
            options.limit = cx.at_least(next, 0, "ERR LIMIT can't be negative")?;
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    Ok(options)
}
