//! The expiries of fields: HEXPIRE, HTTL, HPERSIST, HSETEX, HGETEX and others.

use ferrokit_engine::UnixMillis;
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::hashes::{ExpiryOutcome, FieldSetOptions};
use ferrokit_redis::{Expiry, Refusal, Result, Type};
use ferrokit_server_core::commands::builtin::expire_time::Unit;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use super::field_list::{self, Accessing, Expiring, Verb};

/// The answers for an absent field, and for one without an expiry.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("hash", Categories::HASH).since("7.4.0");
    group
        .treated(Treatment::COMBINES)
        .command("hexpire", AtLeast(6), async |cx| expire(cx, Unit::Seconds).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets fields expire after a number of seconds.")
        .arguments(
            "key:key seconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)] \
                 fields=FIELDS{numfields:integer field:string...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .treated(Treatment::COMBINES)
        .command("hexpireat", AtLeast(6), async |cx| expire(cx, Unit::UnixSeconds).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets fields expire at a Unix time in seconds.")
        .arguments(
            "key:key unix-time-seconds:unix-time [condition(nx=NX|xx=XX|gt=GT|lt=LT)] \
                 fields=FIELDS{numfields:integer field:string...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .command("hexpiretime", AtLeast(5), async |cx| expire_times(cx, Unit::UnixSeconds).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells at which Unix time in seconds fields expire.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .treated(Treatment::COMBINES)
        .command("hgetdel", AtLeast(5), get_del)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Reads fields and removes them.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry")
        .since("8.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("hgetex", AtLeast(5), get_ex)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(
            Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE)
                .notes("Writes, too: it can change when fields expire"),
        )
        .summary("Reads fields and can change when they expire.")
        .arguments(
            "key:key [expiration(seconds:integer=EX|milliseconds:integer=PX|\
                 unix-time-seconds:unix-time=EXAT|unix-time-milliseconds:unix-time=PXAT|\
                 persist=PERSIST)] fields=FIELDS{numfields:integer field:string...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry")
        .since("8.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("hpersist", AtLeast(5), persist)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Removes the expiry of fields.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .treated(Treatment::COMBINES)
        .command("hpexpire", AtLeast(6), async |cx| expire(cx, Unit::Millis).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets fields expire after a number of milliseconds.")
        .arguments(
            "key:key milliseconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)] \
                 fields=FIELDS{numfields:integer field:string...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .treated(Treatment::COMBINES)
        .command("hpexpireat", AtLeast(6), async |cx| expire(cx, Unit::UnixMillis).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Lets fields expire at a Unix time in milliseconds.")
        .arguments(
            "key:key unix-time-milliseconds:unix-time [condition(nx=NX|xx=XX|gt=GT|lt=LT)] \
                 fields=FIELDS{numfields:integer field:string...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .command("hpexpiretime", AtLeast(5), async |cx| expire_times(cx, Unit::UnixMillis).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Tells at which Unix time in milliseconds fields expire.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .command("hpttl", AtLeast(5), async |cx| expire_times(cx, Unit::Millis).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Tells in how many milliseconds fields expire.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry");
    group
        .treated(Treatment::COMBINES)
        .command("hsetex", AtLeast(6), set_ex)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Writes fields and can set when they expire.")
        .arguments(
            "key:key [key-condition(nx=NX|xx=XX)] [condition(fnx=FNX|fxx=FXX)] \
                 [expiration(seconds:integer=EX|milliseconds:integer=PX|\
                 unix-time-seconds:unix-time=EXAT|unix-time-milliseconds:unix-time=PXAT|\
                 keepttl=KEEPTTL)] \
                 fields=FIELDS{numfields:integer data{field:string value:string}...}",
        )
        .complexity("O(N log M) for N fields, if M fields have an expiry")
        .since("8.0.0");
    group
        .command("httl", AtLeast(5), async |cx| expire_times(cx, Unit::Seconds).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Tells in how many seconds fields expire.")
        .arguments("key:key fields=FIELDS{numfields:integer field:string...}")
        .complexity("O(N log M) for N fields, if M fields have an expiry");
}

async fn expire(cx: &mut Context<'_>, unit: Unit) -> Outcome {
    let parsed = Expiring::parse(cx, unit);
    let Expiring { at, conditions, fields } = after_type(cx, parsed).await?;
    let outcomes = cx.db.hash_expire(cx.args.at(1), &fields, at, conditions).await?;
    write_outcomes(cx, &outcomes, 0);
    Ok(())
}

async fn persist(cx: &mut Context<'_>) -> Outcome {
    let parsed = field_list::plain(cx);
    let fields = after_type(cx, parsed).await?;
    let outcomes = cx.db.hash_persist(cx.args.at(1), &fields).await?;
    write_outcomes(cx, &outcomes, NO_EXPIRY);
    Ok(())
}

fn write_outcomes(cx: &mut Context<'_>, outcomes: &[ExpiryOutcome], unchanged: i64) {
    cx.reply.array(outcomes.len());
    for outcome in outcomes {
        cx.reply.integer(match outcome {
            ExpiryOutcome::Absent => NO_FIELD,
            ExpiryOutcome::Unchanged => unchanged,
            ExpiryOutcome::Changed => 1,
            ExpiryOutcome::Removed => 2,
        });
    }
}

async fn expire_times(cx: &mut Context<'_>, unit: Unit) -> Outcome {
    let parsed = field_list::plain(cx);
    let fields = after_type(cx, parsed).await?;
    let expiries = cx.db.hash_expire_times(cx.args.at(1), &fields).await?;
    let now = cx.db.now();
    cx.reply.array(expiries.len());
    for expiry in expiries {
        cx.reply.integer(match expiry {
            None => NO_FIELD,
            Some(None) => NO_EXPIRY,
            Some(Some(at)) => in_unit(at, unit, now),
        });
    }
    Ok(())
}

/// Seconds are rounded up, unlike those of TTL.
fn in_unit(at: UnixMillis, unit: Unit, now: UnixMillis) -> i64 {
    let number = match unit {
        Unit::Seconds => at.0.saturating_sub(now.0).div_ceil(1000),
        Unit::Millis => at.0.saturating_sub(now.0),
        Unit::UnixSeconds => at.0.div_ceil(1000),
        Unit::UnixMillis => at.0,
    };
    i64::try_from(number).unwrap_or(i64::MAX)
}

async fn get_del(cx: &mut Context<'_>) -> Outcome {
    let parsed = field_list::plain(cx);
    let fields = after_type(cx, parsed).await?;
    cx.reply.array(fields.len());
    cx.db.hash_get_del(cx.args.at(1), &fields, &mut |value| cx.reply.bulk_or_null(value)).await
}

async fn get_ex(cx: &mut Context<'_>) -> Outcome {
    let parsed = Accessing::parse(cx, Verb::Get);
    let Accessing { expiry, words: fields, .. } = after_type(cx, parsed).await?;
    cx.reply.array(fields.len());
    let mut write = |value: Option<&[u8]>| cx.reply.bulk_or_null(value);
    cx.db.hash_get_ex(cx.args.at(1), &fields, expiry.unwrap_or(Expiry::Keep), &mut write).await
}

async fn set_ex(cx: &mut Context<'_>) -> Outcome {
    let parsed = Accessing::parse(cx, Verb::Set)?;
    let mut options = FieldSetOptions::default();
    options.key = parsed.key_condition;
    options.fields = parsed.field_condition;
    options.expiry = parsed.expiry.unwrap_or(Expiry::Remove);
    let is_set = cx.db.hash_set_with(cx.args.at(1), &parsed.pairs(), &options).await?;
    cx.reply.integer(is_set.into());
    Ok(())
}

/// As in Redis, a wrong type goes before wrong arguments.
async fn after_type<T>(cx: &mut Context<'_>, parsed: Result<T>) -> Result<T> {
    if parsed.is_err()
        && cx.db.key_info(cx.args.at(1)).await?.is_some_and(|it| it.kind != Some(Type::Hash))
    {
        return Err(Refusal::WRONG_TYPE);
    }
    parsed
}
