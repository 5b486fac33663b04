//! [`Remainder`]: passes over a request that is refused before it has arrived.

use crate::arguments::Arguments;
use crate::integer::parse_integer;
use crate::parse::{Line, ParseLimits, ProtocolError, line_at};

/// What is still to come of a refused request.
#[derive(Debug, PartialEq, Eq)]
pub struct Remainder {
    /// The bytes before the next header, or before the end.
    bytes: usize,
    /// The arguments after those.
    arguments: u32,
}

impl Remainder {
    /// Takes over an [unfinished](Arguments::is_unfinished) request, from its first byte on.
    pub fn of(unfinished: &mut Arguments) -> Self {
        let missing = unfinished.missing.unwrap_or(0);
        let remainder = match unfinished.bulk_len {
            Some(len) => {
                Self { bytes: unfinished.position + len as usize + 2, arguments: missing - 1 }
            }
            None => Self { bytes: unfinished.position, arguments: missing },
        };
        unfinished.reset();
        remainder
    }

    /// Whether the whole request has passed.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0 && self.arguments == 0
    }

    /// Returns how many bytes at the start of `input` belong to the request. The next call must begin
    /// behind them.
    ///
    /// # Errors
    /// Those of [`parse`](crate::parse()), for a malformed header.
    pub fn skip(&mut self, limits: &ParseLimits, input: &[u8]) -> Result<usize, ProtocolError> {
        let mut position = 0;
        loop {
            let skipped = self.bytes.min(input.len() - position);
            self.bytes -= skipped;
            position += skipped;
            match input.get(position).filter(|_| self.arguments > 0) {
                None => return Ok(position),
                Some(b'$') => {}
                Some(&got) => return Err(ProtocolError::ExpectedBulk(got)),
            }
            let (text, next) = match line_at(input, position + 1, limits.line_bytes) {
                Line::Whole { text, next } => (text, next),
                Line::Unfinished => return Ok(position),
                Line::TooLong => return Err(ProtocolError::TooBigBulkLength),
            };
            let len = parse_integer(text).and_then(|len| u32::try_from(len).ok());
            self.bytes = len.ok_or(ProtocolError::InvalidBulkLength)? as usize + 2;
            self.arguments -= 1;
            position = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Parsed, parse};

    #[test]
    fn a_request_ends_at_the_same_byte_wherever_it_is_refused_and_however_it_arrives() {
        let request = b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\n$1\r\n*1\r\nabcd\r\n";
        let input = [&request[..], b"$4\r\nnext\r\n"].concat();
        for refused_at in 4..request.len() {
            for piece in 1..input.len() {
                let mut arguments = Arguments::new();
                let parsed = parse(&input[..refused_at], &mut arguments);
                assert!(matches!(parsed, Ok(Parsed::Incomplete { .. })));
                let mut remainder = Remainder::of(&mut arguments);
                let mut start = 0;
                let mut end = refused_at;
                while !remainder.is_empty() {
                    end = input.len().min(end + piece);
                    start += remainder.skip(&ParseLimits::default(), &input[start..end]).unwrap();
                }
                assert_eq!(start, request.len(), "refused at {refused_at}, pieces of {piece}");
            }
        }
    }
}
