//! [`CommandResult`]: the reply of the last command, which a guest reads value by value.
//!
//! The host parses it, because that is much faster than interpreted code.

use std::ops::Range;

use ferrokit_protocol::parse_integer;

use crate::{KEPT_BUFFER_BYTES, Stop};

/// What `result_next` returns. The numbers belong to the interface.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    End = 0,
    Null = 1,
    Integer = 2,
    String = 3,
    Status = 4,
    Error = 5,
    Array = 6,
}

/// A reply in RESP2, and a position in it.
#[derive(Default)]
pub(crate) struct CommandResult {
    encoded: Vec<u8>,
    position: usize,
    /// The bytes of the value that was read last.
    text: Range<usize>,
}

impl CommandResult {
    pub(crate) fn set(&mut self, encoded: &[u8]) {
        self.encoded.clear();
        self.encoded.extend_from_slice(encoded);
        self.position = 0;
        self.text = 0..0;
    }

    pub(crate) fn clear(&mut self) {
        self.set(&[]);
        self.encoded.shrink_to(KEPT_BUFFER_BYTES);
    }

    /// The kind of the next value, and the integer or the length.
    pub(crate) fn advance(&mut self) -> Result<(Kind, i64), Stop> {
        self.parse().ok_or(Stop("the command gave no reply that a function can read"))
    }

    pub(crate) fn text(&self) -> &[u8] {
        self.encoded.get(self.text.clone()).unwrap_or_default()
    }

    /// Whether the whole result is this error.
    pub(crate) fn is_error(&self, text: &[u8]) -> bool {
        self.encoded.strip_prefix(b"-").and_then(|rest| rest.strip_suffix(b"\r\n")) == Some(text)
    }

    fn parse(&mut self) -> Option<(Kind, i64)> {
        self.text = 0..0;
        let Some((&marker, rest)) = self.encoded.get(self.position..)?.split_first() else {
            return Some((Kind::End, 0));
        };
        let line = rest.get(..rest.iter().position(|byte| *byte == b'\r')?)?;
        let start = self.position + 1;
        self.position = start + line.len() + 2;
        if let b'+' | b'-' = marker {
            self.text = start..start + line.len();
            let kind = if marker == b'+' { Kind::Status } else { Kind::Error };
            return Some((kind, line.len() as i64));
        }
        match (marker, parse_integer(line)?) {
            (b':', number) => Some((Kind::Integer, number)),
            (b'$' | b'*', -1) => Some((Kind::Null, 0)),
            (b'*', len @ 0..) => Some((Kind::Array, len)),
            (b'$', len) => {
                let text = self.encoded.get(self.position..)?.get(..usize::try_from(len).ok()?)?;
                self.text = self.position..self.position + text.len();
                self.position = self.text.end + 2;
                Some((Kind::String, len))
            }
            _ => None,
        }
    }
}
