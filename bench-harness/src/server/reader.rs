//! [`Reader`]: takes a reply in RESP2 apart, without copying it.

use ferrokit_engine::Error;

use super::check::refusal;
use super::protocol::{Malformed, block, line, number};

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

    /// The next line: its first byte, and the rest. An error of the server is a fault.
    pub(super) fn line(&mut self) -> Result<(u8, &'a [u8]), Fault> {
        let (line, length) = line(&self.bytes[self.used..])?.ok_or(Fault::Incomplete)?;
        self.used += length;
        match line.split_first().ok_or(Malformed("an empty line"))? {
            (b'-', text) => Err(Fault::Failed(refusal(text))),
            (kind, rest) => Ok((*kind, rest)),
        }
    }

    /// The string whose line has announced `length`, which is at most `bytes_max`.
    pub(super) fn string(&mut self, length: &[u8], bytes_max: usize) -> Result<&'a [u8], Fault> {
        let length = number(length).filter(|length| *length <= bytes_max as u64);
        let length = length.ok_or(Malformed("a string of another length"))? as usize;
        let string = block(self.bytes, self.used, length)?.ok_or(Fault::Incomplete)?;
        self.used += length + 2;
        Ok(string)
    }

    /// Reads one whole reply into `out`: its statuses, integers and strings, separated by spaces,
    /// however deeply they are nested. A nil reads `(nil)`.
    pub(super) fn flatten(&mut self, out: &mut Vec<u8>) -> Result<(), Fault> {
        out.clear();
        let mut left = 1_u64;
        while left > 0 {
            left -= 1;
            let scalar = match self.line()? {
                (b'+' | b':', text) => text,
                (b'$' | b'*', b"-1") => b"(nil)",
                (b'$', length) => self.string(length, STRING_BYTES_MAX)?,
                (b'*', length) => {
                    let length = number(length).ok_or(Malformed("an array without a length"))?;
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
