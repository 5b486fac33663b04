//! Checks the parameters of Bloom filters.

use super::value::Problem;

pub(super) fn check_error_rate(value: &[u8]) -> Result<(), Problem> {
    match str::from_utf8(value).ok().and_then(|text| text.parse::<f64>().ok()) {
        Some(rate) if rate > 0.0 && rate < 1.0 => Ok(()),
        _ => Err("argument must be a number between 0 and 1, exclusive".into()),
    }
}
