//! The errors that more than one file gives. Their texts are those of Redis.

use ferrokit_module::Refusal;
use ferrokit_module::engine::{Error, ErrorKind};

pub(crate) const INVALID_VECTOR: Refusal = Refusal::text("ERR invalid vector specification");
pub(crate) const INVALID_DEGREE: Refusal = Refusal::text("ERR invalid M");
pub(crate) const INVALID_WIDTH: Refusal = Refusal::text("ERR invalid EF");
pub(crate) const INVALID_EPSILON: Refusal = Refusal::text("ERR invalid EPSILON");

pub(crate) fn dimension_mismatch(given: usize, stored: usize) -> Refusal {
    let text = format!("ERR Vector dimension mismatch - got {given} but set has {stored}");
    Refusal::Text(text.into())
}

pub(crate) fn projection_mismatch(given: usize, expected: usize) -> Refusal {
    let text = format!(
        "ERR Input dimension mismatch for projection - got {given} but projection expects {expected}"
    );
    Refusal::Text(text.into())
}

pub(crate) fn damaged() -> Refusal {
    let why = "the vector set is damaged, or a newer version has written it";
    Error::new(ErrorKind::Corruption, "vector set", why).into()
}
