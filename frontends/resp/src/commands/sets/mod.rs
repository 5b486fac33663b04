//! Sets: SADD, SMEMBERS, SPOP, SINTER and others.

mod rows;

use ferrokit_redis::Type;
use ferrokit_redis::sets::SetOperation;

pub(super) use self::rows::ROWS;
use super::scan::ElementScan;
use super::{Context, Outcome, Refusal};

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
    let (mark, mut count) = (cx.reply.mark(), 0);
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
    let (cursor, count) = (scan.cursor, scan.count);
    let mut write = |member: &[u8]| scan.write(cx.reply, member, None);
    let next = cx.db.set_scan(cx.args.at(1), cursor, count, &mut write).await?;
    scan.finish(cx.reply, next);
    Ok(())
}

async fn pop(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 {
        return Err(Refusal::SYNTAX);
    }
    let (count, mark) = (cx.pop_count(2)?, cx.reply.mark());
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
    let count = cx.args.get(2).map(|_| cx.signed_count(2)).transpose()?;
    let (mark, mut found) = (cx.reply.mark(), 0);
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
    members.iter().for_each(|member| cx.reply.bulk(member));
    Ok(())
}

async fn store(cx: &mut Context<'_>, operation: SetOperation) -> Outcome {
    let len = cx.db.set_combine_into(operation, &cx.rest(2), cx.args.at(1)).await?;
    cx.reply.count(len);
    Ok(())
}

async fn intersection_len(cx: &mut Context<'_>) -> Outcome {
    let (count, rest) = (cx.at_least(1, 1, "ERR numkeys should be greater than 0")?, cx.rest(2));
    let keys = rest
        .get(..count)
        .ok_or(Refusal::text("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    for option in (2 + count..cx.args.len()).step_by(2) {
        if !cx.is(option, "limit") || option + 1 == cx.args.len() {
            return Err(Refusal::SYNTAX);
        }
        limit = cx.at_least(option + 1, 0, "ERR LIMIT can't be negative")?;
    }
    let limit = if limit == 0 { usize::MAX } else { limit };
    cx.reply.count(cx.db.set_combine(SetOperation::Intersection, keys, limit).await?.len());
    Ok(())
}
