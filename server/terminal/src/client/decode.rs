//! Decodes replies from a stream.
//!
//! Memory grows with the bytes that have arrived, never with a length that the server announces.

use std::io::{self, BufRead, Read};

use ferrokit_protocol::parse_integer;

use super::Value;

/// Decoding, printing and dropping a value all recurse.
const DEPTH_MAX: usize = 256;
const LINE_BYTES_MAX: u64 = 1 << 20;

/// Reads one reply, which may take at most `bytes_max` of memory.
pub(super) fn read_reply(input: &mut dyn BufRead, bytes_max: usize) -> io::Result<Value> {
    Decoder { input, bytes_left: bytes_max }.value(0)
}

struct Decoder<'i> {
    input: &'i mut dyn BufRead,
    bytes_left: usize,
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) -> io::Result<Value> {
        if depth > DEPTH_MAX {
            return Err(invalid("a reply is nested too deeply"));
        }
        let mut kind = [0];
        self.input.read_exact(&mut kind)?;
        let [kind] = kind;
        // Checked at once, because another protocol may never send the end of a line.
        if !b"+-:,(#_$!=*~>%|".contains(&kind) {
            return Err(invalid("the server does not speak the Redis protocol"));
        }
        let line = self.line()?;
        self.charge(size_of::<Value>() + line.len())?;
        Ok(match (kind, line.as_slice()) {
            (b'+', _) => Value::Status(line),
            (b'-', _) => Value::Error(line),
            (b',', _) => Value::Double(line),
            (b'(', _) => Value::BigNumber(line),
            (b':', digits) => Value::Integer(parse_integer(digits).ok_or_else(malformed)?),
            (b'#', b"t") => Value::Boolean(true),
            (b'#', b"f") => Value::Boolean(false),
            (b'_', b"") | (b'$' | b'*', b"-1") => Value::Null,
            (b'$', len) => Value::Bulk(self.string(len)?),
            (b'!', len) => Value::Error(self.string(len)?),
            (b'=', len) => match self.string(len)?.as_slice() {
                [_, _, _, b':', text @ ..] => Value::Verbatim(text.to_vec()),
                _ => return Err(malformed()),
            },
            (b'*', len) => Value::Array(self.items(len, 1, depth)?),
            (b'~', len) => Value::Set(self.items(len, 1, depth)?),
            (b'>', len) => Value::Push(self.items(len, 1, depth)?),
            (b'%', len) => Value::Map(self.items(len, 2, depth)?),
            // Attributes describe the value that follows, and a client may skip them.
            (b'|', len) => self.items(len, 2, depth).and_then(|_| self.value(depth + 1))?,
            _ => return Err(malformed()),
        })
    }

    fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        let len = (&mut *self.input).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        match line.as_slice() {
            [.., b'\r', b'\n'] => line.truncate(len - 2),
            [.., b'\n'] => return Err(malformed()),
            _ if len as u64 == LINE_BYTES_MAX => return Err(invalid("a line has no end")),
            _ => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
        Ok(line)
    }

    fn string(&mut self, len: &[u8]) -> io::Result<Vec<u8>> {
        let len = length(len)?;
        self.charge(len)?;
        let mut bytes = Vec::new();
        (&mut *self.input).take(len as u64).read_to_end(&mut bytes)?;
        let mut end = [0; 2];
        self.input.read_exact(&mut end)?;
        if end == *b"\r\n" { Ok(bytes) } else { Err(malformed()) }
    }

    fn items(&mut self, len: &[u8], per_entry: usize, depth: usize) -> io::Result<Vec<Value>> {
        let mut items = Vec::new();
        for _ in 0..length(len)?.saturating_mul(per_entry) {
            items.push(self.value(depth + 1)?);
        }
        Ok(items)
    }

    fn charge(&mut self, bytes: usize) -> io::Result<()> {
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.ok_or_else(|| invalid("a reply is too large"))?;
        Ok(())
    }
}

fn length(digits: &[u8]) -> io::Result<usize> {
    parse_integer(digits).and_then(|len| usize::try_from(len).ok()).ok_or_else(malformed)
}

fn malformed() -> io::Error {
    invalid("a reply is malformed")
}

fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// The value of a reply in which each space stands for the end of a line, and each `·` for a space.
#[cfg(test)]
pub(crate) fn decoded(reply: &str) -> Value {
    let wire = format!("{reply} ").replace(' ', "\r\n").replace('·', " ");
    read_reply(&mut wire.as_bytes(), usize::MAX).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(mut wire: &[u8]) -> String {
        read_reply(&mut wire, 1 << 21).unwrap_err().to_string()
    }

    #[test]
    fn a_reply_is_whole_only_with_its_last_byte() {
        let wire = b"*6\r\n:-7\r\n$2\r\n\r\n\r\n*-1\r\n%1\r\n+a\r\n#t\r\n\
                     |1\r\n+b\r\n_\r\n,1.5\r\n=5\r\ntxt:c\r\n";
        let items = vec![
            Value::Integer(-7),
            Value::Bulk(b"\r\n".into()),
            Value::Null,
            Value::Map(vec![Value::Status(b"a".into()), Value::Boolean(true)]),
            Value::Double(b"1.5".into()),
            Value::Verbatim(b"c".into()),
        ];
        assert_eq!(read_reply(&mut &wire[..], 1000).unwrap(), Value::Array(items));
        for len in 0..wire.len() {
            let error = read_reply(&mut &wire[..len], 1000).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "{len}");
        }
    }

    #[test]
    fn malformed_replies_are_refused() {
        for wire in ["$-2\r\n", "$1\r\nab\r\n", ":1x\r\n", "#x\r\n", "+a\n", "=1\r\na\r\n"] {
            assert_eq!(failure(wire.as_bytes()), "a reply is malformed", "{wire:?}");
        }
        assert_eq!(failure(b"HTTP/1.1"), "the server does not speak the Redis protocol");
    }

    #[test]
    fn size_and_depth_have_bounds() {
        assert_eq!(failure(b"$9223372036854775807\r\n"), "a reply is too large");
        let endless = format!("%9223372036854775807\r\n{}", "_\r\n".repeat(100_000));
        assert_eq!(failure(endless.as_bytes()), "a reply is too large");
        assert_eq!(failure(&vec![b'+'; 2 << 20]), "a line has no end");
        for level in ["*1\r\n", "|0\r\n"] {
            assert_eq!(failure(level.repeat(1000).as_bytes()), "a reply is nested too deeply");
        }
    }
}
