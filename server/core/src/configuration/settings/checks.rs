//! [`Check`]: the syntax of a parameter that only a feature knows.
//!
//! A program sets parameters before it has a server to add features to. So the linker collects these.

use super::value::Problem;

/// A feature adds one with `inventory::submit!`.
pub struct Check {
    pub parameter: &'static str,
    pub check: fn(&[&str]) -> Result<(), Problem>,
}

inventory::collect!(Check);

/// In a program without the feature, any words pass.
pub(super) fn run(parameter: &str, words: &[&str]) -> Result<(), Problem> {
    let mut checks = inventory::iter::<Check>().filter(|it| it.parameter == parameter);
    checks.try_for_each(|it| (it.check)(words))
}
