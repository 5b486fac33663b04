//! The forms of replies that the types share.

use ferrokit_module::{Protocol, Reply};

/// A boolean, which RESP2 sends as an integer.
#[inline]
pub(super) fn boolean(reply: &mut Reply, holds: bool) {
    match reply.protocol() {
        Protocol::Resp2 => reply.raw(if holds { b":1\r\n" } else { b":0\r\n" }),
        Protocol::Resp3 => reply.raw(if holds { b"#t\r\n" } else { b"#f\r\n" }),
    }
}

pub(super) fn unsigned(reply: &mut Reply, number: u64) {
    reply.integer(number.try_into().unwrap_or(i64::MAX));
}

/// Any double, NaN too.
pub(super) fn double(reply: &mut Reply, number: f64) {
    if number.is_nan() { reply.printed_double("nan") } else { reply.score(number) }
}

/// A map from names to numbers.
pub(super) fn figures(reply: &mut Reply, figures: &[(&str, u64)]) {
    reply.map(figures.len());
    for (name, number) in figures {
        reply.status(name);
        unsigned(reply, *number);
    }
}
