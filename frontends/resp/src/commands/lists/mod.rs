//! Lists: LPUSH, LPOP, LRANGE, BLMOVE and others.

mod rows;

use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::{Awaited, End, Type};

pub(super) use self::rows::ROWS;
use super::arguments::MultiPop;
use super::{Context, Outcome, Refusal, waiting};

const ENDS: [&str; 2] = ["left", "right"];
const A_LIST: Awaited = Awaited::Type(Type::List);

async fn push(cx: &mut Context<'_>, end: End) -> Outcome {
    let len = cx.db.list_push(cx.args.at(1), end, &cx.rest(2), false).await?;
    cx.reply.count(len);
    Ok(())
}

async fn push_if_present(cx: &mut Context<'_>, end: End) -> Outcome {
    let len = cx.db.list_push(cx.args.at(1), end, &cx.rest(2), true).await?;
    cx.reply.count(len);
    Ok(())
}

async fn pop(cx: &mut Context<'_>, end: End) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::wrong_arity(cx.info.name));
    }
    let (count, mark) = (cx.pop_count(2)?, cx.reply.mark());
    let mut write = |element: &[u8]| cx.reply.bulk(element);
    match (cx.db.list_pop(cx.args.at(1), end, count.unwrap_or(1), &mut write).await?, count) {
        (None, None) => cx.reply.null(),
        (None, Some(_)) => cx.reply.null_array(),
        (Some(_), None) => {}
        (Some(popped), Some(_)) => cx.reply.insert(mark, |reply| reply.array(popped)),
    }
    Ok(())
}

async fn blocking_pop(cx: &mut Context<'_>, end: End) -> Outcome {
    let (timeout, mut keys) = (waiting::seconds(cx, cx.args.len() - 1)?, cx.rest(1));
    keys.pop();
    if waiting::may_try(cx, &keys)
        && let Some((index, elements)) = cx.db.list_pop_first(&keys, end, 1).await?
    {
        cx.reply.array(2);
        cx.reply.bulk(keys[index]);
        elements.iter().for_each(|element| cx.reply.bulk(element));
    } else {
        waiting::wait(cx, &keys, A_LIST, timeout, cx.args);
    }
    Ok(())
}

async fn multi_pop(cx: &mut Context<'_>) -> Outcome {
    if !try_multi_pop(cx, &cx.multi_pop(1, ENDS)?).await? {
        cx.reply.null_array();
    }
    Ok(())
}

async fn blocking_multi_pop(cx: &mut Context<'_>) -> Outcome {
    let (pop, timeout) = (cx.multi_pop(2, ENDS)?, waiting::seconds(cx, 1)?);
    if !(waiting::may_try(cx, &pop.keys) && try_multi_pop(cx, &pop).await?) {
        waiting::wait(cx, &pop.keys, A_LIST, timeout, cx.args);
    }
    Ok(())
}

/// Returns whether it has answered.
async fn try_multi_pop(cx: &mut Context<'_>, pop: &MultiPop<'_>) -> Result<bool, Refusal> {
    let Some((index, elements)) = cx.db.list_pop_first(&pop.keys, pop.end, pop.count).await? else {
        return Ok(false);
    };
    cx.reply.array(2);
    cx.reply.bulk(pop.keys[index]);
    cx.reply.array(elements.len());
    elements.iter().for_each(|element| cx.reply.bulk(element));
    Ok(true)
}

/// The ends that LMOVE names, or those of RPOPLPUSH.
fn ends_of_move(cx: &Context<'_>) -> Result<(End, End), Refusal> {
    Ok(if cx.args.len() < 5 {
        (End::Back, End::Front)
    } else {
        (cx.end(3, ENDS)?, cx.end(4, ENDS)?)
    })
}

async fn move_element(cx: &mut Context<'_>) -> Outcome {
    let (from, to) = ends_of_move(cx)?;
    let moved = cx.db.list_move((cx.args.at(1), from), (cx.args.at(2), to)).await?;
    cx.reply.bulk_or_null(moved.as_deref());
    Ok(())
}

