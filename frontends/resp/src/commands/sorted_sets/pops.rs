//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking forms.

use ferrokit_redis::{Awaited, End, Type};

use crate::commands::arguments::MultiPop;
use crate::commands::{Context, Outcome, Refusal, waiting};

const ENDS: [&str; 2] = ["min", "max"];
const A_SORTED_SET: Awaited = Awaited::Type(Type::SortedSet);

pub(super) async fn pop(cx: &mut Context<'_>, end: End) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::SYNTAX);
    }
    let (count, mark) = (cx.pop_count(2)?, cx.reply.mark());
    let mut write = |member: &[u8], score: f64| {
        if count.is_some() {
            cx.reply.pair();
        } else {
            cx.reply.array(2);
        }
        cx.reply.bulk(member);
        cx.reply.score(score);
    };
    let popped = cx.db.sorted_set_pop(cx.args.at(1), end, count.unwrap_or(1), &mut write).await?;
    if count.is_some() || popped == 0 {
        cx.reply.insert(mark, |reply| reply.pairs(popped));
    }
    Ok(())
}

pub(super) async fn blocking_pop(cx: &mut Context<'_>, end: End) -> Outcome {
    let (timeout, mut keys) = (waiting::seconds(cx, cx.args.len() - 1)?, cx.rest(1));
    keys.pop();
    if waiting::may_try(cx, &keys)
        && let Some((index, members)) = cx.db.sorted_set_pop_first(&keys, end, 1).await?
        && let Some((member, score)) = members.first()
    {
        cx.reply.array(3);
        cx.reply.bulk(keys[index]);
        cx.reply.bulk(member);
        cx.reply.score(*score);
    } else {
        waiting::wait(cx, &keys, A_SORTED_SET, timeout, cx.args);
    }
    Ok(())
}

pub(super) async fn multi_pop(cx: &mut Context<'_>) -> Outcome {
    let pop = cx.multi_pop(1, ENDS)?;
    if !try_multi_pop(cx, &pop).await? {
        cx.reply.null_array();
    }
    Ok(())
}

pub(super) async fn blocking_multi_pop(cx: &mut Context<'_>) -> Outcome {
    let (pop, timeout) = (cx.multi_pop(2, ENDS)?, waiting::seconds(cx, 1)?);
    if !(waiting::may_try(cx, &pop.keys) && try_multi_pop(cx, &pop).await?) {
        waiting::wait(cx, &pop.keys, A_SORTED_SET, timeout, cx.args);
    }
    Ok(())
}

/// Returns whether it has answered.
async fn try_multi_pop(cx: &mut Context<'_>, pop: &MultiPop<'_>) -> Result<bool, Refusal> {
    let popped = cx.db.sorted_set_pop_first(&pop.keys, pop.end, pop.count).await?;
    let Some((index, members)) = popped else { return Ok(false) };
    cx.reply.array(2);
    cx.reply.bulk(pop.keys[index]);
    cx.reply.array(members.len());
    for (member, score) in members {
        cx.reply.array(2);
        cx.reply.bulk(&member);
        cx.reply.score(score);
    }
    Ok(true)
}
