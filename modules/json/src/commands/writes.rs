//! The handlers of the commands that write.

use ferrokit_module::builtin::Condition;
use ferrokit_module::{Call, Cause, Command, Db, Outcome, Refusal, Reply, Result};

use super::formats::{Format, is_format_option};
use super::{at_most, last_path, replies, wrong_arity};
use crate::pacer::Pacer;
use crate::value::print_paced;
use crate::{Arithmetic, Kind, Layout, Path, Precision, Value, View, api, cause_of};

const UNKNOWN_PRECISION: Refusal = Refusal::text("ERR FPHA takes BF16, FP16, FP32 or FP64");
const UNKNOWN_INPUT_FORMAT: Refusal = Refusal::text("ERR wrong format");
const NOT_A_NUMBER: Refusal = Refusal::text("ERR bad input number");

/// `JSON.SET key path value [NX|XX] [FPHA type] [FORMAT JSON|STRING]`.
pub(super) async fn set(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let (condition, precision) = set_options(args)?;
    let path = Path::parse(args.at(2))?;
    let value = Value::parse_paced(args.at(3), precision).await?;
    let is_set = api::set(&mut call.db, args.at(1), &path, &value, condition).await?;
    replies::ok_or_null(call.reply, is_set);
    Ok(())
}

fn set_options(args: Command<'_>) -> Result<(Condition, Option<Precision>)> {
    let mut condition = Condition::Always;
    let mut precision = None;
    let mut index = 4;
    while index < args.len() {
        if args.is(index, "NX") && condition == Condition::Always {
            condition = Condition::IfAbsent;
        } else if args.is(index, "XX") && condition == Condition::Always {
            condition = Condition::IfPresent;
        } else if args.is(index, "FPHA") && precision.is_none() {
            index += 1;
            let named = Precision::ALL.into_iter().find(|it| args.is(index, it.name()));
            precision = Some(named.ok_or(UNKNOWN_PRECISION)?);
        } else if args.is(index, "FORMAT") {
            index += 1;
            check_input_format(args, index)?;
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 1;
    }
    Ok((condition, precision))
}

/// Both names stand for JSON text, which is the only form of a value in a request.
fn check_input_format(args: Command<'_>, index: usize) -> Result<()> {
    let is_text = args.is(index, "JSON") || args.is(index, "STRING");
    if is_text { Ok(()) } else { Err(UNKNOWN_INPUT_FORMAT) }
}

/// `JSON.MSET key path value [key path value ...]`.
pub(super) async fn set_many(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    if !(args.len() - 1).is_multiple_of(3) {
        return Err(wrong_arity(args));
    }
    let mut writes = Vec::new();
    let mut pacer = Pacer::default();
    for index in (1..args.len()).step_by(3) {
        let path = Path::parse(args.at(index + 1))?;
        let text = args.at(index + 2);
        writes.push((args.at(index), path, Value::parse_paced(text, None).await?));
        pacer.spend(text.len()).await;
    }
    if call.frontend.is_replaying() {
        set_many_as_redis(&mut call.db, &writes).await?;
    } else {
        api::set_many(&mut call.db, &writes).await?;
    }
    call.reply.ok();
    Ok(())
}

/// RedisJSON passes over a value that has no place to go.
async fn set_many_as_redis(db: &mut Db<'_>, writes: &[(&[u8], Path, Value)]) -> Result<()> {
    let mut scope = db.begin(db.key_set(writes.iter().map(|(key, ..)| *key))).await;
    let mut inside = db.within(&mut scope);
    for (key, path, value) in writes {
        if let Err(refusal) = api::set(&mut inside, key, path, value, Condition::Always).await
            && !matches!(cause_of(&refusal), Some(Cause::InvalidPath | Cause::OutOfRange))
        {
            return Err(refusal);
        }
        inside.store().pause().await;
    }
    db.commit(scope).await
}

/// `JSON.MERGE key path value [FORMAT JSON|STRING]`.
pub(super) async fn merge(call: &mut Call<'_>) -> Outcome {
    let has_format = call.args.is(4, "FORMAT");
    at_most(call.args, if has_format { 6 } else { 4 })?;
    if has_format {
        check_input_format(call.args, 5)?;
    }
    let path = Path::parse(call.args.at(2))?;
    let patch = Value::parse_paced(call.args.at(3), None).await?;
    let key = call.args.at(1);
    let is_merged = match call.frontend.is_replaying() {
        true => merge_as_redis(&mut call.db, key, &path, &patch).await?,
        false => api::merge(&mut call.db, key, &path, &patch).await?,
    };
    replies::ok_or_null(call.reply, is_merged);
    Ok(())
}

/// RedisJSON stores the patch `null`, and keeps the nulls in a patch whose target is absent.
async fn merge_as_redis(db: &mut Db<'_>, key: &[u8], path: &Path, patch: &Value) -> Result<bool> {
    if matches!(patch.view(), View::Null) {
        return api::set(db, key, path, patch, Condition::Always).await;
    }
    let is_new = api::set(db, key, path, patch, Condition::IfAbsent).await?;
    if is_new { Ok(true) } else { api::merge(db, key, path, patch).await }
}

/// `JSON.DEL key [path]`.
pub(super) async fn delete(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    call.reply.count(api::delete(&mut call.db, call.args.at(1), &path).await?);
    Ok(())
}

/// `JSON.CLEAR key [path]`.
pub(super) async fn clear(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    call.reply.count(api::clear(&mut call.db, call.args.at(1), &path).await?);
    Ok(())
}

/// `JSON.NUMINCRBY key path number`, and the same for NUMMULTBY and NUMPOWBY.
pub(super) async fn calculate(call: &mut Call<'_>, arithmetic: Arithmetic) -> Outcome {
    let path = Path::parse(call.args.at(2))?;
    let View::Number(operand) = Value::parse_paced(call.args.at(3), None).await?.view() else {
        return Err(NOT_A_NUMBER);
    };
    let numbers = api::calculate(&mut call.db, call.args.at(1), &path, arithmetic, operand).await?;
    replies::of_calculation(call.reply, &path, numbers)
}

/// `JSON.TOGGLE key [path]`.
pub(super) async fn toggle(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    let booleans = api::toggle(&mut call.db, call.args.at(1), &path).await?;
    replies::of_write(call.reply, &path, "a bool", booleans, |reply, is_true| {
        if path.is_legacy() {
            reply.bulk(is_true.to_string().as_bytes());
        } else {
            reply.integer(is_true.into());
        }
    })
}

/// `JSON.STRAPPEND key [path] string`.
pub(super) async fn append_text(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    at_most(args, 4)?;
    let path = Path::parse(if args.len() == 4 { args.at(2) } else { b"." })?;
    let value = Value::parse_paced(args.at(args.len() - 1), None).await?;
    let View::String(suffix) = value.view() else {
        return Err(replies::wrong_kind(Kind::String, value.borrowed().kind()));
    };
    let lengths = api::append_text(&mut call.db, args.at(1), &path, suffix).await?;
    replies::of_write(call.reply, &path, "a string", lengths, Reply::count)
}

/// `JSON.ARRAPPEND key path value [value ...]`.
pub(super) async fn append_elements(call: &mut Call<'_>) -> Outcome {
    let path = Path::parse(call.args.at(2))?;
    let values = values_from(call.args, 3).await?;
    let lengths = api::append_elements(&mut call.db, call.args.at(1), &path, &values).await?;
    replies::of_write(call.reply, &path, "an array", lengths, Reply::count)
}

/// `JSON.ARRINSERT key path index value [value ...]`.
pub(super) async fn insert(call: &mut Call<'_>) -> Outcome {
    let path = Path::parse(call.args.at(2))?;
    let index = call.args.integer(3)?;
    let values = values_from(call.args, 4).await?;
    let lengths = api::insert(&mut call.db, call.args.at(1), &path, index, &values).await?;
    replies::of_write(call.reply, &path, "an array", lengths, Reply::count)
}

async fn values_from(args: Command<'_>, first: usize) -> Result<Vec<Value>> {
    let mut values = Vec::new();
    let mut pacer = Pacer::default();
    for text in args.from(first) {
        values.push(Value::parse_paced(text, None).await?);
        pacer.spend(text.len()).await;
    }
    Ok(values)
}

/// `JSON.ARRPOP key [FORMAT format] [path [index]]`.
pub(super) async fn pop(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let has_format = args.get(2).is_some_and(|word| is_format_option(word, args.get(3)));
    let format =
        if has_format { Format::parse(call, args.at(3), "STRINGS")? } else { Format::Text };
    let first = if has_format { 4 } else { 2 };
    at_most(args, first + 2)?;
    let path = Path::parse(args.get(first).unwrap_or(b"."))?;
    let index = if args.len() > first + 1 { args.integer(first + 1)? } else { -1 };
    let outcomes = api::pop(&mut call.db, args.at(1), &path, index).await?;
    if format != Format::Text {
        let mut pacer = Pacer::default();
        call.reply.array(outcomes.len());
        for outcome in outcomes {
            match outcome {
                Ok(Some(value)) => format.write(call.reply, value.borrowed(), &mut pacer).await?,
                _ => call.reply.null(),
            }
        }
        return Ok(());
    }
    let mut texts = Vec::new();
    for outcome in outcomes {
        texts.push(match outcome {
            Ok(Some(value)) => Ok(Some(print_paced(&value.0, Layout::default()).await?)),
            other => other.map(|_| None),
        });
    }
    replies::of_write(call.reply, &path, "an array", texts, |reply, text| {
        reply.bulk_or_null(text.as_deref());
    })
}

/// `JSON.ARRTRIM key path start stop`.
pub(super) async fn trim(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let path = Path::parse(args.at(2))?;
    let lengths =
        api::trim(&mut call.db, args.at(1), &path, args.integer(3)?, args.integer(4)?).await?;
    replies::of_write(call.reply, &path, "an array", lengths, Reply::count)
}
