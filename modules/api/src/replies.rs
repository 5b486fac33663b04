//! Forms of replies that Redis' modules use, beside those of [`Reply`].

use crate::{Protocol, Reply};

/// A boolean, which RESP2 sends as an integer.
#[inline]
pub fn boolean(reply: &mut Reply, holds: bool) {
    match reply.protocol() {
        Protocol::Resp2 => reply.raw(if holds { b":1\r\n" } else { b":0\r\n" }),
        Protocol::Resp3 => reply.raw(if holds { b"#t\r\n" } else { b"#f\r\n" }),
    }
}

/// An integer, which stops at the largest one of 63 bits.
#[inline]
pub fn unsigned(reply: &mut Reply, number: u64) {
    reply.integer(number.try_into().unwrap_or(i64::MAX));
}

/// Any double, NaN too.
pub fn double(reply: &mut Reply, number: f64) {
    if number.is_nan() { reply.printed_double("nan") } else { reply.score(number) }
}

/// An array of strings.
pub fn strings(reply: &mut Reply, strings: &[impl AsRef<[u8]>]) {
    reply.array(strings.len());
    strings.iter().for_each(|string| reply.bulk(string.as_ref()));
}

/// A map from names to numbers.
pub fn figures(reply: &mut Reply, figures: &[(&str, u64)]) {
    reply.map(figures.len());
    for (name, number) in figures {
        reply.status(name);
        unsigned(reply, *number);
    }
}
