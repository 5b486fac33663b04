//! [Runs](crate::commands::run) of SET, SETEX, PSETEX and MSET, which become one batch.
//!
//! A run that cannot be written whole is declined. Its requests then run one by one, and only those
//! at fault get an error.
//!
//! A request that comes alone may take part in a combined write, with those of other clients.

use ferrokit_engine::UnixMillis;
use ferrokit_module::Running;
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_redis::db::PlainPut;

use crate::commands::builtin::expire_time::{self, Unit};
use crate::commands::context::Context;

/// The arguments of each request.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// `key value [EX seconds | PX milliseconds]`
    Set,
    /// `key time value`
    TimeFirst(Unit),
    /// `key value [key value ...]`
    Pairs,
}

/// An absolute time may have passed, and then SET puts nothing.
pub(super) fn count_in_set(args: Command<'_>) -> Option<usize> {
    let has_lifetime = || args.len() == 5 && (args.is(3, "ex") || args.is(3, "px"));
    (args.len() == 3 || has_lifetime()).then_some(1)
}

pub(super) fn count_in_mset(args: Command<'_>) -> Option<usize> {
    (args.len() % 2 == 1).then_some(args.len() / 2)
}

/// Whether the call is for [`run`].
#[inline]
pub(super) fn takes(cx: &Context<'_>) -> bool {
    cx.calls() > 1 || cx.db.is_combining()
}

/// Boxed, since it would make each single request larger.
pub(super) fn run<'a>(cx: &'a mut Context<'_>, form: Form) -> Running<'a> {
    if cx.db.is_combining() {
        return Box::pin(async move {
            let puts = puts_of(cx, form)?;
            cx.db.put_combined(&puts).await;
            cx.reply.ok();
            Ok(())
        });
    }
    Box::pin(async move {
        if try_put(cx, form).await? {
            (0..cx.calls()).for_each(|_| cx.reply.ok());
            cx.stats().batched_commands.add(cx.calls() as u64);
            cx.stats().batched_writes.add(1);
        } else {
            cx.scratch.is_run_declined = true;
        }
        Ok(())
    })
}

async fn try_put(cx: &mut Context<'_>, form: Form) -> Result<bool, Refusal> {
    let Ok(puts) = puts_of(cx, form) else { return Ok(false) };
    match cx.db.try_put_together(&puts).await {
        Err(refusal) if !refusal.may_have_written() => Ok(false),
        outcome => outcome,
    }
}

/// Fails if a time is invalid.
fn puts_of<'c>(cx: &Context<'c>, form: Form) -> Result<Vec<PlainPut<'c>>, Refusal> {
    let args = cx.args;
    let width = match form {
        Form::Pairs => 2,
        Form::Set | Form::TimeFirst(_) => (args.len() - 1) / cx.calls(),
    };
    let mut now = None;
    let mut expiry = |index: usize, unit: Unit| -> Result<UnixMillis, Refusal> {
        let now = *now.get_or_insert_with(|| cx.db.timestamp());
        expire_time::positive(args.at(index), unit, now, cx.entry.name)
    };
    let mut puts = Vec::with_capacity(args.len() / width);
    for key in (1..args.len()).step_by(width) {
        let (value, expire_at) = match form {
            Form::TimeFirst(unit) => (key + 2, Some(expiry(key + 1, unit)?)),
            Form::Set if width > 2 => {
                let unit = Unit::from_option(args.at(key + 2)).ok_or(Refusal::SYNTAX)?;
                (key + 1, Some(expiry(key + 3, unit)?))
            }
            Form::Set | Form::Pairs => (key + 1, None),
        };
        puts.push(PlainPut { key: args.at(key), value: args.at(value), expire_at });
    }
    Ok(puts)
}
