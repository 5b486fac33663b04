//! The functions of expressions. An argument of the wrong kind gives null.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use ferrokit_module::Result;
use ferrokit_module::geo::Position;

use super::operand;
use super::time::{self, Date};
use crate::geo::parse_position;
use crate::refusals;
use crate::value::Value;

const FORMATTED_BYTES_MAX: usize = 16 << 20;
const SPLIT_PARTS_MAX: usize = 1024;
const TIME_PATTERN: &str = "%FT%TZ";

type Arguments<'a> = [Cow<'a, Value>];
type Run = fn(&Arguments<'_>) -> Result<Value>;

#[derive(Debug)]
pub(super) struct Function {
    name: &'static str,
    pub(super) arguments: RangeInclusive<usize>,
    pub(super) run: Run,
}

const fn function(name: &'static str, arguments: RangeInclusive<usize>, run: Run) -> Function {
    Function { name, arguments, run }
}

static FUNCTIONS: &[Function] = &[
    function("exists", 1..=1, |it| Ok((!it[0].is_null()).into())),
    function("abs", 1..=1, |it| of_number(it, f64::abs)),
    function("ceil", 1..=1, |it| of_number(it, f64::ceil)),
    function("floor", 1..=1, |it| of_number(it, f64::floor)),
    function("exp", 1..=1, |it| of_number(it, f64::exp)),
    function("log", 1..=1, |it| of_number(it, f64::ln)),
    function("log2", 1..=1, |it| of_number(it, f64::log2)),
    function("sqrt", 1..=1, |it| of_number(it, f64::sqrt)),
    function("to_number", 1..=1, |it| Ok(or_null(operand(&it[0])?))),
    function("to_str", 1..=1, |it| of_text(it, |text| text.into())),
    function("upper", 1..=1, |it| of_text(it, |text| lossy(text).to_uppercase().into())),
    function("lower", 1..=1, |it| of_text(it, |text| lossy(text).to_lowercase().into())),
    function("strlen", 1..=1, |it| of_text(it, |text| (text.len() as f64).into())),
    function("startswith", 2..=2, |it| of_texts(it, |text, start| text.starts_with(start).into())),
    function("contains", 2..=2, |it| of_texts(it, occurrences)),
    function("substr", 3..=3, |it| Ok(or_null(substring(it)))),
    function("format", 1..=usize::MAX, format),
    function("split", 1..=3, |it| Ok(or_null(split(it)))),
    function("timefmt", 1..=2, |it| Ok(or_null(format_time(it)))),
    function("parsetime", 1..=2, |it| Ok(or_null(parse_time(it)))),
    function("minute", 1..=1, |it| of_number(it, |time| (time / 60.0).floor() * 60.0)),
    function("hour", 1..=1, |it| of_number(it, |time| (time / 3600.0).floor() * 3600.0)),
    function("day", 1..=1, |it| of_date(it, |date| Date { second: 0, ..date }.timestamp())),
    function("month", 1..=1, |it| {
        of_date(it, |date| Date { day: 1, second: 0, ..date }.timestamp())
    }),
    function("dayofweek", 1..=1, |it| of_date(it, Date::day_of_week)),
    function("dayofmonth", 1..=1, |it| of_date(it, |date| date.day)),
    function("dayofyear", 1..=1, |it| of_date(it, Date::day_of_year)),
    function("monthofyear", 1..=1, |it| of_date(it, |date| date.month - 1)),
    function("year", 1..=1, |it| of_date(it, |date| date.year)),
    function("geodistance", 2..=4, |it| Ok(or_null(distance(it)))),
];

pub(super) fn named(name: &str) -> Option<&'static Function> {
    FUNCTIONS.iter().find(|function| function.name == name)
}

fn or_null(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Null, Into::into)
}

fn lossy(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(text)
}

fn of_number(arguments: &Arguments<'_>, compute: fn(f64) -> f64) -> Result<Value> {
    Ok(or_null(arguments[0].as_number().map(compute)))
}

fn of_date(arguments: &Arguments<'_>, compute: fn(Date) -> i64) -> Result<Value> {
    Ok(or_null(arguments[0].as_number().and_then(Date::at).map(|date| compute(date) as f64)))
}

