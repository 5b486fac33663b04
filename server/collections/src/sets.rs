//! Sets: SADD, SMEMBERS, SPOP, SINTER and others.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_redis::sets::SetOperation::{self, Difference, Intersection, Union};
use ferrokit_redis::{Refusal, Type};
use ferrokit_server_core::commands::builtin::scan::ElementScan;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use crate::arguments;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("set", Categories::SET).since("1.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("sadd", AtLeast(3), add)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds members.")
        .arguments("key:key member:string...")
        .complexity("O(N) for N members");
    group
        .command("scard", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Counts the members of a set.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("sdiff", AtLeast(2), async |cx| combine(cx, Difference).await)
        .flags(Flags::READONLY)
        .keys(Keys::rest(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists the members that only the first set has.")
        .arguments("key:key...")
        .complexity("O(K*N) for K sets, of which the first has N members");
    group
        .command("sdiffstore", AtLeast(3), async |cx| store(cx, Difference).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::rest(2, Access::READ))
        .summary("Stores the result of SDIFF.")
        .arguments("destination:key key:key#1...")
        .complexity("O(K*N) for K sets, of which the first has N members");
    group
        .command("sinter", AtLeast(2), async |cx| combine(cx, Intersection).await)
        .flags(Flags::READONLY)
        .keys(Keys::rest(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists the members that all sets have.")
        .arguments("key:key...")
        .complexity("O(K*N) for K sets, of which the smallest has N members");
    group
        .command("sintercard", AtLeast(3), intersection_len)
        .flags(Flags::READONLY)
        .keys(Keys::counted(1, Access::READ))
        .summary("Counts the members that all sets have.")
        .arguments("numkeys:integer key:key... [limit:integer=LIMIT]")
        .complexity("O(K*N) for K sets, of which the smallest has N members")
        .since("7.0.0");
    group
        .command("sinterstore", AtLeast(3), async |cx| store(cx, Intersection).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .keys(Keys::rest(2, Access::READ))
        .summary("Stores the result of SINTER.")
        .arguments("destination:key key:key#1...")
        .complexity("O(K*N) for K sets, of which the smallest has N members");
    group
        .command("sismember", Exactly(3), contains)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Tells whether a set has a member.")
        .arguments("key:key member:string")
        .complexity("O(1)");
    group
        .command("smembers", Exactly(2), members)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists all members.")
        .arguments("key:key")
        .complexity("O(N) for N members");
    group
        .command("smismember", AtLeast(3), contains_many)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells which of some members a set has.")
        .arguments("key:key member:string...")
        .complexity("O(N) for N members")
        .since("6.2.0");
    group
        .command("smove", Exactly(4), move_member)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("Takes a member out of a set and adds it to another.")
        .arguments("source:key destination:key#1 member:string")
        .complexity("O(1)");
    group
        .treated(Treatment::COMBINES)
        .command("spop", AtLeast(2), pop)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .tips(&["nondeterministic_output"])
        .summary("Takes members at random.")
        .arguments("key:key [count:integer@3.2.0]")
        .complexity("O(N) for N members");
    group
        .command("srandmember", AtLeast(2), sample)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Picks members at random.")
        .arguments("key:key [count:integer@2.6.0]")
        .complexity("O(N) for N members");
    group
        .treated(Treatment::COMBINES)
        .command("srem", AtLeast(3), remove)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes members.")
        .arguments("key:key member:string...")
        .complexity("O(N) for N members");
    group
        .command("sscan", AtLeast(3), scan)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Lists members in portions, from one call to the next.")
        .arguments("key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT]")
        .complexity("O(N) for N members")
        .since("2.8.0");
    group
        .command("sunion", AtLeast(2), async |cx| combine(cx, Union).await)
        .flags(Flags::READONLY)
        .keys(Keys::rest(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists the members that any of the sets has.")
        .arguments("key:key...")
        .complexity("O(N) for N members");
    group
        .command("sunionstore", AtLeast(3), async |cx| store(cx, Union).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::rest(2, Access::READ))
        .summary("Stores the result of SUNION.")
        .arguments("destination:key key:key#1...")
        .complexity("O(N) for N members");
}

async fn add(cx: &mut Context<'_>) -> Outcome {
    let added = cx.db.set_add(cx.args.at(1), &cx.rest(2)).await?;
    cx.reply.count(added);
    Ok(())
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let removed = cx.db.set_remove(cx.args.at(1), &cx.rest(2)).await?;
    cx.reply.count(removed);
    Ok(())
}

async fn contains(cx: &mut Context<'_>) -> Outcome {
    let candidates = cx.rest(2);
    cx.db.set_contains(cx.args.at(1), &candidates, &mut |is| cx.reply.integer(is.into())).await
}

async fn contains_many(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    contains(cx).await
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.db.set_len(cx.args.at(1)).await?);
    Ok(())
}

async fn members(cx: &mut Context<'_>) -> Outcome {
    let mark = cx.reply.mark();
    let mut count = 0;
    let mut write = |member: &[u8]| {
        cx.reply.bulk(member);
        count += 1;
    };
    cx.db.set_scan(cx.args.at(1), 0, usize::MAX, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.set(count));
    Ok(())
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let mut scan = ElementScan::parse(cx, Type::Set).await?;
    let cursor = scan.cursor;
    let count = scan.count;
    let mut write = |member: &[u8]| scan.write(cx.reply, member, None);
    let next = cx.db.set_scan(cx.args.at(1), cursor, count, &mut write).await?;
    scan.finish(cx.reply, next);
    Ok(())
}

async fn pop(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::SYNTAX);
    }
    let count = arguments::pop_count(cx, 2)?;
    let mark = cx.reply.mark();
    let popped =
        cx.db.set_pop(cx.args.at(1), count.unwrap_or(1), &mut |it| cx.reply.bulk(it)).await?;
    match count {
        Some(_) => cx.reply.insert(mark, |reply| reply.set(popped)),
        None if popped == 0 => cx.reply.null(),
        None => {}
    }
    Ok(())
}

async fn sample(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::SYNTAX);
    }
    let count = cx.args.get(2).map(|_| arguments::signed_count(cx, 2)).transpose()?;
    let mark = cx.reply.mark();
    let mut found = 0;
    let mut write = |member: &[u8]| {
        cx.reply.bulk(member);
        found += 1;
        cx.reply.while_it_fits()
    };
    cx.db.set_sample(cx.args.at(1), count.unwrap_or(-1), &mut write).await?;
    match count {
        Some(_) => cx.reply.insert(mark, |reply| reply.array(found)),
        None if found == 0 => cx.reply.null(),
        None => {}
    }
    Ok(())
}

async fn move_member(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(cx.db.set_move(cx.args.at(1), cx.args.at(2), cx.args.at(3)).await?.into());
    Ok(())
}

async fn combine(cx: &mut Context<'_>, operation: SetOperation) -> Outcome {
    let members = cx.db.set_combine(operation, &cx.rest(1), usize::MAX).await?;
    cx.reply.set(members.len());
    replies::each(cx.reply, members, Vec::len, |reply, member| reply.bulk(member)).await;
    Ok(())
}

async fn store(cx: &mut Context<'_>, operation: SetOperation) -> Outcome {
    let len = cx.db.set_combine_into(operation, &cx.rest(2), cx.args.at(1)).await?;
    cx.reply.count(len);
    Ok(())
}

async fn intersection_len(cx: &mut Context<'_>) -> Outcome {
    let count = cx.args.at_least(1, 1, "ERR numkeys should be greater than 0")?;
    let rest = cx.rest(2);
    let keys = rest
        .get(..count)
        .ok_or(Refusal::text("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for option in (2 + count..cx.args.len()).step_by(2) {
        if !cx.args.is(option, "limit") || option + 1 == cx.args.len() {
            return Err(Refusal::SYNTAX);
        }
        limit = cx.args.at_least(option + 1, 0, "ERR LIMIT can't be negative")?;
    }
    let limit = if limit == 0 { usize::MAX } else { limit };
    cx.reply.count(cx.db.set_intersection_len(keys, limit).await?);
    Ok(())
}
