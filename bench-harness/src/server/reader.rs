//! [`Reader`]: takes a reply in RESP2 apart, without copying it.

use ferrokit_engine::Error;
use ferrokit_redis_client::{self as client, Token};

use super::check::refusal;
use super::protocol::{LINE_BYTES_MAX, Malformed};

/// The longest string in a reply whose form is not known beforehand.
const STRING_BYTES_MAX: usize = 16 << 20;

/// Why a reply was not accepted.
#[derive(Debug)]
pub(super) enum Fault {
    /// The rest of it may still arrive.
    Incomplete,
    Failed(Error),
}

impl From<Malformed> for Fault {
    fn from(malformed: Malformed) -> Self {
        Self::Failed(malformed.into())
    }
}

/// `None` if the reply is only incomplete.
#[inline]
pub(super) fn malformed(fault: client::Fault) -> Option<Malformed> {
    Some(Malformed(match fault {
        client::Fault::Incomplete => return None,
        client::Fault::TooLarge => "a value of another length",
        client::Fault::EndlessLine => "an endless line",
        client::Fault::Foreign => "a line of an unknown type",
        client::Fault::Malformed | client::Fault::TooDeep => "a malformed line or value",
    }))
}

/// Reads the parts of a reply.
pub(super) struct Reader<'a> {
    bytes: &'a [u8],
    /// The bytes read so far.
    pub(super) used: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, used: 0 }
    }

    /// The next token. A string of more than `bytes_max` and an error of the server are faults.
    #[inline]
    pub(super) fn token(&mut self, bytes_max: usize) -> Result<Token<'a>, Fault> {
        let mut rest = &self.bytes[self.used..];
        let token = Token::take(&mut rest, LINE_BYTES_MAX, bytes_max);
        let token = token.map_err(|it| malformed(it).map_or(Fault::Incomplete, Fault::from))?;
        self.used = self.bytes.len() - rest.len();
        if token.kind == b'-' { Err(Fault::Failed(refusal(token.text))) } else { Ok(token) }
    }

    /// Whether a null string comes next. Its token would not tell it from another null.
    pub(super) fn is_at_miss(&self) -> bool {
        self.bytes[self.used..].starts_with(b"$-1")
    }

    /// Reads one whole reply into `out`: its statuses, integers and strings, separated by spaces,
    /// however deeply they are nested. A nil reads `(nil)`.
    pub(super) fn flatten(&mut self, out: &mut Vec<u8>) -> Result<(), Fault> {
        out.clear();
        let mut left = 1_usize;
        while left > 0 {
            left -= 1;
            let token = self.token(STRING_BYTES_MAX)?;
            let scalar = match (token.kind, token.elements) {
                (b'+' | b':' | b'$', _) => token.text,
                (b'_', _) => b"(nil)",
                (b'*', Some(length)) => {
                    left = left.saturating_add(length);
                    continue;
                }
                _ => return Err(Malformed("a line of an unknown type").into()),
            };
            out.extend_from_slice(scalar);
            out.push(b' ');
        }
        out.pop();
        Ok(())
    }
}
