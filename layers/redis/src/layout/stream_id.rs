//! [`StreamId`]: the id of a stream's entry, and its text.

use std::fmt;

use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::refusal::{Refusal, Result};

/// Redis parses no longer text as an id.
const PARSED_BYTES_MAX: usize = 127;

/// The id of an entry. Ids ascend within a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct StreamId {
    /// Usually the time at which the entry was added.
    pub millis: u64,
    /// Orders the entries of one millisecond.
    pub sequence: u64,
}

impl StreamId {
    /// `0-0`, which is below the id of every entry.
    pub const MIN: Self = Self::new(0, 0);
    /// The highest id.
    pub const MAX: Self = Self::new(u64::MAX, u64::MAX);
    /// The length of the longest [`text`](Self::text).
    pub const TEXT_BYTES_MAX: usize = 41;

    /// The id `millis-sequence`.
    pub const fn new(millis: u64, sequence: u64) -> Self {
        Self { millis, sequence }
    }

    /// Parses `millis-sequence` or `millis`.
    pub fn parse(text: &[u8], default_sequence: u64) -> Option<Self> {
        let (millis, sequence) = split(text)?;
        Some(Self::new(millis, sequence.map_or(Some(default_sequence), parse_part)?))
    }

    /// Writes `millis-sequence` to a buffer, and returns that part of it.
    pub fn text(self, buffer: &mut [u8; Self::TEXT_BYTES_MAX]) -> &[u8] {
        let dash = write_at_end(buffer, self.sequence) - 1;
        buffer[dash] = b'-';
        let start = write_at_end(&mut buffer[..dash], self.millis);
        &buffer[start..]
    }

    /// The next higher id, if there is one.
    pub fn successor(self) -> Option<Self> {
        self.number().checked_add(1).map(Self::of_number)
    }

    /// The next lower id, if there is one.
    pub fn predecessor(self) -> Option<Self> {
        self.number().checked_sub(1).map(Self::of_number)
    }

    /// Bytes that are ordered as the ids are.
    pub(crate) fn key(self) -> [u8; 16] {
        self.number().to_be_bytes()
    }

    /// The id with which a key ends.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        Some(Self::of_number(u128::from_be_bytes(*key.last_chunk()?)))
    }

    fn number(self) -> u128 {
        u128::from(self.millis) << 64 | u128::from(self.sequence)
    }

    fn of_number(number: u128) -> Self {
        Self::new((number >> 64) as u64, number as u64)
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.millis, self.sequence)
    }
}

/// How XADD chooses an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NewId {
    /// `*`: by the clock.
    #[default]
    Automatic,
    /// `millis-*`: the next sequence number of this millisecond.
    Within(u64),
    /// This id.
    Exactly(StreamId),
}

impl NewId {
    /// Parses the argument of XADD.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text == b"*" {
            return Some(Self::Automatic);
        }
        match split(text)? {
            (millis, Some(b"*")) => Some(Self::Within(millis)),
            _ => StreamId::parse(text, 0).map(Self::Exactly),
        }
    }

    pub(crate) fn after(self, last: StreamId, now: u64) -> Result<StreamId> {
        let least = last.successor().ok_or(Refusal::text(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        match self {
            Self::Automatic => Ok(least.max(StreamId::new(now, 0))),
            Self::Within(millis) if millis >= least.millis => {
                Ok(least.max(StreamId::new(millis, 0)))
            }
            Self::Exactly(id) if id >= least => Ok(id),
            _ => Err(Refusal::text(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

/// Returns the milliseconds and the text behind the dash. As in Redis, a zero byte ends the text.
fn split(text: &[u8]) -> Option<(u64, Option<&[u8]>)> {
    if text.len() > PARSED_BYTES_MAX {
        return None;
    }
    let mut parts = text.split(|byte| *byte == 0).next()?.splitn(2, |byte| *byte == b'-');
    Some((parse_part(parts.next()?)?, parts.next()))
}

/// Redis accepts what C's `strtoull` does, except negative integers in their usual form.
fn parse_part(text: &[u8]) -> Option<u64> {
    if let Some(number) = parse_integer(text) {
        return u64::try_from(number).ok();
    }
    let text = std::str::from_utf8(text).ok().filter(|text| text.is_ascii())?.trim_start();
    match text.strip_prefix('-') {
        Some(digits) if !digits.starts_with('+') => digits.parse().ok().map(u64::wrapping_neg),
        _ => text.parse().ok(),
    }
}

/// Writes decimal digits to the end of a buffer, and returns where they begin.
fn write_at_end(buffer: &mut [u8], mut number: u64) -> usize {
    let mut start = buffer.len();
    loop {
        start -= 1;
        buffer[start] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return start;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_and_keys_are_read_back() {
        for id in [StreamId::MIN, StreamId::new(1_700_000_000_000, 12), StreamId::MAX] {
            let mut buffer = [0; StreamId::TEXT_BYTES_MAX];
            assert_eq!(id.text(&mut buffer), id.to_string().as_bytes());
            assert_eq!(StreamId::parse(id.text(&mut buffer), 7), Some(id));
            assert_eq!(StreamId::of_key(&id.key()), Some(id));
        }
    }

    #[test]
    fn ids_are_parsed_as_leniently_as_in_redis() {
        for text in ["5", "05-007", " +5- 7"] {
            assert_eq!(StreamId::parse(text.as_bytes(), 7), Some(StreamId::new(5, 7)), "{text}");
        }
        for text in ["", "-", "+", "5-", "-5", "5--1", "5-*", "5 ", "18446744073709551616"] {
            assert_eq!(StreamId::parse(text.as_bytes(), 0), None, "{text}");
        }
    }

    #[test]
    fn new_ids_ascend_whatever_the_clock_says() {
        let after = |text: &str, last| NewId::parse(text.as_bytes()).unwrap().after(last, 3).ok();
        assert_eq!(after("*", StreamId::MIN), Some(StreamId::new(3, 0)));
        assert_eq!(after("0-*", StreamId::MIN), Some(StreamId::new(0, 1)));
        assert_eq!(after("*", StreamId::new(5, u64::MAX)), Some(StreamId::new(6, 0)));
        assert_eq!(after("5-*", StreamId::new(5, u64::MAX)), None);
        assert_eq!(after("5", StreamId::new(5, 0)), None);
        assert_eq!(after("*", StreamId::MAX), None);
    }
}
