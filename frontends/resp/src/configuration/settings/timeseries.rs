//! Checks the parameters of time series.

use super::value::Problem;

const AGGREGATORS: [&str; 15] = [
    "avg", "sum", "min", "max", "range", "count", "first", "last", "std.p", "std.s", "var.p",
    "var.s", "twa", "countnan", "countall",
];
/// The letters of the units in a compaction policy, with their milliseconds.
const UNITS: [(char, i64); 5] =
    [('m', 1), ('s', 1000), ('M', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
/// A series has room for so many rules, unless its key is very long.
const RULES_MAX: usize = 64;

pub(super) fn check_chunk_size(value: &[u8]) -> Result<(), Problem> {
    match text(value).parse::<u32>() {
        Ok(bytes @ 48..=1_048_576) if bytes.is_multiple_of(8) => Ok(()),
        _ => Err("argument must be a multiple of 8 between 48 and 1048576 inclusive".into()),
    }
}

pub(super) fn check_value_difference(value: &[u8]) -> Result<(), Problem> {
    match text(value).parse::<f64>() {
        Ok(0.0..=f64::MAX) => Ok(()),
        _ => Err("argument must be a finite number that is not negative".into()),
    }
}

pub(super) fn check_compaction_policy(value: &[u8]) -> Result<(), Problem> {
    let rules = || value.split(|byte| *byte == b';').filter(|rule| !rule.is_empty());
    if rules().count() > RULES_MAX {
        return Err(format!("argument may have at most {RULES_MAX} rules").into());
    }
    let Some(wrong) = rules().find(|rule| !is_rule(text(rule))) else { return Ok(()) };
    let wrong = wrong.escape_ascii();
    Err(format!("'{wrong}' is no rule such as avg:1h:30d, or avg:1d:0m:6h with an alignment")
        .into())
}

fn is_rule(rule: &str) -> bool {
    let Some((aggregator, times)) = rule.split_once(':') else { return false };
    let times: Option<Vec<_>> = times.split(':').map(millis).collect();
    AGGREGATORS.iter().any(|name| aggregator.eq_ignore_ascii_case(name))
        && matches!(times.as_deref(), Some([1..=i64::MAX, _] | [1..=i64::MAX, _, _]))
}

fn millis(time: &str) -> Option<i64> {
    let (count, unit) =
        UNITS.into_iter().find_map(|(letter, unit)| Some((time.strip_suffix(letter)?, unit)))?;
    i64::try_from(count.parse::<u64>().ok()?).ok()?.checked_mul(unit)
}

/// Bytes that are not UTF-8 pass no check.
fn text(value: &[u8]) -> &str {
    str::from_utf8(value).unwrap_or_default()
}
