//! The functions of dates, times and durations. The default time zone is UTC.

mod components;
mod durations;
mod fields;
mod parse;

pub(super) use components::component;
pub(super) use durations::{Units, between, duration};

use ferrokit_primitives::calendar::Date;

use super::expect::{self, invalid};
use crate::value::temporal::calendar::{self, first_day};
use crate::value::temporal::{MILLISECOND, SECOND};
use crate::value::{Map, Moment, Temporal, TemporalKind};
use crate::{Graph, Result, Value};

/// `date(...)` and its relatives.
pub(super) fn moment(
    kind: TemporalKind,
    graph: &mut dyn Graph,
    arguments: &[Value],
) -> Result<Value> {
    let moment = match arguments.first() {
        None => return now(kind, graph, &[]),
        Some(Value::String(text)) => parse::moment(kind, text),
        Some(Value::Map(map)) => match map.entries() {
            [(name, zone)] if name.eq_ignore_ascii_case("timezone") => {
                return now(kind, graph, std::slice::from_ref(zone));
            }
            _ => fields::moment(kind, map),
        },
        Some(other @ Value::Temporal(_)) => {
            let name = match kind {
                TemporalKind::Date => "date",
                TemporalKind::Time | TemporalKind::LocalTime => "time",
                _ => "datetime",
            };
            fields::moment(kind, &Map::from_iter([(name, other.clone())]))
        }
        Some(other) => return Err(other.mismatch("Map, String, or Null")),
    };
    moment.map(into_value)
}

/// The beginning of the query, in the time zone of the argument.
pub(super) fn now(kind: TemporalKind, graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    // FalkorDB's clock has whole seconds, and its replies have no room for a fraction.
    let unit = if kind.has_offset() { 1 } else { 1_000 };
    at_millis(kind, graph.now_millis() / unit * unit, arguments.first())
}

pub(super) fn realtime(
    kind: TemporalKind,
    graph: &mut dyn Graph,
    arguments: &[Value],
) -> Result<Value> {
    at_millis(kind, graph.now_millis() + graph.elapsed().as_millis() as i64, arguments.first())
}

pub(super) fn from_epoch(_: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    let seconds = i128::from(expect::integer(&arguments[0])?);
    let nanos = i128::from(expect::integer(&arguments[1])?);
    Moment::at(TemporalKind::DateTime, seconds * i128::from(SECOND) + nanos, 0).map(into_value)
}

pub(super) fn from_epoch_millis(_: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    at_millis(TemporalKind::DateTime, expect::integer(&arguments[0])?, None)
}

/// `date.truncate(unit, value, fields)` and its relatives.
pub(super) fn truncate(kind: TemporalKind, arguments: &[Value]) -> Result<Value> {
    if arguments.iter().any(Value::is_null) {
        return Ok(Value::Null);
    }
    let unit = expect::string(&arguments[0])?;
    let mut moment = expect_moment(&arguments[1])?;
    let refusal = || {
        invalid(format!(
            "Cannot truncate a {} to a {} with the unit '{unit:.64}'",
            moment.kind.function(),
            kind.function()
        ))
    };
    if kind.has_date() && !moment.kind.has_date() {
        return Err(refusal());
    }
    match fields::CLOCK.iter().find(|it| it.name.eq_ignore_ascii_case(unit)) {
        Some(field) if kind.has_time() && moment.kind.has_time() => {
            moment.nanos -= moment.nanos % field.nanos
        }
        None if kind.has_date() || unit.eq_ignore_ascii_case("day") => {
            moment.days = first_day_of(unit, moment.days).ok_or_else(refusal)?;
            moment.nanos = 0;
        }
        _ => return Err(refusal()),
    }
    let no_fields = Map::default();
    let map = arguments.get(2).map_or(Ok(&no_fields), expect::map)?;
    fields::changed(kind, moment, map).map(into_value)
}

fn first_day_of(unit: &str, days: i64) -> Option<i64> {
    let date = Date::from_unix_days(days);
    let of_years = |years: i64| first_day(date.year - date.year.rem_euclid(years), 1);
    Some(match unit.to_ascii_lowercase().as_str() {
        "millennium" => of_years(1_000),
        "century" => of_years(100),
        "decade" => of_years(10),
        "year" => of_years(1),
        "weekyear" => calendar::first_monday(calendar::week_year(days)),
        "quarter" => calendar::first_day_of_quarter(date.year, calendar::quarter(date)),
        "month" => first_day(date.year, date.month),
        "week" => calendar::monday(days),
        "day" => days,
        _ => return None,
    })
}

fn at_millis(kind: TemporalKind, millis: i64, zone: Option<&Value>) -> Result<Value> {
    let offset_seconds = parse::zone(zone.map_or(Ok("Z"), expect::string)?)?;
    Moment::at(kind, i128::from(millis) * i128::from(MILLISECOND), offset_seconds).map(into_value)
}

fn expect_moment(value: &Value) -> Result<Moment> {
    match value.as_temporal() {
        Some(Temporal::Moment(moment)) => Ok(*moment),
        _ => Err(value.mismatch("Datetime, Date, or Time")),
    }
}

fn into_value(moment: Moment) -> Value {
    Temporal::Moment(moment).into()
}
