//! The options of SET, MSETEX and GETEX.

use std::mem::discriminant;

use ferrokit_protocol::Keyword;
use ferrokit_redis::Refusal;
use ferrokit_redis::compared::Comparison;
use ferrokit_redis::strings::{Condition, Expiry, SetOptions};

use crate::commands::builtin::expire_time::{self, Unit};
use crate::commands::context::Context;

/// The expiry options of SET and GETEX, before their time is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpiryOption {
    /// None was given.
    Default,
    /// KEEPTTL.
    Keep,
    /// PERSIST.
    Remove,
    /// A time in `unit`, given by `argument`.
    In { unit: Unit, argument: usize },
}

/// The options of SET from an argument on.
pub(super) fn of_set<'c>(
    cx: &Context<'c>,
    mut index: usize,
) -> Result<(SetOptions, Option<Comparison<'c>>), Refusal> {
    let mut options = SetOptions::default();
    let mut expiry = ExpiryOption::Default;
    let mut compared: Option<Comparison<'c>> = None;
    while let Some(option) = cx.args.get(index) {
        if option.eq_ignore_ascii_case(b"nx") && options.condition != Condition::IfPresent {
            options.condition = Condition::IfAbsent;
        } else if option.eq_ignore_ascii_case(b"xx") && options.condition != Condition::IfAbsent {
            options.condition = Condition::IfPresent;
        } else if option.eq_ignore_ascii_case(b"get") {
            options.gets = true;
        } else if option.eq_ignore_ascii_case(b"keepttl") {
            expiry = merge(expiry, ExpiryOption::Keep)?;
        } else if let Some(unit) = Unit::from_option(option) {
            index += 1;
            expiry = merge(expiry, ExpiryOption::In { unit, argument: index })?;
        } else {
            let new = comparison(cx, index).ok_or(Refusal::SYNTAX)?;
            let is_other = compared.is_some_and(|old| discriminant(&old) != discriminant(&new));
            if is_other || options.condition != Condition::Always {
                return Err(Refusal::SYNTAX);
            }
            compared = Some(new);
            index += 1;
        }
        index += 1;
    }
    options.expiry = match expiry {
        ExpiryOption::In { unit, argument } => {
            let text = cx.args.get(argument).ok_or(Refusal::SYNTAX)?;
            Expiry::At(expire_time::positive(text, unit, cx.db.timestamp(), cx.entry.name)?)
        }
        ExpiryOption::Keep => Expiry::Keep,
        ExpiryOption::Default | ExpiryOption::Remove => Expiry::Remove,
    };
    Ok((options, compared))
}

/// The comparison whose name is argument `index`, if it has its operand.
pub(super) fn comparison<'c>(cx: &Context<'c>, index: usize) -> Option<Comparison<'c>> {
    let operand = cx.args.get(index + 1)?;
    match Keyword::of(cx.args.at(index)).as_slice() {
        b"ifeq" => Some(Comparison::Equal(operand)),
        b"ifne" => Some(Comparison::Different(operand)),
        b"ifdeq" => Some(Comparison::EqualDigest(operand)),
        b"ifdne" => Some(Comparison::DifferentDigest(operand)),
        _ => None,
    }
}

/// Combines two expiry options. Only the same option may be repeated, and the last one counts.
pub(super) fn merge(before: ExpiryOption, now: ExpiryOption) -> Result<ExpiryOption, Refusal> {
    let is_repeated = match (before, now) {
        (ExpiryOption::Default, _) => true,
        (ExpiryOption::In { unit: before, .. }, ExpiryOption::In { unit: now, .. }) => {
            before == now
        }
        _ => before == now,
    };
    if is_repeated { Ok(now) } else { Err(Refusal::SYNTAX) }
}
