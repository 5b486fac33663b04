//! The shapes of replies. A path with `$` gets an array with an entry for each value that it selects.
//! A legacy path gets one entry: a read that of the first value, and a write that of the last one.

use ferrokit_module::{Outcome, Protocol, Refusal, Reply};

use crate::api::no_such_path;
use crate::{Kind, Number, Outcomes, Path};

/// Writes an array that has null for each value of the wrong type.
pub(super) fn each<T>(reply: &mut Reply, outcomes: Outcomes<T>, write: impl Fn(&mut Reply, T)) {
    reply.array(outcomes.len());
    for outcome in outcomes {
        match outcome {
            Ok(outcome) => write(reply, outcome),
            Err(_) => reply.null(),
        }
    }
}

pub(super) fn of_read<T>(
    reply: &mut Reply,
    path: &Path,
    expected: Kind,
    outcomes: Outcomes<T>,
    write: impl Fn(&mut Reply, T),
) -> Outcome {
    if !path.is_legacy() {
        each(reply, outcomes, write);
        return Ok(());
    }
    let first = outcomes.into_iter().next().ok_or_else(|| no_such_path(path, ""))?;
    write(reply, first.map_err(|found| wrong_kind(expected, found))?);
    Ok(())
}

/// `expected` names the type with its article.
pub(super) fn of_write<T>(
    reply: &mut Reply,
    path: &Path,
    expected: &str,
    outcomes: Outcomes<T>,
    write: impl Fn(&mut Reply, T),
) -> Outcome {
    if !path.is_legacy() {
        each(reply, outcomes, write);
        return Ok(());
    }
    let last = outcomes.into_iter().flatten().next_back();
    write(reply, last.ok_or_else(|| no_such_path(path, &format!(" or not {expected}")))?);
    Ok(())
}

pub(super) fn wrong_kind(expected: Kind, found: Kind) -> Refusal {
    let expected = expected.name();
    let found = found.name();
    let text =
        format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}");
    Refusal::Text(text.into())
}

pub(super) fn number(reply: &mut Reply, number: Number) {
    match number {
        Number::Integer(integer) => reply.integer(integer),
        Number::Unsigned(_) | Number::Float(_) => reply.printed_double(&number.to_string()),
    }
}

/// RESP2 has the new numbers as a JSON text. RESP3 has an array, also for a legacy path.
pub(super) fn of_calculation(reply: &mut Reply, path: &Path, numbers: Outcomes<Number>) -> Outcome {
    if reply.protocol() == Protocol::Resp3 {
        each(reply, numbers, number);
    } else if path.is_legacy() {
        let last = numbers.into_iter().flatten().next_back();
        let last = last.ok_or_else(|| no_such_path(path, " or does not contains a number"))?;
        reply.bulk(last.to_string().as_bytes());
    } else {
        let print = |it: &Result<Number, Kind>| it.map_or("null".into(), |it| it.to_string());
        let texts: Vec<String> = numbers.iter().map(print).collect();
        reply.bulk(format!("[{}]", texts.join(",")).as_bytes());
    }
    Ok(())
}

pub(super) fn ok_or_null(reply: &mut Reply, is_done: bool) {
    if is_done { reply.ok() } else { reply.null() }
}
