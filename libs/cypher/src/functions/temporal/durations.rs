//! `duration(...)`, and the duration between two moments.

use ferrokit_primitives::calendar::Date;

use super::{expect_moment, parse};
use crate::functions::expect::invalid;
use crate::value::temporal::{DAY, HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND};
use crate::value::{Duration, Map, Moment, Temporal, TemporalKind};
use crate::{Graph, Result, Value};

/// The units in which a difference is given. What is less than the smallest is dropped.
#[derive(Clone, Copy)]
pub(in crate::functions) enum Units {
    All,
    Months,
    Days,
    Seconds,
}

pub(in crate::functions) fn duration(_: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    let duration = match &arguments[0] {
        Value::Map(map) => from_fields(map)?,
        Value::String(text) => match text.strip_prefix('-') {
            Some(text) => from_fields(&parse::duration(text)?)?.times(-1)?,
            None => from_fields(&parse::duration(text)?)?,
        },
        other => return Err(other.mismatch("Map, String, or Null")),
    };
    Ok(Temporal::Duration(duration).into())
}

pub(in crate::functions) fn between(units: Units, arguments: &[Value]) -> Result<Value> {
    if arguments[1].is_null() {
        return Ok(Value::Null);
    }
    let first = expect_moment(&arguments[0])?;
    let second = expect_moment(&arguments[1])?;
    let from = completed(first, second);
    let to = completed(second, first);
    let months = match units {
        Units::All | Units::Months => whole_months(from, to)?.into(),
        Units::Days | Units::Seconds => 0,
    };
    let rest = to.utc_nanos() - from.plus(&Duration::new(months, 0, 0)?)?.utc_nanos();
    let day = i128::from(DAY);
    let duration = match units {
        Units::All => Duration::new(months, rest / day, rest % day),
        Units::Months => Duration::new(months, 0, 0),
        Units::Days => Duration::new(0, rest / day, 0),
        Units::Seconds => Duration::new(0, 0, rest),
    };
    Ok(Temporal::Duration(duration?).into())
}

fn from_fields(map: &Map) -> Result<Duration> {
    let mut exact = Duration::default();
    let mut approximate = [0.0; 3];
    for (name, amount) in map.entries() {
        let unit =
            unit(name).ok_or_else(|| invalid(format!("duration() has no field '{name:.64}'")))?;
        match amount {
            Value::Integer(amount) => exact = exact.plus(&unit.times(*amount)?)?,
            Value::Float(amount) => {
                for (sum, part) in approximate.iter_mut().zip(unit.parts()) {
                    *sum += part as f64 * amount;
                }
            }
            other => return Err(other.mismatch("Integer or Float")),
        }
    }
    let [months, days, nanos] = approximate;
    exact.plus(&Duration::approximate([months, days, nanos.round()])?)
}

fn unit(name: &str) -> Option<Duration> {
    let months = |months| Duration { months, ..Duration::default() };
    let days = |days| Duration { days, ..Duration::default() };
    let nanos = |nanos: i64| Duration { nanos: nanos.into(), ..Duration::default() };
    Some(match name.to_ascii_lowercase().as_str() {
        "years" => months(12),
        "quarters" => months(3),
        "months" => months(1),
        "weeks" => days(7),
        "days" => days(1),
        "hours" => nanos(HOUR),
        "minutes" => nanos(MINUTE),
        "seconds" => nanos(SECOND),
        "milliseconds" => nanos(MILLISECOND),
        "microseconds" => nanos(MICROSECOND),
        "nanoseconds" => nanos(1),
        _ => return None,
    })
}

/// A moment takes the date and the offset that it lacks from the other one.
fn completed(moment: Moment, other: Moment) -> Moment {
    let dated = if moment.kind.has_date() { moment } else { other };
    let zoned = if moment.kind.has_offset() { moment } else { other };
    Moment {
        kind: TemporalKind::DateTime,
        days: dated.days,
        nanos: moment.nanos,
        offset_seconds: zoned.offset_seconds,
    }
}

fn whole_months(from: Moment, to: Moment) -> Result<i64> {
    let to = Moment::at(to.kind, to.utc_nanos(), from.offset_seconds)?;
    let start = Date::from_unix_days(from.days);
    let end = Date::from_unix_days(to.days);
    let months = (end.year - start.year) * 12 + end.month - start.month;
    let within_month = (end.day, to.nanos).cmp(&(start.day, from.nanos));
    let is_last_incomplete = within_month == 0.cmp(&months);
    Ok(if is_last_incomplete { months - months.signum() } else { months })
}
