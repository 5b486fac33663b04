//! Expiry: EXPIRE, TTL and similar commands.

use ferrokit_engine::UnixMillis;
use ferrokit_redis::keys::ExpireConditions;

use super::expire_time::{self, Unit};
use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Handler, Outcome, Refusal};

const SETS: CommandInfo = CommandInfo {
    arity: -3,
    flags: flag::WRITE | flag::FAST,
    keys: Keys::one(&["RW", "update"]),
    group: "generic",
    categories: category::KEYSPACE,
    ..CommandInfo::DEFAULT
};

const TELLS: CommandInfo = CommandInfo {
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: Keys::one(&["RO", "access"]),
    ..SETS
};

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "expire",
        summary: "Lets a key expire after a number of seconds.",
        handler: Handler::Expire,
        ..SETS
    },
    CommandInfo {
        name: "expireat",
        since: "1.2.0",
        summary: "Lets a key expire at a point in time, given in Unix seconds.",
        handler: Handler::ExpireAt,
        ..SETS
    },
    CommandInfo {
        name: "expiretime",
        since: "7.0.0",
        summary: "Tells when a key expires, in Unix seconds.",
        handler: Handler::ExpireTime,
        ..TELLS
    },
    CommandInfo {
        name: "persist",
        arity: 2,
        since: "2.2.0",
        summary: "Keeps a key from expiring.",
        handler: Handler::Persist,
        ..SETS
    },
    CommandInfo {
        name: "pexpire",
        since: "2.6.0",
        summary: "Lets a key expire after a number of milliseconds.",
        handler: Handler::PExpire,
        ..SETS
    },
    CommandInfo {
        name: "pexpireat",
        since: "2.6.0",
        summary: "Lets a key expire at a point in time, given in Unix milliseconds.",
        handler: Handler::PExpireAt,
        ..SETS
    },
    CommandInfo {
        name: "pexpiretime",
        since: "7.0.0",
        summary: "Tells when a key expires, in Unix milliseconds.",
        handler: Handler::PExpireTime,
        ..TELLS
    },
    CommandInfo {
        name: "pttl",
        tips: &["nondeterministic_output"],
        since: "2.6.0",
        summary: "Tells how many milliseconds a key has left.",
        handler: Handler::Pttl,
        ..TELLS
    },
    CommandInfo {
        name: "ttl",
        tips: &["nondeterministic_output"],
        summary: "Tells how many seconds a key has left.",
        handler: Handler::Ttl,
        ..TELLS
    },
];

pub(super) async fn expire(cx: &mut Context<'_>) -> Outcome {
    set_expiry(cx, Unit::Seconds).await
}

pub(super) async fn pexpire(cx: &mut Context<'_>) -> Outcome {
    set_expiry(cx, Unit::Millis).await
}

pub(super) async fn expire_at(cx: &mut Context<'_>) -> Outcome {
    set_expiry(cx, Unit::UnixSeconds).await
}

pub(super) async fn pexpire_at(cx: &mut Context<'_>) -> Outcome {
    set_expiry(cx, Unit::UnixMillis).await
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
            let option = super::shown(option);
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
    let at = expire_time::any(cx.integer(2)?, unit, cx.db.now(), cx.info.name)?;
    let is_set = cx.db.expire(cx.args.at(1), at, conditions).await?;
    cx.reply.integer(i64::from(is_set));
    Ok(())
}

pub(super) async fn persist(cx: &mut Context<'_>) -> Outcome {
    let had_expiry = cx.db.persist(cx.args.at(1)).await?;
    cx.reply.integer(i64::from(had_expiry));
    Ok(())
}

pub(super) async fn ttl(cx: &mut Context<'_>) -> Outcome {
    let now = cx.db.now().0;
    tell(cx, |at| (at.0.saturating_sub(now) + 500) / 1000).await
}

pub(super) async fn pttl(cx: &mut Context<'_>) -> Outcome {
    let now = cx.db.now().0;
    tell(cx, |at| at.0.saturating_sub(now)).await
}

pub(super) async fn expire_time(cx: &mut Context<'_>) -> Outcome {
    tell(cx, |at| at.0.saturating_add(500) / 1000).await
}

pub(super) async fn pexpire_time(cx: &mut Context<'_>) -> Outcome {
    tell(cx, |at| at.0).await
}

/// Answers -2 for a missing key, -1 for a key without an expiry, and otherwise `of` its expiry.
async fn tell(cx: &mut Context<'_>, of: impl Fn(UnixMillis) -> u64) -> Outcome {
    let expire_at = cx.db.expire_time(cx.args.at(1)).await?;
    cx.reply.integer(match expire_at {
        None => -2,
        Some(None) => -1,
        Some(Some(at)) => i64::try_from(of(at)).unwrap_or(i64::MAX),
    });
    Ok(())
}
