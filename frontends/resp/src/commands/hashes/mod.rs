//! Hashes: HSET, HGET, HGETALL, HSCAN and others.

mod rows;

use ferrokit_redis::Type;
use ferrokit_redis::decimal::Number;
use smallvec::SmallVec;

pub(super) use self::rows::ROWS;
use super::scan::ElementScan;
use super::{Context, Outcome, Refusal};

/// What a command lists of a hash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Fields,
    Values,
    Both,
}

async fn set(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() % 2 == 1 {
        return Err(Refusal::wrong_arity(cx.info.name));
    }
    let pairs = (2..cx.args.len()).step_by(2).map(|at| (cx.args.at(at), cx.args.at(at + 1)));
    let added = cx.db.hash_set(cx.args.at(1), &pairs.collect::<SmallVec<[_; 2]>>()).await?;
    match cx.info.name {
        "hmset" => cx.reply.ok(),
        _ => cx.reply.count(added),
    }
    Ok(())
}

async fn set_if_absent(cx: &mut Context<'_>) -> Outcome {
    let is_set = cx.db.hash_set_if_absent(cx.args.at(1), cx.args.at(2), cx.args.at(3)).await?;
    cx.reply.integer(is_set.into());
    Ok(())
}

async fn get(cx: &mut Context<'_>) -> Outcome {
    let fields = cx.rest(2);
    cx.db.hash_get(cx.args.at(1), &fields, &mut |value| cx.reply.bulk_or_null(value)).await
}

async fn get_many(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    get(cx).await
}

async fn value_len(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.hash_value_len(cx.args.at(1), cx.args.at(2)).await?;
    cx.reply.count(len.unwrap_or(0));
    Ok(())
}

async fn exists(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(cx.db.hash_contains(cx.args.at(1), cx.args.at(2)).await?.into());
    Ok(())
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let removed = cx.db.hash_remove(cx.args.at(1), &cx.rest(2)).await?;
    cx.reply.count(removed);
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.db.hash_len(cx.args.at(1)).await?);
    Ok(())
}

async fn incr_by(cx: &mut Context<'_>) -> Outcome {
    let sum = cx.db.hash_incr_by(cx.args.at(1), cx.args.at(2), cx.integer(3)?).await?;
    cx.reply.integer(sum);
    Ok(())
}

async fn incr_by_float(cx: &mut Context<'_>) -> Outcome {
    let delta = Number::parse(cx.args.at(3)).ok_or(Refusal::NOT_A_FLOAT)?;
    if matches!(delta, Number::Float(float) if float.is_infinite()) {
        return Err(Refusal::text("ERR value is NaN or Infinity"));
    }
    cx.reply.bulk(cx.db.hash_incr_by_float(cx.args.at(1), cx.args.at(2), delta).await?.as_bytes());
    Ok(())
}

async fn list(cx: &mut Context<'_>, listed: Listed) -> Outcome {
    let (mark, mut count) = (cx.reply.mark(), 0);
    let mut write = |field: &[u8], value: &[u8]| {
        if listed != Listed::Values {
            cx.reply.bulk(field);
        }
        if listed != Listed::Fields {
            cx.reply.bulk(value);
        }
        count += 1;
    };
    let wants_value = |_: &[u8]| listed != Listed::Fields;
    cx.db.hash_scan_some_values(cx.args.at(1), 0, usize::MAX, &wants_value, &mut write).await?;
    cx.reply.insert(mark, |reply| {
        if listed == Listed::Both { reply.map(count) } else { reply.array(count) }
    });
    Ok(())
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let mut scan = ElementScan::parse(cx, Type::Hash).await?;
    let (cursor, count) = (scan.cursor, scan.count);
    let matches = scan.matcher();
    let mut write = |field: &[u8], value: &[u8]| scan.write(cx.reply, field, Some(value));
    let next =
        cx.db.hash_scan_some_values(cx.args.at(1), cursor, count, &matches, &mut write).await?;
    scan.finish(cx.reply, next);
    Ok(())
}

async fn sample(cx: &mut Context<'_>) -> Outcome {
    let ((count, has_values), mark, mut found) =
        (cx.sample_count("withvalues")?, cx.reply.mark(), 0);
    let mut write = |field: &[u8], value: &[u8]| {
        if has_values {
            cx.reply.pair();
        }
        cx.reply.bulk(field);
        if has_values {
            cx.reply.bulk(value);
        }
        found += 1;
        cx.reply.while_it_fits()
    };
    let wanted = count.unwrap_or(-1);
    if has_values {
        cx.db.hash_sample(cx.args.at(1), wanted, &mut write).await?;
    } else {
        cx.db.hash_sample_fields(cx.args.at(1), wanted, &mut |field| write(field, &[])).await?;
    }
    match count {
        Some(_) if has_values => cx.reply.insert(mark, |reply| reply.pairs(found)),
        Some(_) => cx.reply.insert(mark, |reply| reply.array(found)),
        None if found == 0 => cx.reply.null(),
        None => {}
    }
    Ok(())
}
