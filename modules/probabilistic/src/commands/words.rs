//! Arguments and parameters as numbers.

use std::str::FromStr;

use ferrokit_module::{Command, Frontend, Refusal, Result};

/// An integer that must fit its type.
#[inline]
pub(super) fn integer<T: TryFrom<i64>>(
    args: Command<'_>,
    index: usize,
    refusal: Refusal,
) -> Result<T> {
    args.integer(index).ok().and_then(|number| number.try_into().ok()).ok_or(refusal)
}

/// A number other than NaN.
#[inline]
pub(super) fn float(args: Command<'_>, index: usize, refusal: Refusal) -> Result<f64> {
    args.float(index).map_err(|_| refusal)
}

/// The value of a parameter, in a program that has it.
pub(super) fn parameter<T: FromStr>(frontend: &dyn Frontend, name: &str, default: T) -> T {
    frontend.parameter(name).and_then(|text| text.parse().ok()).unwrap_or(default)
}
