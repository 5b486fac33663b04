//! Checks the parameters of search.

use super::value::Problem;

pub(super) fn check_on_timeout(value: &[u8]) -> Result<(), Problem> {
    let is_known = value.eq_ignore_ascii_case(b"fail") || value.eq_ignore_ascii_case(b"return");
    if is_known { Ok(()) } else { Err("argument must be 'fail' or 'return'".into()) }
}
