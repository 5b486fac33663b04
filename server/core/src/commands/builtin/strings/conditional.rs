//! Writes of strings under a condition: MSETEX, DELEX and DELIFEQ, and DIGEST for their sake.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::compared::{self, Comparison};
use ferrokit_redis::{Refusal, RefusalKind};

use super::options;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

const INVALID_COUNT: &str = "ERR invalid numkeys value";

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("string", Categories::STRING).since("8.4.0");
    group
        .command("delex", AtLeast(2), delete_ex)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes a key, if its string meets a condition.")
        .arguments(
            "key:key [condition(ifeq-value:string=IFEQ|ifne-value:string=IFNE|\
                 ifdeq-digest:string=IFDEQ|ifdne-digest:string=IFDNE)]",
        )
        .complexity("O(N) for a string of N bytes");
    group
        .command("delifeq", Exactly(3), delete_if_equal)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RM | Access::DELETE))
        .summary("Removes a key, if it has a given string.")
        .arguments("key:key value:string")
        .complexity("O(N) for a string of N bytes")
        .since("9.0.0");
    group
        .command("digest", Exactly(2), digest)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells the hash of a string, for `IFDEQ` and `IFDNE`.")
        .arguments("key:key")
        .complexity("O(N) for a string of N bytes");
    group
        .command("msetex", AtLeast(4), set_many)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::of_counted_pairs(1, Access::WRITTEN))
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .summary("Stores strings in several keys at once, with a condition and an expiry.")
        .arguments(
            "numkeys:integer data{key:key value:string}... [condition(nx=NX|xx=XX)] \
                 [expiration(seconds:integer=EX|milliseconds:integer=PX|\
                 unix-time-seconds:unix-time=EXAT|unix-time-milliseconds:unix-time=PXAT|\
                 keepttl=KEEPTTL)]",
        )
        .complexity("O(N) for N keys");
}

async fn set_many(cx: &mut Context<'_>) -> Outcome {
    let count = cx.args.at_least(1, 1, INVALID_COUNT)?;
    i32::try_from(count).map_err(|_| Refusal::text(INVALID_COUNT))?;
    let end = 2 + 2 * count;
    if end > cx.args.len() {
        return Err(Refusal::text("ERR wrong number of key-value pairs"));
    }
    let (options, comparison) = options::of_set(cx, end)?;
    if options.gets || comparison.is_some() {
        return Err(Refusal::SYNTAX);
    }
    let pair_at = |index| (cx.args.at(index), cx.args.at(index + 1));
    let pairs: Vec<_> = (2..end).step_by(2).map(pair_at).collect();
    let is_set = cx.db.set_many_with(&pairs, options.condition, options.expiry).await?;
    cx.reply.integer(is_set.into());
    Ok(())
}

async fn delete_ex(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let removed = match (cx.args.len(), options::comparison(cx, 2)) {
        (2, _) => cx.db.delete(&[key]).await,
        (4, Some(comparison)) => cx.db.delete_if(key, comparison).await.map(usize::from),
        // As in Redis, an absent key and a wrong type go before a wrong condition.
        (4, None) => cx.db.get(key, |_| {}).await.and_then(|exists| match exists {
            true => Err(Refusal::text("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")),
            false => Ok(0),
        }),
        _ => Err(Refusal::wrong_arity(cx.entry.name)),
    };
    cx.reply.count(removed.map_err(|refusal| match refusal.kind() {
        RefusalKind::WrongType => {
            Refusal::text("ERR Key should be of string type if conditions are specified")
        }
        _ => refusal,
    })?);
    Ok(())
}

async fn delete_if_equal(cx: &mut Context<'_>) -> Outcome {
    let is_removed = cx.db.delete_if(cx.args.at(1), Comparison::Equal(cx.args.at(2))).await?;
    cx.reply.integer(is_removed.into());
    Ok(())
}

async fn digest(cx: &mut Context<'_>) -> Outcome {
    let mut digest = None;
    cx.db.get(cx.args.at(1), |string| digest = Some(compared::digest(string))).await?;
    cx.reply.bulk_or_null(digest.as_ref().map(String::as_bytes));
    Ok(())
}
