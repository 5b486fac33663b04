//! The packed form of a value, in memory and in the store. A reader skips a value without looking
//! into it.
//!
//! ```text
//! value   = NULL | FALSE | TRUE | FLOAT (8) | UNSIGNED (8) | INTEGER+n (n)      little-endian
//!         | STRING sized(utf-8) | ARRAY sized(value*) | OBJECT sized(member*)
//!         | LONG_STRING sized(..) | LONG_ARRAY sized(..) | LONG_OBJECT sized(..)    only in the store
//! member  = sized(utf-8) value
//! sized(x) = length (1) x | 255 length (4) x
//! ```
//!
//! No function panics on damaged bytes: a sequence just ends there.

use std::ops::Range;

use smallvec::{SmallVec, smallvec};

/// The first byte of a value. The stored form depends on these.
pub(crate) mod tag {
    pub(crate) const NULL: u8 = 0;
    pub(crate) const FALSE: u8 = 1;
    pub(crate) const TRUE: u8 = 2;
    pub(crate) const FLOAT: u8 = 3;
    pub(crate) const UNSIGNED: u8 = 4;
    /// Plus the number of bytes that follow, from 0 to 8.
    pub(crate) const INTEGER: u8 = 8;
    pub(crate) const INTEGER_LAST: u8 = INTEGER + 8;
    pub(crate) const STRING: u8 = 32;
    pub(crate) const ARRAY: u8 = 33;
    pub(crate) const OBJECT: u8 = 34;
    pub(crate) const LONG_STRING: u8 = 35;
    pub(crate) const LONG_ARRAY: u8 = 36;
    pub(crate) const LONG_OBJECT: u8 = 37;
}

pub(crate) const EMPTY_OBJECT: &[u8] = &[tag::OBJECT, 0];

/// Announces a length of four bytes.
const WIDE: u8 = 255;
/// The most bytes of a tag and a length.
pub(crate) const HEADER_BYTES_MAX: usize = 6;

#[inline]
pub(crate) fn tag_of(value: &[u8]) -> u8 {
    value.first().copied().unwrap_or(tag::NULL)
}

/// Returns the contents of the sized bytes at the start, and what follows them.
#[inline(always)]
pub(crate) fn split_sized(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    match bytes.split_first()? {
        (&WIDE, rest) => {
            let (len, rest) = rest.split_first_chunk()?;
            rest.split_at_checked(u32::from_le_bytes(*len) as usize)
        }
        (&len, rest) => rest.split_at_checked(len.into()),
    }
}

/// Returns the value at the start, and what follows it.
#[inline(always)]
pub(crate) fn split_value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    let len = match tag {
        tag::STRING.. => bytes.len() - split_sized(rest)?.1.len(),
        tag::INTEGER.. => 1 + usize::from(tag - tag::INTEGER),
        tag::FLOAT.. => 9,
        _ => 1,
    };
    bytes.split_at_checked(len)
}

/// The contents of a value that has a length.
#[inline]
pub(crate) fn contents(value: &[u8]) -> &[u8] {
    value.get(1..).and_then(split_sized).map_or(&[], |(contents, _)| contents)
}

/// The values in the contents of an array.
#[derive(Debug, Clone)]
pub(crate) struct Values<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Values<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (value, rest) = split_value(self.0)?;
        self.0 = rest;
        Some(value)
    }
}

/// The names and values in the contents of an object.
#[derive(Debug, Clone)]
pub(crate) struct Pairs<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Pairs<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, rest) = split_sized(self.0)?;
        let (value, rest) = split_value(rest)?;
        self.0 = rest;
        Some((name, value))
    }
}

/// Returns where a member lies in the contents of an object, and its value.
#[inline]
pub(crate) fn find_member<'a>(members: &'a [u8], name: &[u8]) -> Option<(Range<usize>, &'a [u8])> {
    let mut pairs = Pairs(members);
    loop {
        let start = members.len() - pairs.0.len();
        let (found, value) = pairs.next()?;
        // Names tend to share their start, so their end tells most of them apart without a call.
        if found.last() == name.last() && found == name {
            return Some((start..members.len() - pairs.0.len(), value));
        }
    }
}

/// Returns the bytes that the first `count` values take.
pub(crate) fn len_of_first(count: usize, values: &[u8]) -> usize {
    Values(values).take(count).map(<[u8]>::len).sum()
}

/// Whether more than `levels` arrays and objects lie within each other.
pub(crate) fn is_deeper_than(value: &[u8], levels: usize) -> bool {
    // Each level takes two bytes.
    if value.len() <= 2 * levels {
        return false;
    }
    let is_too_deep = |child| is_deeper_than(child, levels - 1);
    match tag_of(value) {
        tag::ARRAY => levels == 0 || Values(contents(value)).any(is_too_deep),
        tag::OBJECT => levels == 0 || Pairs(contents(value)).any(|(_, child)| is_too_deep(child)),
        _ => false,
    }
}

/// Returns the bytes that follow the tag of a value with contents of this length.
pub(crate) fn encode_len(len: usize) -> SmallVec<[u8; 8]> {
    let [a, b, c, d] = (len as u32).to_le_bytes();
    if len < WIDE.into() { smallvec![a] } else { smallvec![WIDE, a, b, c, d] }
}

#[inline]
fn push_len(out: &mut Vec<u8>, len: usize) {
    if len < WIDE.into() {
        out.push(len as u8);
    } else {
        out.extend_from_slice(&encode_len(len));
    }
}

#[inline]
pub(crate) fn push_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    push_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

pub(crate) fn push_member(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    push_sized(out, name);
    out.extend_from_slice(value);
}

/// Returns the value with this tag whose contents are these parts.
pub(crate) fn assemble(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len = parts.iter().map(|part| part.len()).sum();
    let mut value = Vec::with_capacity(HEADER_BYTES_MAX + len);
    value.push(tag);
    push_len(&mut value, len);
    parts.iter().for_each(|part| value.extend_from_slice(part));
    value
}

/// A value whose contents are being appended, and whose length is not yet known.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub(crate) struct Open {
    /// The offset of the contents.
    pub(crate) start: usize,
}

impl Open {
    pub(crate) fn begin(out: &mut Vec<u8>, tag: u8) -> Self {
        out.extend_from_slice(&[tag, WIDE, 0, 0, 0, 0]);
        Self { start: out.len() }
    }

    /// Fills in the length. Only short contents move for that.
    pub(crate) fn end(self, out: &mut Vec<u8>) {
        let len = out.len() - self.start;
        let wide = self.start - size_of::<u32>()..self.start;
        if len < WIDE.into() {
            out[wide.start - 1] = len as u8;
            out.drain(wide);
        } else {
            out[wide].copy_from_slice(&(len as u32).to_le_bytes());
        }
    }
}
