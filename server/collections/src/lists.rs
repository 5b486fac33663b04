//! Lists: LPUSH, LPOP, LRANGE, BLMOVE and others.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_redis::End::{self, Back, Front};
use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::{Awaited, Refusal, Type};
use ferrokit_server_core::commands::builtin::arguments::unlimited_if_zero;
use ferrokit_server_core::commands::builtin::waiting;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use crate::arguments::{self, MultiPop};

const ENDS: [&str; 2] = ["left", "right"];
const A_LIST: Awaited = Awaited::Type(Type::List);

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("list", Categories::LIST).since("1.0.0");
    group
        .command("blmove", Exactly(6), blocking_move)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::BLOCKING)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("LMOVE that waits for an element.")
        .arguments(
            "source:key destination:key#1 wherefrom(left=LEFT|right=RIGHT) \
                 whereto(left=LEFT|right=RIGHT) timeout:double",
        )
        .complexity("O(1)")
        .since("6.2.0");
    group
        .command("blmpop", AtLeast(5), blocking_multi_pop)
        .flags(Flags::WRITE | Flags::BLOCKING)
        .keys(Keys::counted(2, Access::TAKEN))
        .summary("LMPOP that waits for an element.")
        .arguments(
            "timeout:double numkeys:integer key:key... where(left=LEFT|right=RIGHT) \
                 [count:integer=COUNT]",
        )
        .complexity("O(K+N) for K keys and N elements")
        .since("7.0.0");
    group
        .command("blpop", AtLeast(3), async |cx| blocking_pop(cx, Front).await)
        .flags(Flags::WRITE | Flags::BLOCKING)
        .keys(Keys::all_but_last(1, Access::TAKEN))
        .summary("Takes the first element of one of some lists, or waits for one.")
        .arguments("key:key... timeout:double")
        .complexity("O(K) for K keys")
        .since("2.0.0");
    group
        .command("brpop", AtLeast(3), async |cx| blocking_pop(cx, Back).await)
        .flags(Flags::WRITE | Flags::BLOCKING)
        .keys(Keys::all_but_last(1, Access::TAKEN))
        .summary("Takes the last element of one of some lists, or waits for one.")
        .arguments("key:key... timeout:double")
        .complexity("O(K) for K keys")
        .since("2.0.0");
    group
        .command("brpoplpush", Exactly(4), blocking_move)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::BLOCKING)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("RPOPLPUSH that waits for an element.")
        .arguments("source:key destination:key#1 timeout:double")
        .complexity("O(1)")
        .since("2.2.0")
        .replaced("6.2.0", "`BLMOVE`");
    group
        .command("lindex", Exactly(3), index)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the element at an index.")
        .arguments("key:key index:integer")
        .complexity("O(log L) in a list of L");
    group
        .command("linsert", Exactly(5), insert)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Puts an element next to another.")
        .arguments("key:key where(before=BEFORE|after=AFTER) pivot:string element:string")
        .complexity("O(N) for N elements before the pivot")
        .since("2.2.0");
    group
        .command("llen", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Counts the elements of a list.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("lmove", Exactly(5), move_element)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("Moves an element from an end of a list to an end of a list.")
        .arguments(
            "source:key destination:key#1 wherefrom(left=LEFT|right=RIGHT) \
                 whereto(left=LEFT|right=RIGHT)",
        )
        .complexity("O(1)")
        .since("6.2.0");
    group
        .command("lmpop", AtLeast(4), multi_pop)
        .flags(Flags::WRITE)
        .keys(Keys::counted(1, Access::TAKEN))
        .summary("Takes elements from an end of the first list that exists.")
        .arguments("numkeys:integer key:key... where(left=LEFT|right=RIGHT) [count:integer=COUNT]")
        .complexity("O(K+N) for K keys and N elements")
        .since("7.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("lpop", AtLeast(2), async |cx| pop(cx, Front).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Takes elements from the front of a list.")
        .arguments("key:key [count:integer@6.2.0]")
        .complexity("O(N) for N elements");
    group
        .command("lpos", AtLeast(3), position)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Finds the indexes of an element.")
        .arguments(
            "key:key element:string [rank:integer=RANK] [num-matches:integer=COUNT] \
                 [len:integer=MAXLEN]",
        )
        .complexity("O(N) for N elements compared")
        .since("6.0.6");
    group
        .treated(Treatment::COMBINES)
        .command("lpush", AtLeast(3), async |cx| push(cx, Front).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds elements at the front of a list.")
        .arguments("key:key element:string...")
        .complexity("O(N) for N elements");
    group
        .treated(Treatment::COMBINES)
        .command("lpushx", AtLeast(3), async |cx| push_if_present(cx, Front).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds elements at the front of a list that exists.")
        .arguments("key:key element:string...")
        .complexity("O(N) for N elements")
        .since("2.2.0");
    group
        .command("lrange", Exactly(4), range)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the elements between two indexes.")
        .arguments("key:key start:integer stop:integer")
        .complexity("O(log L + N) for N elements of L");
    group
        .command("lrem", Exactly(4), remove)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes occurrences of an element.")
        .arguments("key:key count:integer element:string")
        .complexity("O(N) for N elements compared");
    group
        .treated(Treatment::COMBINES)
        .command("lset", Exactly(4), set)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Replaces the element at an index.")
        .arguments("key:key index:integer element:string")
        .complexity("O(log L) in a list of L");
    group
        .treated(Treatment::COMBINES)
        .command("ltrim", Exactly(4), trim)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Keeps only the elements between two indexes.")
        .arguments("key:key start:integer stop:integer")
        .complexity("O(N) for N elements removed");
    group
        .treated(Treatment::COMBINES)
        .command("rpop", AtLeast(2), async |cx| pop(cx, Back).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Takes elements from the back of a list.")
        .arguments("key:key [count:integer@6.2.0]")
        .complexity("O(N) for N elements");
    group
        .command("rpoplpush", Exactly(3), move_element)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("Moves an element from the back of a list to the front of a list.")
        .arguments("source:key destination:key#1")
        .complexity("O(1)")
        .since("1.2.0")
        .replaced("6.2.0", "`LMOVE`");
    group
        .treated(Treatment::COMBINES)
        .command("rpush", AtLeast(3), async |cx| push(cx, Back).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds elements at the back of a list.")
        .arguments("key:key element:string...")
        .complexity("O(N) for N elements");
    group
        .treated(Treatment::COMBINES)
        .command("rpushx", AtLeast(3), async |cx| push_if_present(cx, Back).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds elements at the back of a list that exists.")
        .arguments("key:key element:string...")
        .complexity("O(N) for N elements")
        .since("2.2.0");
}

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
        return Err(Refusal::wrong_arity(cx.entry.name));
    }
    let count = arguments::pop_count(cx, 2)?;
    let mark = cx.reply.mark();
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
    let timeout = waiting::seconds(cx, cx.args.len() - 1)?;
    let mut keys = cx.rest(1);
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
    if !try_multi_pop(cx, &arguments::multi_pop(cx, 1, ENDS)?).await? {
        cx.reply.null_array();
    }
    Ok(())
}

async fn blocking_multi_pop(cx: &mut Context<'_>) -> Outcome {
    let pop = arguments::multi_pop(cx, 2, ENDS)?;
    let timeout = waiting::seconds(cx, 1)?;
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
    replies::each(cx.reply, elements, Vec::len, |reply, element| reply.bulk(element)).await;
    Ok(true)
}

/// The ends that LMOVE names, or those of RPOPLPUSH.
fn ends_of_move(cx: &Context<'_>) -> Result<(End, End), Refusal> {
    if cx.args.len() < 5 {
        return Ok((Back, Front));
    }
    Ok((arguments::end_at(cx, 3, ENDS)?, arguments::end_at(cx, 4, ENDS)?))
}

async fn move_element(cx: &mut Context<'_>) -> Outcome {
    let (from, to) = ends_of_move(cx)?;
    let moved = cx.db.list_move((cx.args.at(1), from), (cx.args.at(2), to)).await?;
    cx.reply.bulk_or_null(moved.as_deref());
    Ok(())
}

async fn blocking_move(cx: &mut Context<'_>) -> Outcome {
    let source = cx.args.at(1);
    let (from, to) = ends_of_move(cx)?;
    let timeout = waiting::seconds(cx, cx.args.len() - 1)?;
    let mut moved = None;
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
    let start = cx.args.integer(2)?;
    let stop = cx.args.integer(3)?;
    let mark = cx.reply.mark();
    let count =
        cx.db.list_range(cx.args.at(1), start, stop, |element| cx.reply.bulk(element)).await?;
    cx.reply.insert(mark, |reply| reply.array(count));
    Ok(())
}

/// The index of LINDEX and LSET. As in Redis, it may be malformed if the key is absent.
async fn index_argument(cx: &mut Context<'_>) -> Result<Option<i64>, Refusal> {
    match cx.args.integer(2) {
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
    let side = arguments::end_at(cx, 2, ["before", "after"])?;
    match cx.db.list_insert(cx.args.at(1), side, cx.args.at(3), cx.args.at(4)).await? {
        Some(len) => cx.reply.count(len),
        None => cx.reply.integer(-1),
    }
    Ok(())
}

async fn trim(cx: &mut Context<'_>) -> Outcome {
    cx.db.list_trim(cx.args.at(1), cx.args.integer(2)?, cx.args.integer(3)?).await?;
    cx.reply.ok();
    Ok(())
}

/// Splits a count whose sign names an end.
fn counted_from_end(count: i64) -> (usize, End) {
    (count.unsigned_abs() as usize, if count < 0 { End::Back } else { End::Front })
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let (count, from) = counted_from_end(cx.args.integer(2)?);
    let search = ListSearch::first(unlimited_if_zero(count), from);
    cx.reply.count(cx.db.list_remove(cx.args.at(1), cx.args.at(3), search).await?);
    Ok(())
}

const RANK_IS_ZERO: Refusal = Refusal::text(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
     negative to start from the end of the list",
);

async fn position(cx: &mut Context<'_>) -> Outcome {
    let mut search = ListSearch::first(1, End::Front);
    let mut has_count = false;
    for option in (3..cx.args.len()).step_by(2) {
        let is = |word| cx.args.is(option, word) && option + 1 < cx.args.len();
        let limit = |refusal| cx.args.at_least(option + 1, 0, refusal).map(unlimited_if_zero);
        if is("rank") {
            let (rank, from) = counted_from_end(arguments::signed_count(cx, option + 1)?);
            search.skipped = rank.checked_sub(1).ok_or(RANK_IS_ZERO)?;
            search.from = from;
        } else if is("count") {
            search.found_max = limit("ERR COUNT can't be negative")?;
            has_count = true;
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
    replies::each(cx.reply, found, |_| 0, |reply, index| reply.count(*index)).await;
    Ok(())
}
