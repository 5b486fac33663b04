//! [`Template`]: a word of a request or a reply, with fields in braces, as in `k:{item}`.

use std::io::Write;

use ferrokit_engine::{Error, Result};
use rand::rngs::SmallRng;
use rand::{RngCore, SeedableRng};
use rand_distr::{Distribution, StandardNormal};

use super::draws::Draw;
use crate::dataset::mix;
use crate::server::protocol::number;

/// Items and serial numbers have this many digits, as in the keys of `redis-benchmark`.
const DIGITS: usize = 12;
/// The shortest value: its item and a little filler.
pub(super) const VALUE_BYTES_MIN: usize = DIGITS + 4;
const NAME_BYTES: usize = 20;
/// A varied value has at most this many times the usual length.
const VARIED_FACTOR_MAX: usize = 64;
/// The number of positions where a filler can begin.
const FILLER_STARTS: u64 = 1 << 16;

/// Counts a client's requests for ten minutes, and notes the count in a hash.
pub(in crate::server) const LIMITER: &str = "local calls = redis.call('INCR', KEYS[1]) \
    if calls == 1 then redis.call('PEXPIRE', KEYS[1], 600000) end \
    redis.call('HSET', KEYS[2], 'last', calls) \
    return calls";

#[derive(Debug, Clone, Copy)]
enum Piece {
    Text(&'static str),
    /// The item, in twelve digits.
    Item,
    /// The same in a key that shares a request with others. In cluster mode it is a hash tag.
    Tag,
    /// The item as a number.
    Index,
    /// The number of the request, in twelve digits.
    Serial,
    /// A number above all items that grows with each request.
    Next,
    /// A number below `records` that changes with each request.
    Score,
    /// How often the item has been drawn.
    Count,
    /// 0 and 1 in turn, for each item.
    Flip,
    /// The number of all requests so far.
    Sent,
    Records,
    /// The item's value: its digits, then incompressible bytes that depend on it.
    Value,
    /// Another value of the item.
    Changed,
    /// Up to 20 bytes of the value.
    Name,
    /// A value whose length is log-normal around the usual one, as in Twitter's caches.
    Varied,
    /// In a string of all values: the offset of the item's first byte.
    First,
    /// The offset of its last byte.
    Last,
    /// The offset after it.
    End,
    /// The offset of a bit in it that is set.
    Bit,
    /// The length of that string.
    Length,
}

impl Piece {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "item" => Self::Item,
            "tag" => Self::Tag,
            "index" => Self::Index,
            "serial" => Self::Serial,
            "next" => Self::Next,
            "score" => Self::Score,
            "count" => Self::Count,
            "flip" => Self::Flip,
            "sent" => Self::Sent,
            "records" => Self::Records,
            "value" => Self::Value,
            "changed" => Self::Changed,
            "name" => Self::Name,
            "varied" => Self::Varied,
            "first" => Self::First,
            "last" => Self::Last,
            "end" => Self::End,
            "bit" => Self::Bit,
            "length" => Self::Length,
            "limiter" => Self::Text(LIMITER),
            _ => return None,
        })
    }
}

#[derive(Debug, Clone)]
pub(super) struct Template(Vec<Piece>);

impl Template {
    /// # Errors
    /// `InvalidArgument` for an unknown field.
    pub(super) fn parse(word: &'static str) -> Result<Self> {
        let invalid = || Error::invalid("bench.server", format!("{word} is no template"));
        let mut pieces = Vec::new();
        let mut rest = word;
        while let Some((text, field)) = rest.split_once('{') {
            let (name, after) = field.split_once('}').ok_or_else(invalid)?;
            pieces.extend([Piece::Text(text), Piece::named(name).ok_or_else(invalid)?]);
            rest = after;
        }
        pieces.push(Piece::Text(rest));
        pieces.retain(|piece| !matches!(piece, Piece::Text("")));
        Ok(Self(pieces))
    }

    /// Replaces the content of `out` by the word of a request.
    pub(super) fn render(&self, fields: &Fields, draw: Draw, out: &mut Vec<u8>) {
        out.clear();
        self.0.iter().for_each(|piece| fields.write(*piece, draw, out));
    }
}

/// What the fields stand for, beyond a request's own [`Draw`].
pub(super) struct Fields {
    records: u64,
    value_bytes: usize,
    filler: Vec<u8>,
    /// The number of all requests so far.
    pub(super) sent: u64,
    pub(super) has_hash_tags: bool,
}