async fn blocking_move(cx: &mut Context<'_>) -> Outcome {
    let (source, (from, to)) = (cx.args.at(1), ends_of_move(cx)?);
    let (timeout, mut moved) = (waiting::seconds(cx, cx.args.len() - 1)?, None);
    if waiting::may_try(cx, &[source]) {
        moved = cx.db.list_move((source, from), (cx.args.at(2), to)).await?;
    }
    match moved {
        None if waiting::may_wait(cx) => waiting::wait(cx, &[source], A_LIST, timeout, cx.args),
        moved => cx.reply.bulk_or_null(moved.as_deref()),
    }
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.db.list_len(cx.args.at(1)).await?);
    Ok(())
}

async fn range(cx: &mut Context<'_>) -> Outcome {
    let (start, stop, mark) = (cx.integer(2)?, cx.integer(3)?, cx.reply.mark());
    let count =
        cx.db.list_range(cx.args.at(1), start, stop, |element| cx.reply.bulk(element)).await?;
    cx.reply.insert(mark, |reply| reply.array(count));
    Ok(())
}

/// The index of LINDEX and LSET. As in Redis, it may be malformed if the key is absent.
async fn index_argument(cx: &mut Context<'_>) -> Result<Option<i64>, Refusal> {
    match cx.integer(2) {
        Err(_) if cx.db.list_len(cx.args.at(1)).await? == 0 => Ok(None),
        index => index.map(Some),
    }
}

async fn index(cx: &mut Context<'_>) -> Outcome {
    match index_argument(cx).await? {
        Some(at) if cx.db.list_range(cx.args.at(1), at, at, |it| cx.reply.bulk(it)).await? > 0 => {}
        _ => cx.reply.null(),
    }
    Ok(())
}

async fn set(cx: &mut Context<'_>) -> Outcome {
    let index = index_argument(cx).await?.ok_or(Refusal::NO_SUCH_KEY)?;
    cx.db.list_set(cx.args.at(1), index, cx.args.at(3)).await?;
    cx.reply.ok();
    Ok(())
}

async fn insert(cx: &mut Context<'_>) -> Outcome {
    let side = cx.end(2, ["before", "after"])?;
    match cx.db.list_insert(cx.args.at(1), side, cx.args.at(3), cx.args.at(4)).await? {
        Some(len) => cx.reply.count(len),
        None => cx.reply.integer(-1),
    }
    Ok(())
}

async fn trim(cx: &mut Context<'_>) -> Outcome {
    cx.db.list_trim(cx.args.at(1), cx.integer(2)?, cx.integer(3)?).await?;
    cx.reply.ok();
    Ok(())
}

/// Splits a count whose sign names an end.
fn counted_from_end(count: i64) -> (usize, End) {
    (count.unsigned_abs() as usize, if count < 0 { End::Back } else { End::Front })
}

fn zero_as_unlimited(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let (count, from) = counted_from_end(cx.integer(2)?);
    let search = ListSearch::first(zero_as_unlimited(count), from);
    cx.reply.count(cx.db.list_remove(cx.args.at(1), cx.args.at(3), search).await?);
    Ok(())
}

const RANK_IS_ZERO: Refusal = Refusal::text(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
     negative to start from the end of the list",
);

async fn position(cx: &mut Context<'_>) -> Outcome {
    let (mut search, mut has_count) = (ListSearch::first(1, End::Front), false);
    for option in (3..cx.args.len()).step_by(2) {
        let is = |word| cx.is(option, word) && option + 1 < cx.args.len();
        let limit = |refusal| cx.at_least(option + 1, 0, refusal).map(zero_as_unlimited);
        if is("rank") {
            let (rank, from) = counted_from_end(cx.signed_count(option + 1)?);
            (search.skipped, search.from) = (rank.checked_sub(1).ok_or(RANK_IS_ZERO)?, from);
        } else if is("count") {
            (search.found_max, has_count) = (limit("ERR COUNT can't be negative")?, true);
        } else if is("maxlen") {
            search.compared_max = limit("ERR MAXLEN can't be negative")?;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    let found = cx.db.list_find(cx.args.at(1), cx.args.at(2), search).await?;
    if has_count {
        cx.reply.array(found.len());
    } else if found.is_empty() {
        cx.reply.null();
    }
    found.into_iter().for_each(|index| cx.reply.count(index));
    Ok(())
}
