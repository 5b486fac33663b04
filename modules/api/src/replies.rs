//! Forms of replies that Redis' modules use, beside those of [`Reply`].

use crate::pace::give_way;
use crate::work::Holding;
use crate::{Protocol, Reply};

/// What [`each`] writes between two pauses, and what an item costs beside its bytes.
const BYTES_PER_TURN: usize = 64 << 10;
const BYTES_PER_ITEM: usize = 128;

/// Writes the items of a result that may be large, without a header. It keeps their memory reserved,
/// gives way, and ends when the reply has overflowed. `len_of` tells the bytes that an item owns.
pub async fn each<T>(
    reply: &mut Reply,
    items: Vec<T>,
    len_of: fn(&T) -> usize,
    mut write: impl FnMut(&mut Reply, &T),
) {
    let mut memory = Holding::default();
    // A command that has committed must not fail.
    memory.note(items.capacity() * size_of::<T>() + items.iter().map(len_of).sum::<usize>());
    let mut spent = 0;
    for item in items {
        if reply.has_overflowed() {
            return;
        }
        write(reply, &item);
        spent += BYTES_PER_ITEM + len_of(&item);
        if spent >= BYTES_PER_TURN {
            spent = 0;
            give_way().await;
        }
    }
}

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
