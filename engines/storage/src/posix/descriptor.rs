//! [`Descriptor`]: an open file, with the blocking calls on it.

use std::fs::File;
use std::io;
use std::num::NonZero;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{Error, ErrorKind, Result};
use rustix::io::Errno;

use super::platform::{self, portable};
use super::window::Window;
use crate::fs::WriteMapping;

/// Reads up to this length are first tried on the caller's thread, where they cost a copy out of
/// the page cache. Longer copies would hold that thread up.
pub(crate) const CACHED_READ_BYTES_MAX: usize = 256 << 10;

/// Reads above this length are checked against the file's length before a buffer is allocated.
const UNCHECKED_READ_BYTES_MAX: usize = 64 << 10;

/// The result of a non-blocking read from the page cache.
pub(crate) enum Cached {
    /// The whole range was cached.
    Hit(Vec<u8>),
    /// At most a prefix was cached; the rest needs the device.
    Miss {
        /// A buffer of the full requested length.
        buffer: Vec<u8>,
        /// The number of bytes already read.
        filled: usize,
    },
}

#[cfg(target_os = "linux")]
impl Cached {
    /// The result for a read of `len` bytes that has not asked the page cache.
    pub(crate) fn nothing(len: usize) -> Result<Self> {
        Ok(Self::Miss { buffer: new_buffer("file.read", len)?, filled: 0 })
    }
}

/// An open file and its name.
pub(crate) struct Descriptor {
    file: File,
    path: Box<str>,
    /// Whether to try non-blocking reads. Off if configured so, or once the file system has refused
    /// them.
    reads_without_wait: AtomicBool,
}

