//! [`FileOutput`]: the bytes of a file that is being saved, with their count and checksum.

use std::io::Write;

use super::report::{PROGRESS_BYTES, Progress, RdbError};
use crate::algorithms::crc64;
use crate::dump::{Compression, push_string};

/// Bytes are passed on once they are so many.
const BUFFER_BYTES: usize = 64 << 10;
/// The most bytes that a trial holds back.
const TRIAL_BYTES_MAX: usize = 8 << 20;

/// Collects bytes and passes them on. The visitors of a collection cannot fail, so a failure of the
/// writer waits for the next [`check`](Self::check).
pub(super) struct FileOutput<'a> {
    /// `None` once the rest of the file is discarded.
    writer: Option<&'a mut (dyn Write + Send)>,
    pub(super) buffer: Vec<u8>,
    checksum: u64,
    failure: Option<RdbError>,
    pub(super) done: Progress,
    told_at_bytes: u64,
    trial: Option<Trial>,
    progress: &'a mut (dyn FnMut(&Progress) + Send),
}

/// The state before a key that may turn out to be damaged.
struct Trial {
    buffered: usize,
    keys: u64,
    has_overflowed: bool,
}

impl<'a> FileOutput<'a> {
    pub(super) fn new(
        writer: &'a mut (dyn Write + Send),
        progress: &'a mut (dyn FnMut(&Progress) + Send),
    ) -> Self {
        Self {
            writer: Some(writer),
            buffer: Vec::new(),
            checksum: 0,
            failure: None,
            done: Progress::default(),
            told_at_bytes: 0,
            trial: None,
            progress,
        }
    }

    pub(super) fn string(&mut self, string: &[u8]) {
        push_string(&mut self.buffer, string, Compression::of_element(string));
        self.pass_on_if_full();
    }

    pub(super) fn pass_on_if_full(&mut self) {
        match &mut self.trial {
            None if self.buffer.len() >= BUFFER_BYTES => self.pass_on(),
            Some(trial) if self.buffer.len() > trial.buffered + TRIAL_BYTES_MAX => {
                trial.has_overflowed = true;
                self.buffer.truncate(trial.buffered);
            }
            _ => {}
        }
    }

    /// Holds the next bytes back, so that half a key never reaches the file.
    pub(super) fn begin_trial(&mut self) {
        let buffered = self.buffer.len();
        self.trial = Some(Trial { buffered, keys: self.done.keys, has_overflowed: false });
    }

    /// Returns whether the bytes of the trial are kept: they are sound, and were not too many.
    pub(super) fn end_trial(&mut self, is_sound: bool) -> bool {
        let Some(failed) = self.trial.take().filter(|it| !is_sound || it.has_overflowed) else {
            self.pass_on_if_full();
            return true;
        };
        self.buffer.truncate(failed.buffered);
        self.done.keys = failed.keys;
        false
    }

    /// Writes nothing more, so that no reader takes the file for complete.
    pub(super) fn abandon(&mut self) {
        self.writer = None;
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.writer.is_none()
    }

    pub(super) fn check(&mut self) -> Result<(), RdbError> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Appends the checksum, and flushes the writer.
    pub(super) fn finish(mut self) -> Result<Progress, RdbError> {
        self.pass_on();
        self.buffer.extend_from_slice(&self.checksum.to_le_bytes());
        self.pass_on();
        self.check()?;
        if let Some(writer) = self.writer {
            writer.flush().map_err(|error| RdbError::Io { offset: self.done.bytes, error })?;
        }
        (self.progress)(&self.done);
        Ok(self.done)
    }

    fn pass_on(&mut self) {
        if let Some(writer) = &mut self.writer
            && let Err(error) = writer.write_all(&self.buffer)
        {
            self.failure = Some(RdbError::Io { offset: self.done.bytes, error });
            self.abandon();
        }
        self.checksum = crc64::extend(self.checksum, &self.buffer);
        self.done.bytes += self.buffer.len() as u64;
        self.buffer.clear();
        self.buffer.shrink_to(4 * BUFFER_BYTES);
        if self.done.bytes >= self.told_at_bytes + PROGRESS_BYTES {
            self.told_at_bytes = self.done.bytes;
            (self.progress)(&self.done);
        }
    }
}