impl Fields {
    pub(super) fn new(seed: u64, records: u64, value_bytes: usize) -> Self {
        let mut filler = vec![0; FILLER_STARTS as usize + value_bytes];
        SmallRng::seed_from_u64(seed).fill_bytes(&mut filler);
        Self { records, value_bytes, filler, sent: 0, has_hash_tags: false }
    }

    /// The usual length of a value.
    pub(super) fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// Whether `bytes` are the value of any item.
    pub(super) fn is_value(&self, bytes: &[u8]) -> bool {
        let Some((digits, filler)) = bytes.split_at_checked(DIGITS) else { return false };
        let item = number(digits).filter(|item| *item < self.records);
        item.is_some_and(|item| filler == self.filler(item, self.value_bytes - DIGITS))
    }

    fn write(&self, piece: Piece, draw: Draw, out: &mut Vec<u8>) {
        let item = u64::from(draw.item);
        let value_bytes = self.value_bytes as u64;
        let number = match piece {
            Piece::Text(text) => return out.extend_from_slice(text.as_bytes()),
            Piece::Tag if self.has_hash_tags => {
                out.push(b'{');
                write_digits(item, out);
                return out.push(b'}');
            }
            Piece::Item | Piece::Tag => return write_digits(item, out),
            Piece::Serial => return write_digits(draw.serial, out),
            Piece::Value => return self.write_value(item, item, self.value_bytes, out),
            Piece::Changed => return self.write_value(item, !item, self.value_bytes, out),
            Piece::Name => {
                return self.write_value(item, item, self.value_bytes.min(NAME_BYTES), out);
            }
            Piece::Varied => return self.write_value(item, item, self.varied_bytes(item), out),
            Piece::Index => item,
            Piece::Next => self.records + draw.serial,
            Piece::Score => mix(draw.serial) % self.records,
            Piece::Count => draw.count.into(),
            Piece::Flip => u64::from(draw.count.is_multiple_of(2)),
            Piece::Sent => self.sent,
            Piece::Records => self.records,
            Piece::First => item * value_bytes,
            Piece::Last => (item + 1) * value_bytes - 1,
            Piece::End => (item + 1) * value_bytes,
            // The third bit of every ASCII digit is set.
            Piece::Bit => item * value_bytes * 8 + 2,
            Piece::Length => self.records * value_bytes,
        };
        // Writing to a vector cannot fail.
        let _ = write!(out, "{number}");
    }

    /// `variant` chooses the filler.
    fn write_value(&self, item: u64, mut variant: u64, bytes: usize, out: &mut Vec<u8>) {
        let end = out.len() + bytes;
        write_digits(item, out);
        while out.len() < end {
            out.extend_from_slice(self.filler(variant, self.value_bytes.min(end - out.len())));
            variant = mix(variant).wrapping_add(1);
        }
    }

    fn filler(&self, variant: u64, bytes: usize) -> &[u8] {
        let start = (mix(variant) % FILLER_STARTS) as usize;
        &self.filler[start..start + bytes]
    }

    fn varied_bytes(&self, item: u64) -> usize {
        let exponent: f64 = StandardNormal.sample(&mut SmallRng::seed_from_u64(item));
        let bytes = (self.value_bytes as f64 * exponent.exp()) as usize;
        bytes.clamp(VALUE_BYTES_MIN, self.value_bytes * VARIED_FACTOR_MAX)
    }
}

fn write_digits(mut number: u64, out: &mut Vec<u8>) {
    let mut digits = [b'0'; DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    out.extend_from_slice(&digits);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(word: &'static str, item: u32) -> Vec<u8> {
        let mut out = Vec::new();
        let draw = Draw { item, count: 3, serial: 41 };
        Template::parse(word).unwrap().render(&Fields::new(1, 100, 16), draw, &mut out);
        out
    }

    #[test]
    fn fields_are_replaced_within_text() {
        assert_eq!(rendered("m{item}@x", 7), b"m000000000007@x");
        assert_eq!(rendered("{next}-{count}", 7), b"141-3");
        assert_eq!(rendered("{first},{last},{length}", 2), b"32,47,1600");
        assert!(Template::parse("{nosuch}").is_err());
        assert!(Template::parse("{item").is_err());
    }

    #[test]
    fn a_value_belongs_to_its_item() {
        let fields = Fields::new(1, 100, 16);
        let value = rendered("{value}", 7);
        assert_eq!(value.len(), 16);
        assert!(fields.is_value(&value));
        assert!(!fields.is_value(&value[..15]));
        assert!(!fields.is_value(&rendered("{changed}", 7)));
        assert!(!fields.is_value(&rendered("{value}", 100)), "there is no such item");
    }
}
