//! The functions of `table` that can run long: some are written here, others get guards.

use std::convert::Infallible;

use super::Functions;
use super::output::{NUMBER_WORK, append};
use crate::ffi::{BYTES_PER_WORK, Raise, Returned, Stack, VALUE_WORK, Value};
use crate::numbers;

pub(super) const FUNCTIONS: Functions = &[("concat", concat), ("maxn", highest_key)];

/// Lua's own functions may move so many elements without a pause.
const SHORT_SHIFT: i64 = 8192;
const MOVES_PER_CHUNK: usize = 1024;
const MOVE_WORK: usize = 8;
/// Lua's own comparison is faster than one that can pause. It does sorts of up to this much work.
const SHORT_SORT_WORK: usize = 1 << 19;
const USUAL_CONCAT_BYTES: usize = 256;

fn concat(stack: &mut Stack<'_>) -> Returned {
    stack.coerce_to_string(2);
    if stack.value(2) != Value::Nil {
        stack.string_argument(2)?;
    }
    stack.table_argument(1)?;
    let first = stack.integer_argument_or(3, 1)? as i32;
    let last = stack.integer_argument_or(4, stack.len(1) as i64)? as i32;
    let separator = stack.text(2).unwrap_or_default().into_owned();
    let mut out = Vec::with_capacity(USUAL_CONCAT_BYTES);
    stack.visit_elements(1, first..=last, |stack, position, element| {
        stack.pace()?;
        match element {
            Value::String(text) => append(stack, &mut out, text)?,
            Value::Number(number) => append_number(stack, &mut out, number)?,
            other => {
                let kind = other.type_name();
                let place = format!("at index {position} in table for 'concat'");
                return Err(format!("invalid value ({kind}) {place}").into());
            }
        }
        if position < last { append(stack, &mut out, &separator) } else { Ok(()) }
    })?;
    stack.return_bytes(&out)
}

fn append_number(stack: &Stack<'_>, out: &mut Vec<u8>, number: f64) -> Result<(), Raise> {
    stack.spend(NUMBER_WORK)?;
    if number.is_nan() && number.is_sign_negative() {
        out.push(b'-');
    }
    append(stack, out, numbers::general(number, 14).as_bytes())
}

fn highest_key(stack: &mut Stack<'_>) -> Returned {
    stack.table_argument(1)?;
    let mut highest = 0.0;
    stack.for_each(1, |stack, key, _| {
        if let Value::Number(key) = stack.value(key)
            && key > highest
        {
            highest = key;
        }
        stack.pace()
    })?;
    stack.return_number(highest)
}

/// The guard of `table.sort`. Lua's algorithm stays, because it decides the order of equal elements.
pub(crate) fn pace_sort(stack: &mut Stack<'_>) -> Returned {
    if stack.value(1) != Value::Table || stack.value(2) != Value::Nil {
        return pace_callback(stack);
    }
    let len = stack.len(1);
    let comparisons = len * len.max(1).ilog2() as usize;
    let comparison_work = VALUE_WORK + longest_string(stack, len) / BYTES_PER_WORK;
    let work = comparisons.saturating_mul(comparison_work);
    if work <= SHORT_SORT_WORK {
        return stack.spend(work).map(|()| 0);
    }
    stack.truncate(1);
    stack.push_paced_less();
    Ok(0)
}

/// Looks only at as many elements as a short sort can have.
fn longest_string(stack: &mut Stack<'_>, len: usize) -> usize {
    let mut longest = 0;
    let Ok(()) =
        stack.visit_elements::<Infallible>(1, 1..=len.min(2048) as i32, |_, _, element| {
            if let Value::String(text) = element {
                longest = longest.max(text.len());
            }
            Ok(())
        });
    longest
}

/// The guard of a function that calls its second argument for the elements of a table.
pub(crate) fn pace_callback(stack: &mut Stack<'_>) -> Returned {
    stack.pace_callback(2);
    Ok(0)
}

/// The guard of `table.insert`. It does a long shift itself, and leaves Lua a table to throw away.
pub(crate) fn pace_insert(stack: &mut Stack<'_>) -> Returned {
    if stack.top() != 3 || stack.value(1) != Value::Table {
        return Ok(0);
    }
    let position = stack.integer_argument(2)? as i32;
    let end = (stack.len(1) as i32).wrapping_add(1);
    if count_short_shift(stack, position, end)? {
        return Ok(0);
    }
    shift(stack, (position..end).rev(), 1)?;
    stack.set_element_of(1, position);
    stack.truncate(0);
    stack.push_table(1);
    stack.push_nil();
    Ok(0)
}

/// The guard of `table.remove`. It does a long shift itself, and leaves Lua a short table from which
/// to remove the result.
pub(crate) fn pace_remove(stack: &mut Stack<'_>) -> Returned {
    if stack.value(2) == Value::Nil || stack.value(1) != Value::Table {
        return Ok(0);
    }
    let position = stack.integer_argument(2)? as i32;
    let last = stack.len(1) as i32;
    if position < 1 || count_short_shift(stack, position, last)? {
        return Ok(0);
    }
    stack.truncate(1);
    stack.push_table(2);
    stack.element(1, position as usize);
    stack.set_element(1);
    // The result may be nil, which alone would make an empty table.
    stack.push_boolean(true);
    stack.set_element(2);
    shift(stack, (position..last).map(|to| to + 1), -1)?;
    stack.push_nil();
    stack.set_element_of(1, last);
    stack.replace(1);
    stack.push_number(1.0);
    Ok(0)
}

/// Returns false for a long shift.
fn count_short_shift(stack: &Stack<'_>, first: i32, last: i32) -> Result<bool, Raise> {
    let moves = (i64::from(last) - i64::from(first)).max(0);
    if moves > SHORT_SHIFT {
        return Ok(false);
    }
    stack.spend(moves as usize * MOVE_WORK).map(|()| true)
}

fn shift(
    stack: &mut Stack<'_>,
    mut positions: impl ExactSizeIterator<Item = i32>,
    distance: i32,
) -> Result<(), Raise> {
    while positions.len() > 0 {
        stack.move_elements(1, positions.by_ref().take(MOVES_PER_CHUNK), distance);
        stack.require_memory(0)?;
        stack.spend(MOVES_PER_CHUNK * MOVE_WORK)?;
    }
    Ok(())
}
