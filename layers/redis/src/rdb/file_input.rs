//! [`FileInput`]: the bytes of a file that is being loaded, with their offset and checksum.

use std::io::{BufRead, ErrorKind};

use super::report::RdbError;
use crate::algorithms::crc64;
use crate::dump::source::{STRING_BYTES_MAX, Source, StringStart};
use crate::dump::{DumpError, require};

/// The most bytes that are copied from the reader at a time.
const WINDOW_BYTES_MAX: usize = 64 << 10;

/// Parses a copy of the reader's next bytes, and consumes them only once they are parsed. So the
/// checksum is computed over long runs, and what follows the file stays in the reader.
pub(super) struct FileInput<'a> {
    reader: &'a mut (dyn BufRead + Send),
    window: Vec<u8>,
    /// The bytes of the window that are parsed.
    position: usize,
    /// The count and the checksum of the bytes before the window.
    consumed: u64,
    checksum: u64,
    /// Bytes that were lent from several windows.
    joined: Vec<u8>,
    /// Why the last read has failed, unless the bytes were at fault.
    failure: Option<RdbError>,
}

impl<'a> FileInput<'a> {
    pub(super) fn new(reader: &'a mut (dyn BufRead + Send)) -> Self {
        Self {
            reader,
            window: Vec::new(),
            position: 0,
            consumed: 0,
            checksum: 0,
            joined: Vec::new(),
            failure: None,
        }
    }

    /// The count of the parsed bytes.
    #[inline]
    pub(super) fn offset(&self) -> u64 {
        self.consumed + self.position as u64
    }

    /// Consumes the parsed bytes, and returns the checksum of all of them.
    pub(super) fn settle(&mut self) -> u64 {
        self.checksum = crc64::extend(self.checksum, &self.window[..self.position]);
        self.reader.consume(self.position);
        self.consumed += self.position as u64;
        self.window.clear();
        self.position = 0;
        self.checksum
    }

    /// The error for a read that has failed. `why` says what is wrong if the bytes are at fault.
    pub(super) fn error(&mut self, why: String) -> RdbError {
        self.failure.take().unwrap_or(RdbError::Damaged { offset: self.offset(), why })
    }

    fn next_window(&mut self) -> Result<(), DumpError> {
        self.settle();
        let offset = self.consumed;
        let failure = loop {
            match self.reader.fill_buf() {
                Ok([]) => break RdbError::Truncated { offset },
                Ok(bytes) => {
                    self.window.extend_from_slice(&bytes[..bytes.len().min(WINDOW_BYTES_MAX)]);
                    return Ok(());
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => break RdbError::Io { offset, error },
            }
        };
        self.failure = Some(failure);
        Err(DumpError::Format)
    }

    #[cold]
    fn join(&mut self, len: usize) -> Result<&[u8], DumpError> {
        self.joined.clear();
        self.joined.shrink_to(WINDOW_BYTES_MAX);
        while self.joined.len() < len {
            if self.position == self.window.len() {
                self.next_window()?;
            }
            let unparsed = &self.window[self.position..];
            let taken = unparsed.len().min(len - self.joined.len());
            self.joined.extend_from_slice(&unparsed[..taken]);
            self.position += taken;
        }
        Ok(&self.joined)
    }

    /// Appends a string, or reads past it and returns `false` if it has more bytes than these.
    #[inline]
    pub(super) fn append_string_unless_longer(
        &mut self,
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<bool, DumpError> {
        let start: StringStart = self.string_start()?;
        if start.exceeds(bytes_max) {
            return self.skip_rest(start).map(|()| false);
        }
        self.append_rest(start, out).map(|()| true)
    }
}

impl Source for FileInput<'_> {
    #[inline]
    fn lend(&mut self, len: usize) -> Result<&[u8], DumpError> {
        if len > self.window.len() - self.position {
            return self.join(len);
        }
        self.position += len;
        Ok(&self.window[self.position - len..self.position])
    }

    /// A damaged length must not draw the rest of a large file into memory.
    #[inline]
    fn append_string(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> Result<(), DumpError> {
        let start = self.string_start()?;
        require(!start.exceeds(bytes_max.min(STRING_BYTES_MAX)))?;
        self.append_rest(start, out)
    }
}
