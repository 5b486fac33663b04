//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking forms.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_protocol::Reply;
use ferrokit_redis::sorted_sets::Scored;
use ferrokit_redis::{Awaited, End, Refusal, Type};
use ferrokit_server_core::commands::builtin::waiting;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use crate::arguments::{self, MultiPop};

const ENDS: [&str; 2] = ["min", "max"];
const A_SORTED_SET: Awaited = Awaited::Type(Type::SortedSet);

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("sorted-set", Categories::SORTEDSET).since("5.0.0");
    group
        .command("bzmpop", AtLeast(5), blocking_multi_pop)
        .flags(Flags::WRITE | Flags::BLOCKING)
        .keys(Keys::counted(2, Access::TAKEN))
        .summary("Takes members from an end of one of several sorted sets, or waits for some.")
        .arguments(
            "timeout:double numkeys:integer key:key... where(min=MIN|max=MAX) \
                 [count:integer=COUNT]",
        )
        .complexity("O(K+M*log(N)) for K keys, and M of N members")
        .since("7.0.0");
    group
        .command("bzpopmax", AtLeast(3), async |cx| blocking_pop(cx, End::Back).await)
        .flags(Flags::WRITE | Flags::BLOCKING | Flags::FAST)
        .keys(Keys::all_but_last(1, Access::TAKEN))
        .summary("Takes the member with the highest score, or waits for one.")
        .arguments("key:key... timeout:double")
        .complexity("O(log(N)) for a set of N members");
    group
        .command("bzpopmin", AtLeast(3), async |cx| blocking_pop(cx, End::Front).await)
        .flags(Flags::WRITE | Flags::BLOCKING | Flags::FAST)
        .keys(Keys::all_but_last(1, Access::TAKEN))
        .summary("Takes the member with the lowest score, or waits for one.")
        .arguments("key:key... timeout:double")
        .complexity("O(log(N)) for a set of N members");
    group
        .command("zmpop", AtLeast(4), multi_pop)
        .flags(Flags::WRITE)
        .keys(Keys::counted(1, Access::TAKEN))
        .summary("Takes members from an end of the first sorted set that exists.")
        .arguments("numkeys:integer key:key... where(min=MIN|max=MAX) [count:integer=COUNT]")
        .complexity("O(K+M*log(N)) for K keys, and M of N members")
        .since("7.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("zpopmax", AtLeast(2), async |cx| pop(cx, End::Back).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Takes the members with the highest scores.")
        .arguments("key:key [count:integer]")
        .complexity("O(M*log(N)) for M of N members");
    group
        .treated(Treatment::COMBINES)
        .command("zpopmin", AtLeast(2), async |cx| pop(cx, End::Front).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Takes the members with the lowest scores.")
        .arguments("key:key [count:integer]")
        .complexity("O(M*log(N)) for M of N members");
}

async fn pop(cx: &mut Context<'_>, end: End) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::SYNTAX);
    }
    let count = arguments::pop_count(cx, 2)?;
    let mark = cx.reply.mark();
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

async fn blocking_pop(cx: &mut Context<'_>, end: End) -> Outcome {
    let timeout = waiting::seconds(cx, cx.args.len() - 1)?;
    let mut keys = cx.rest(1);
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

async fn multi_pop(cx: &mut Context<'_>) -> Outcome {
    let pop = arguments::multi_pop(cx, 1, ENDS)?;
    if !try_multi_pop(cx, &pop).await? {
        cx.reply.null_array();
    }
    Ok(())
}

async fn blocking_multi_pop(cx: &mut Context<'_>) -> Outcome {
    let pop = arguments::multi_pop(cx, 2, ENDS)?;
    let timeout = waiting::seconds(cx, 1)?;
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
    let write = |reply: &mut Reply, (member, score): &Scored| {
        reply.array(2);
        reply.bulk(member);
        reply.score(*score);
    };
    replies::each(cx.reply, members, |(member, _)| member.len(), write).await;
    Ok(true)
}