impl Descriptor {
    pub(crate) fn new(file: File, path: &str, reads_cached_inline: bool) -> Self {
        Self { file, path: path.into(), reads_without_wait: AtomicBool::new(reads_cached_inline) }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Returns the failure of `operation` at `offset`.
    #[cold]
    pub(crate) fn error(&self, operation: &'static str, offset: u64, source: io::Error) -> Error {
        Error::io(operation, source).with_file(&self.path).with_offset(offset)
    }

    /// Returns the error for a read beyond the end of the file.
    #[cold]
    pub(crate) fn end_of_file(&self, offset: u64, len: usize) -> Error {
        let message = format!("the file ends before {len} bytes from {offset}");
        self.error("file.read", offset, io::Error::new(io::ErrorKind::UnexpectedEof, message))
    }

    /// Checks a read before anything is allocated for it.
    pub(crate) fn check_read(&self, offset: u64, len: usize) -> Result<()> {
        check_range("file.read", &self.path, offset, len as u64)?;
        if len > UNCHECKED_READ_BYTES_MAX && offset + len as u64 > self.len()? {
            return Err(self.end_of_file(offset, len));
        }
        Ok(())
    }

    /// Reads what the page cache has, without waiting for a device. The range must have passed
    /// [`check_read`](Self::check_read).
    pub(crate) fn read_cached(&self, offset: u64, len: usize) -> Result<Cached> {
        let mut buffer = new_buffer("file.read", len)?;
        let mut filled = 0;
        if len > CACHED_READ_BYTES_MAX || !self.reads_without_wait.load(Ordering::Relaxed) {
            return Ok(Cached::Miss { buffer, filled });
        }
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match platform::read_without_wait(&self.file, rest, offset + filled as u64) {
                // This should mean end of file, but Linux 5.9 and 5.10 also return 0 for uncached
                // pages. A blocking read decides.
                Ok(0) => return Ok(Cached::Miss { buffer, filled }),
                Ok(count) => filled += count,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Ok(Cached::Miss { buffer, filled }),
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                    self.reads_without_wait.store(false, Ordering::Relaxed);
                    return Ok(Cached::Miss { buffer, filled });
                }
                Err(errno) => return Err(self.error("file.read", offset, errno.into())),
            }
        }
        Ok(Cached::Hit(buffer))
    }

    /// Reads `len` bytes; blocks.
    pub(crate) fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.check_read(offset, len)?;
        let mut buffer = new_buffer("file.read", len)?;
        self.read_rest(offset, &mut buffer, 0)?;
        Ok(buffer)
    }

    /// Reads the bytes of `buffer` after the first `filled`; blocks.
    pub(crate) fn read_rest(&self, offset: u64, buffer: &mut [u8], filled: usize) -> Result<()> {
        let len = buffer.len();
        let rest = buffer.get_mut(filled..).unwrap_or_default();
        self.file.read_exact_at(rest, offset + filled as u64).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.end_of_file(offset, len),
            _ => self.error("file.read", offset, error),
        })
    }

    /// Writes all of `data`; blocks.
    pub(crate) fn write_all(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.file
            .write_all_at(data, offset)
            .map_err(|error| self.error("file.write", offset, error))
    }

    /// Maps the window around `offset` for writing, if that is safe for this file.
    pub(crate) fn map_for_writing(&self, offset: u64) -> Result<Option<Box<dyn WriteMapping>>> {
        if !platform::is_written_in_place(&self.file) {
            return Ok(None);
        }
        let window = Window::around(&self.file, self.len()?, offset);
        let window = window.map_err(|error| self.error("file.map", offset, error))?;
        Ok(Some(Box::new(window)))
    }

    /// Starts the writeback of a range.
    pub(crate) fn begin_writeback(&self, offset: u64, len: u64) {
        if let Err(error) = platform::begin_writeback(&self.file, offset, len) {
            tracing::debug!(%error, path = %self.path, "the system writes it when it likes");
        }
    }

    /// Starts prefetching a range.
    pub(crate) fn begin_read(&self, offset: u64, len: u64) {
        if let Some(len) = NonZero::new(len) {
            self.advised(platform::begin_read(&self.file, offset, len));
        }
    }

    /// Turns read-ahead off.
    pub(crate) fn expect_random_reads(&self) {
        self.advised(platform::expect_random_reads(&self.file));
    }

    fn advised(&self, result: io::Result<()>) {
        if let Err(error) = result {
            tracing::debug!(%error, path = %self.path, "the system takes no advice on reads");
        }
    }

    /// Syncs the content; blocks. Not repeated when interrupted or failed: a second call could
    /// report success for pages whose writing has failed.
    pub(crate) fn sync_data(&self) -> Result<()> {
        self.synced(platform::sync_data(&self.file))
    }

    /// Syncs content and metadata; blocks. As [`sync_data`](Self::sync_data).
    pub(crate) fn sync_all(&self) -> Result<()> {
        self.synced(platform::sync_all(&self.file))
    }

    fn synced(&self, result: io::Result<()>) -> Result<()> {
        result.map_err(|error| Error::io("file.sync", error).with_file(&self.path))
    }

    /// Returns the length in bytes.
    pub(crate) fn len(&self) -> Result<u64> {
        let metadata = self.file.metadata();
        Ok(metadata.map_err(|error| Error::io("file.len", error).with_file(&self.path))?.len())
    }

    /// Returns the inode number, combined with the time of creation where the file system has it:
    /// a restored file may get the number of the one that it replaces.
    pub(crate) fn identity(&self) -> Result<u64> {
        use std::os::unix::fs::MetadataExt;
        let metadata = self.file.metadata();
        let metadata =
            metadata.map_err(|error| Error::io("file.identity", error).with_file(&self.path))?;
        let created = metadata.created().ok();
        let created = created.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        Ok(metadata.ino() ^ created.map_or(0, |since| since.as_nanos() as u64).rotate_left(32))
    }

    /// `ftruncate`; blocks.
    pub(crate) fn set_len(&self, len: u64) -> Result<()> {
        self.file.set_len(len).map_err(|error| self.error("file.set_len", len, error))
    }

    /// Reserves space; blocks. If the file system cannot, the file is only extended.
    pub(crate) fn allocate(&self, offset: u64, len: u64) -> Result<()> {
        platform::allocate(&self.file, offset, len)
            .map_err(|error| self.error("file.allocate", offset, error))
    }

    /// As [`allocate`](Self::allocate), but a failure gives back what it has added to the file.
    pub(crate) fn allocate_or_restore(&self, offset: u64, len: u64) -> Result<()> {
        let len_before = self.len()?;
        self.allocate(offset, len).or_else(|error| self.set_len(len_before).and(Err(error)))
    }

    /// Gives the space of a range back; blocks.
    pub(crate) fn punch_hole(&self, offset: u64, len: u64) -> Result<()> {
        platform::punch_hole(&self.file, offset, len).map_err(|error| {
            if !portable::is_unsupported(&error) {
                return self.error("file.punch_hole", offset, error);
            }
            let message = "the file system cannot give space back inside a file";
            Error::unsupported("file.punch_hole", message).with_file(&self.path)
        })
    }
}

/// Refuses a range that no file can have.
pub(crate) fn check_range(
    operation: &'static str,
    path: &str,
    offset: u64,
    len: u64,
) -> Result<()> {
    // The system's offsets are signed.
    match offset.checked_add(len) {
        Some(end) if i64::try_from(end).is_ok() => Ok(()),
        _ => {
            Err(Error::invalid(operation, format!("{len} bytes from {offset} lie beyond any file"))
                .with_file(path))
        }
    }
}

/// Returns a zeroed buffer, or an error where there is no memory for it.
pub(crate) fn new_buffer(operation: &'static str, len: usize) -> Result<Vec<u8>> {
    let mut buffer = Vec::new();
    buffer.try_reserve_exact(len).map_err(|source| {
        Error::new(ErrorKind::Io, operation, format!("no memory for {len} bytes"))
            .with_source(source)
    })?;
    buffer.resize(len, 0);
    Ok(buffer)
}
