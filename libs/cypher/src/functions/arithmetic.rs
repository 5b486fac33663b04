//! Arithmetic and concatenation. Integers never wrap around, and floats follow IEEE 754.

use std::slice;

use super::{conversions, expect};
use crate::Value::{Float, Integer, Null};
use crate::value::{Duration, Map, Temporal, admit};
use crate::{Error, ErrorKind, Graph, Result, Value};

#[inline]
pub(super) fn add(graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Value> {
    match (left, right) {
        (Integer(left), Integer(right)) => exact(left.checked_add(*right)),
        (Null, _) | (_, Null) => Ok(Null),
        (Value::List(_), _) | (_, Value::List(_)) => add_lists(graph, left, right),
        (Value::Map(_), _) | (_, Value::Map(_)) => add_maps(graph, left, right),
        (Value::String(_), _) | (_, Value::String(_)) => add_strings(graph, left, right),
        (Value::Temporal(left), _) if as_duration(right).is_some() => shift(left, right, 1),
        (_, Value::Temporal(right)) => shift(right, left, 1),
        (Value::Temporal(_), _) => Err(right.mismatch("Duration")),
        _ => of_floats(left, right, |left, right| left + right),
    }
}

#[inline]
pub(super) fn subtract(left: &Value, right: &Value) -> Result<Value> {
    match (left, right) {
        (Integer(left), Integer(right)) => exact(left.checked_sub(*right)),
        (Value::Temporal(left), _) if !right.is_null() => shift(left, right, -1),
        _ => of_floats(left, right, |left, right| left - right),
    }
}

#[inline]
pub(super) fn multiply(left: &Value, right: &Value) -> Result<Value> {
    if let (Integer(left), Integer(right)) = (left, right) {
        return exact(left.checked_mul(*right));
    }
    let factor = if as_duration(left).is_some() { right } else { left };
    let product = match (as_duration(left).or(as_duration(right)), factor) {
        (Some(duration), Integer(factor)) => duration.times(*factor)?,
        (Some(duration), Float(factor)) => {
            Duration::approximate(duration.parts().map(|part| part as f64 * factor))?
        }
        _ => return of_floats(left, right, |left, right| left * right),
    };
    Ok(Temporal::Duration(product).into())
}

#[inline]
pub(super) fn divide(left: &Value, right: &Value) -> Result<Value> {
    if let (Integer(left), Integer(right)) = (left, right) {
        return exact(left.checked_div(divisor(*right)?));
    }
    match as_duration(left).zip(right.as_float()) {
        Some((duration, divisor)) => Ok(Temporal::Duration(duration.divided(divisor)?).into()),
        None => of_floats(left, right, |left, right| left / right),
    }
}

#[inline]
pub(super) fn remainder(left: &Value, right: &Value) -> Result<Value> {
    match (left, right) {
        (Integer(left), Integer(right)) => Ok(Integer(left.wrapping_rem(divisor(*right)?))),
        _ => of_floats(left, right, |left, right| left % right),
    }
}

#[inline]
pub(super) fn of_floats(
    left: &Value,
    right: &Value,
    operation: fn(f64, f64) -> f64,
) -> Result<Value> {
    if left.is_null() || right.is_null() {
        return Ok(Null);
    }
    Ok(Float(operation(expect::number(left)?, expect::number(right)?)))
}

#[inline]
pub(super) fn exact(result: Option<i64>) -> Result<Value> {
    result.map(Integer).ok_or_else(|| Error::new(ErrorKind::Arithmetic, "Integer overflow"))
}

pub(super) fn as_duration(value: &Value) -> Option<&Duration> {
    if let Temporal::Duration(duration) = value.as_temporal()? { Some(duration) } else { None }
}

fn divisor(integer: i64) -> Result<i64> {
    if integer == 0 {
        Err(Error::new(ErrorKind::Arithmetic, "Division by zero"))
    } else {
        Ok(integer)
    }
}

fn shift(temporal: &Temporal, amount: &Value, sign: i64) -> Result<Value> {
    let amount = as_duration(amount).ok_or_else(|| amount.mismatch("Duration"))?.times(sign)?;
    match temporal {
        Temporal::Moment(moment) => Ok(Temporal::Moment(moment.plus(&amount)?).into()),
        Temporal::Duration(duration) => Ok(Temporal::Duration(duration.plus(&amount)?).into()),
    }
}

fn add_lists(graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Value> {
    let left = left.as_list().unwrap_or(slice::from_ref(left));
    let right = right.as_list().unwrap_or(slice::from_ref(right));
    admit(graph, size_of_val(left) + size_of_val(right))?;
    Value::List([left, right].concat().into()).checked(graph)
}

fn add_maps(graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Value> {
    let (Value::Map(left), Value::Map(right)) = (left, right) else {
        return Err(Error::new(ErrorKind::Type, "Cannot merge a map with a non-map value"));
    };
    let entries = left.entries().iter().chain(right.entries());
    Value::from(Map::from_iter(entries.cloned())).checked(graph)
}

fn add_strings(graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Value> {
    let left = conversions::text(left)?;
    let right = conversions::text(right)?;
    admit(graph, left.len() + right.len())?;
    Ok([left, right].concat().into())
}
