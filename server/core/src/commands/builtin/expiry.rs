//! Expiry: EXPIRE, TTL and similar commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::shown;
use ferrokit_redis::Refusal;
use ferrokit_redis::keys::ExpireConditions;

use super::expire_time::{self, Unit};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::KEYSPACE).since("2.6.0");
    group
        .command("expire", AtLeast(3), async |cx| set_expiry(cx, Unit::Seconds).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets a key expire after a number of seconds.")
        .arguments("key:key seconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]")
        .complexity("O(1)")
        .since("1.0.0")
        .changed("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.");
    group
        .command("expireat", AtLeast(3), async |cx| set_expiry(cx, Unit::UnixSeconds).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets a key expire at a point in time, given in Unix seconds.")
        .arguments("key:key unix-time-seconds:unix-time [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]")
        .complexity("O(1)")
        .since("1.2.0")
        .changed("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.");
    group
        .command("expiretime", Exactly(2), async |cx| tell(cx, Unit::UnixSeconds).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells when a key expires, in Unix seconds.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .command("persist", Exactly(2), persist)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Keeps a key from expiring.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("2.2.0");
    group
        .command("pexpire", AtLeast(3), async |cx| set_expiry(cx, Unit::Millis).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets a key expire after a number of milliseconds.")
        .arguments("key:key milliseconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]")
        .complexity("O(1)")
        .changed("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.");
    group
        .command("pexpireat", AtLeast(3), async |cx| set_expiry(cx, Unit::UnixMillis).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets a key expire at a point in time, given in Unix milliseconds.")
        .arguments(
            "key:key unix-time-milliseconds:unix-time [condition(nx=NX|xx=XX|gt=GT|\
                 lt=LT)@7.0.0]",
        )
        .complexity("O(1)")
        .changed("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.");
    group
        .command("pexpiretime", Exactly(2), async |cx| tell(cx, Unit::UnixMillis).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells when a key expires, in Unix milliseconds.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .command("pttl", Exactly(2), async |cx| tell(cx, Unit::Millis).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Tells how many milliseconds a key has left.")
        .arguments("key:key")
        .complexity("O(1)")
        .changed("2.8.0", "Answers -2 for a missing key.");
    group
        .command("ttl", Exactly(2), async |cx| tell(cx, Unit::Seconds).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Tells how many seconds a key has left.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("1.0.0")
        .changed("2.8.0", "Answers -2 for a missing key.");
}

fn conditions(cx: &Context<'_>) -> Result<ExpireConditions, Refusal> {
    let mut conditions = ExpireConditions::default();
    for option in cx.args.from(3) {
        let flag = if option.eq_ignore_ascii_case(b"nx") {
            &mut conditions.absent
        } else if option.eq_ignore_ascii_case(b"xx") {
            &mut conditions.present
        } else if option.eq_ignore_ascii_case(b"gt") {
            &mut conditions.later
        } else if option.eq_ignore_ascii_case(b"lt") {
            &mut conditions.earlier
        } else {
            let option = shown(option);
            return Err(Refusal::Text(format!("ERR Unsupported option {option}").into()));
        };
        *flag = true;
    }
    if conditions.absent && (conditions.present || conditions.later || conditions.earlier) {
        return Err(Refusal::text(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if conditions.later && conditions.earlier {
        return Err(Refusal::text("ERR GT and LT options at the same time are not compatible"));
    }
    Ok(conditions)
}

async fn set_expiry(cx: &mut Context<'_>, unit: Unit) -> Outcome {
    let conditions = conditions(cx)?;
    let at = expire_time::any(cx.args.integer(2)?, unit, cx.db.timestamp(), cx.entry.name)?;
    let is_set = cx.db.expire(cx.args.at(1), at, conditions).await?;
    cx.reply.integer(i64::from(is_set));
    Ok(())
}

async fn persist(cx: &mut Context<'_>) -> Outcome {
    let had_expiry = cx.db.persist(cx.args.at(1)).await?;
    cx.reply.integer(i64::from(had_expiry));
    Ok(())
}

/// Answers -2 for a missing key, -1 for a key without an expiry, and otherwise its expiry.
async fn tell(cx: &mut Context<'_>, unit: Unit) -> Outcome {
    let origin = if matches!(unit, Unit::Seconds | Unit::Millis) { cx.db.now().0 } else { 0 };
    let in_unit = |millis: u64| match unit {
        Unit::Seconds | Unit::UnixSeconds => millis.saturating_add(500) / 1000,
        Unit::Millis | Unit::UnixMillis => millis,
    };
    let expire_at = cx.db.expire_time(cx.args.at(1)).await?;
    cx.reply.integer(match expire_at {
        None => -2,
        Some(None) => -1,
        Some(Some(at)) => i64::try_from(in_unit(at.0.saturating_sub(origin))).unwrap_or(i64::MAX),
    });
    Ok(())
}
