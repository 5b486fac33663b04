//! Counters: INCR, DECR and similar commands.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::Refusal;
use ferrokit_redis::decimal::Number;

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("string", Categories::STRING).since("1.0.0");
    group
        .command("decr", Exactly(2), async |cx| add(cx, -1).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Subtracts one from the integer in a key; a missing key counts as 0.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("decrby", Exactly(3), decr_by)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Subtracts a number from the integer in a key; a missing key counts as 0.")
        .arguments("key:key decrement:integer")
        .complexity("O(1)");
    group
        .command("incr", Exactly(2), async |cx| add(cx, 1).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds one to the integer in a key; a missing key counts as 0.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("incrby", Exactly(3), async |cx| add(cx, cx.args.integer(2)?).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a number to the integer in a key; a missing key counts as 0.")
        .arguments("key:key increment:integer")
        .complexity("O(1)");
    group
        .command("incrbyfloat", Exactly(3), incr_by_float)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a decimal number to the one in a key; a missing key counts as 0.")
        .arguments("key:key increment:double")
        .complexity("O(1)")
        .since("2.6.0");
}

async fn decr_by(cx: &mut Context<'_>) -> Outcome {
    let delta =
        cx.args.integer(2)?.checked_neg().ok_or(Refusal::text("ERR decrement would overflow"))?;
    add(cx, delta).await
}

async fn add(cx: &mut Context<'_>, delta: i64) -> Outcome {
    let sum = cx.db.incr_by(cx.args.at(1), delta).await?;
    cx.reply.integer(sum);
    Ok(())
}

async fn incr_by_float(cx: &mut Context<'_>) -> Outcome {
    let delta = Number::parse(cx.args.at(2)).ok_or(Refusal::NOT_A_FLOAT)?;
    let sum = cx.db.incr_by_float(cx.args.at(1), delta).await?;
    cx.reply.bulk(sum.as_bytes());
    Ok(())
}
