//! [`Decoder`]: the bytes that have arrived, and the progress of the reply among them.

use std::io::{self, Read};
use std::mem;
use std::ops::Range;

use crate::value::Builder;
use crate::{Fault, Token, Value};

const READ_BYTES: usize = 8 << 10;

/// Memory grows with the bytes that arrive, never with a length that they announce.
///
/// After [`Fault::Incomplete`], add bytes and call the same method again. It goes on where it has
/// stopped. After any other fault the decoder is of no use.
pub struct Decoder {
    buffer: Vec<u8>,
    unread: Range<usize>,
    read_bytes: usize,
    line_bytes_max: usize,
    /// The length of the tokens that were taken from the unread bytes.
    parsed: usize,
    /// So many bytes behind those have no line feed.
    searched: usize,
    /// The tokens that a reply lacks besides the next one.
    missing: usize,
    builder: Builder,
}

impl Decoder {
    /// A decoder that refuses a longer line. The content of a string is no line.
    pub fn new(line_bytes_max: usize) -> Self {
        Self {
            line_bytes_max,
            read_bytes: READ_BYTES,
            buffer: Vec::new(),
            unread: 0..0,
            parsed: 0,
            searched: 0,
            missing: 0,
            builder: Builder::default(),
        }
    }

    /// Sets the usual size of a read. An idle decoder keeps at most twice as much.
    pub fn with_read_bytes(self, read_bytes: usize) -> Self {
        Self { read_bytes, ..self }
    }

    /// The bytes that were not given out yet.
    #[inline]
    pub fn unread(&self) -> &[u8] {
        &self.buffer[self.unread.clone()]
    }

    /// Drops the first of them.
    #[inline]
    pub fn skip(&mut self, bytes: usize) {
        self.unread.start += bytes;
        self.parsed = 0;
        self.searched = 0;
        if self.unread.is_empty() {
            self.unread = 0..0;
            // A long reply may have grown it.
            self.buffer.truncate(2 * self.read_bytes);
            self.buffer.shrink_to(2 * self.read_bytes);
        }
    }

    /// Reads once, and returns the number of bytes.
    pub fn read_from(&mut self, input: &mut dyn Read) -> io::Result<usize> {
        if self.buffer.len() - self.unread.end <= self.read_bytes / 2 {
            self.move_to_front();
            self.buffer.resize(self.buffer.len().max(self.unread.end + self.read_bytes), 0);
        }
        let count = input.read(&mut self.buffer[self.unread.end..])?;
        self.unread.end += count;
        Ok(count)
    }

    /// For a reader that fills spare capacity, which need not be zeroed.
    pub(crate) fn append<T>(&mut self, read: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.move_to_front();
        self.buffer.truncate(self.unread.end);
        self.buffer.reserve(self.read_bytes);
        let outcome = read(&mut self.buffer);
        self.unread.end = self.buffer.len();
        outcome
    }

    fn move_to_front(&mut self) {
        if self.unread.start > 0 {
            self.buffer.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
        }
    }

    /// The next reply or push, as the server has sent it.
    pub fn reply(&mut self, bytes_max: usize) -> Result<Vec<u8>, Fault> {
        loop {
            let token = self.token(bytes_max.saturating_sub(self.parsed));
            let elements = match token.map(|token| token.elements) {
                Err(Fault::Incomplete) if self.unread.len() > bytes_max => Err(Fault::TooLarge),
                Ok(_) if self.parsed > bytes_max => Err(Fault::TooLarge),
                elements => elements,
            }?;
            match self.missing.saturating_add(elements.unwrap_or(0)) {
                0 => return Ok(self.take(self.parsed)),
                missing => self.missing = missing - 1,
            }
        }
    }

    /// The next reply or push, which may take `bytes_max` of memory.
    pub fn value(&mut self, bytes_max: usize) -> Result<Value, Fault> {
        loop {
            let bytes_left = bytes_max.saturating_sub(self.builder.bytes);
            let token = self.token(bytes_left)?;
            let bytes = size_of::<Value>() + token.text.len();
            if bytes > bytes_left {
                return Err(Fault::TooLarge);
            }
            let part = token.try_into()?;
            self.skip(self.parsed);
            if let Some(value) = self.builder.add(part, bytes)? {
                return Ok(value);
            }
        }
    }

    /// The next line, without white space at its end. The answer to SYNC needs it: empty lines
    /// come before the file, and none ends it.
    pub fn line(&mut self) -> Result<String, Fault> {
        let len = self.line_len()?;
        Ok(String::from_utf8_lossy(&self.take(len)).trim_end().to_owned())
    }

    /// Gives out the first of the unread bytes.
    pub fn take(&mut self, len: usize) -> Vec<u8> {
        let is_most = self.unread.start == 0 && len > self.read_bytes.max(self.unread.len() / 2);
        if !is_most {
            let bytes = self.unread()[..len].to_vec();
            self.skip(len);
            return bytes;
        }
        // A long reply gets the buffer itself, so it is not copied.
        let rest = self.unread()[len..].to_vec();
        let mut bytes = mem::replace(&mut self.buffer, rest);
        bytes.truncate(len);
        self.unread = 0..self.buffer.len();
        self.parsed = 0;
        self.searched = 0;
        bytes
    }

    fn token(&mut self, string_bytes_max: usize) -> Result<Token<'_>, Fault> {
        // A line that comes in many pieces is parsed again only when it has ended.
        if self.searched > 0 {
            self.line_len()?;
        }
        let mut rest = &self.buffer[self.unread.start + self.parsed..self.unread.end];
        let token = Token::take(&mut rest, self.line_bytes_max, string_bytes_max);
        self.parsed = self.unread.len() - rest.len();
        self.searched = usize::from(token.is_err() && !rest.is_empty());
        token
    }

    fn line_len(&mut self) -> Result<usize, Fault> {
        let fresh = &self.unread()[self.parsed + self.searched..];
        let end = fresh.iter().position(|byte| *byte == b'\n');
        self.searched += end.unwrap_or(fresh.len());
        if self.searched >= self.line_bytes_max {
            return Err(Fault::EndlessLine);
        }
        end.map(|_| self.searched + 1).ok_or(Fault::Incomplete)
    }
}