fn of_text(arguments: &Arguments<'_>, compute: fn(&[u8]) -> Value) -> Result<Value> {
    Ok(or_null(arguments[0].as_bytes().map(|text| compute(&text))))
}

fn of_texts(arguments: &Arguments<'_>, compute: fn(&[u8], &[u8]) -> Value) -> Result<Value> {
    let texts = arguments[0].as_bytes().zip(arguments[1].as_bytes());
    Ok(or_null(texts.map(|(first, second)| compute(&first, &second))))
}

fn occurrences(text: &[u8], part: &[u8]) -> Value {
    let count =
        if part.is_empty() { text.len() + 1 } else { lossy(text).matches(&*lossy(part)).count() };
    (count as f64).into()
}

/// A negative offset counts from the end, and a count of -1 takes the rest.
fn substring(arguments: &Arguments<'_>) -> Option<Value> {
    let text = arguments[0].as_bytes()?;
    let offset = arguments[1].as_number()?;
    let count = arguments[2].as_number()?;
    let start = if offset < 0.0 { text.len() as f64 + offset } else { offset };
    let rest = &text[text.len().min(start as usize)..];
    let len = if count < 0.0 { rest.len() as f64 + 1.0 + count } else { count };
    Some(rest[..rest.len().min(len as usize)].into())
}

fn format(arguments: &Arguments<'_>) -> Result<Value> {
    let Some(pattern) = arguments[0].as_bytes() else { return Ok(Value::Null) };
    let mut values = arguments[1..].iter();
    let mut pattern = pattern.iter().copied();
    let mut text = Vec::new();
    while let Some(byte) = pattern.next() {
        if byte != b'%' {
            text.push(byte);
            continue;
        }
        match pattern.next() {
            Some(b'%') => text.push(b'%'),
            Some(b's') => {
                let value = values.next().ok_or(refusals::TOO_FEW_FORMAT_ARGUMENTS)?;
                text.extend_from_slice(value.as_bytes().as_deref().unwrap_or(b"(null)"));
            }
            _ => return Err(refusals::UNKNOWN_FORMAT),
        }
        if text.len() > FORMATTED_BYTES_MAX {
            return Err(refusals::long_format(FORMATTED_BYTES_MAX));
        }
    }
    Ok(Value::Text(text))
}

fn text_or<'a>(
    arguments: &'a Arguments<'_>,
    index: usize,
    default: &'a str,
) -> Option<Cow<'a, [u8]>> {
    arguments.get(index).map_or(Some(default.as_bytes().into()), |value| value.as_bytes())
}

fn split(arguments: &Arguments<'_>) -> Option<Value> {
    let text = arguments[0].as_bytes()?;
    let separators = byte_set(&text_or(arguments, 1, ",")?);
    let stripped = byte_set(&text_or(arguments, 2, " ")?);
    let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
    let parts = text.split(|byte| separators[usize::from(*byte)]).filter_map(|part| {
        Some(part[part.iter().position(is_kept)?..=part.iter().rposition(is_kept)?].into())
    });
    Some(Value::List(parts.take(SPLIT_PARTS_MAX).collect()))
}

fn byte_set(bytes: &[u8]) -> [bool; 256] {
    let mut set = [false; 256];
    bytes.iter().for_each(|byte| set[usize::from(*byte)] = true);
    set
}

fn format_time(arguments: &Arguments<'_>) -> Option<String> {
    time::format(
        Date::at(arguments[0].as_number()?)?,
        &lossy(&text_or(arguments, 1, TIME_PATTERN)?),
    )
}

fn parse_time(arguments: &Arguments<'_>) -> Option<f64> {
    let text = arguments[0].as_bytes()?;
    let pattern = text_or(arguments, 1, TIME_PATTERN)?;
    time::parse(&lossy(&text), &lossy(&pattern)).map(|timestamp| timestamp as f64)
}

/// Each place is a text, or two numbers.
fn distance(mut arguments: &Arguments<'_>) -> Option<f64> {
    let mut place = || {
        let first = arguments.split_off_first()?;
        match first.as_number() {
            Some(east) => Position::new(east, arguments.split_off_first()?.as_number()?).ok(),
            None => parse_position(&first.as_bytes()?),
        }
    };
    let meters = place()?.meters_to(place()?);
    Some((meters * 100.0).round() / 100.0)
}
