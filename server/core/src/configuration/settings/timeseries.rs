//! Checks the parameters of time series.

use super::checks;
use super::value::Problem;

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
    checks::run("ts-compaction-policy", &Vec::from_iter(rules().map(text)))
}

/// Bytes that are not UTF-8 pass no check.
fn text(value: &[u8]) -> &str {
    str::from_utf8(value).unwrap_or_default()
}
