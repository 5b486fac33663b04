//! [`DirectRead`]: a read that bypasses the page cache.
//!
//! It spares the kernel allocating a page, charging it to a control group, and reclaiming another.
//! That is about half of the CPU time of a read that misses the cache. Whatever goes wrong with it,
//! an ordinary read takes its place, and reports any error.

use std::fs::File;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::posix::{Descriptor, platform};

/// The offset, the length and the buffer must be aligned to the device's blocks. Each size is tried
/// until the system refuses it.
const BLOCK_SIZES: [usize; 2] = [512, 4096];

/// A second descriptor of a file, with `O_DIRECT`.
pub(super) struct DirectFile {
    file: File,
    /// How many of the block sizes the system has refused.
    refusals: AtomicUsize,
}

impl DirectFile {
    /// Returns `None` if the system refuses it, or if half of the process' descriptors are taken.
    pub(super) fn of(descriptor: &Descriptor) -> Option<Arc<Self>> {
        let opened = platform::reopen_direct(descriptor.file(), File::options().read(true));
        let file = opened
            .inspect_err(
                |error| tracing::debug!(%error, path = descriptor.path(), "no direct reads"),
            )
            .ok()?;
        // A new descriptor gets the lowest free number.
        let taken = u64::try_from(file.as_raw_fd()).ok()?;
        let has_spare = getrlimit(Resource::Nofile).current.is_none_or(|limit| taken < limit / 2);
        has_spare.then(|| Arc::new(Self { file, refusals: AtomicUsize::new(0) }))
    }
}

/// A read of the whole blocks around some bytes.
pub(super) struct DirectRead {
    file: Arc<DirectFile>,
    /// Those of the file when this read began. They select the size of the blocks.
    refusals: usize,
    /// The wanted bytes of the file.
    offset: u64,
    len: usize,
    /// Empty while the read waits for a ring. The buffers of all waiting reads would not fit the
    /// processor's cache.
    buffer: Vec<u8>,
}

impl DirectRead {
    /// Returns `None` if the system has refused all block sizes.
    pub(super) fn new(file: &Arc<DirectFile>, offset: u64, len: usize) -> Option<Self> {
        let refusals = file.refusals.load(Ordering::Relaxed);
        let read = || Self { file: Arc::clone(file), refusals, offset, len, buffer: Vec::new() };
        (refusals < BLOCK_SIZES.len()).then(read)
    }

    fn block_bytes(&self) -> usize {
        BLOCK_SIZES[self.refusals]
    }

    /// The bytes of the first block that are not wanted.
    fn skipped_bytes(&self) -> usize {
        (self.offset % self.block_bytes() as u64) as usize
    }

    /// Where the first block lies in the buffer.
    fn aligned_start(&self) -> usize {
        self.buffer.as_ptr().addr().wrapping_neg() % self.block_bytes()
    }

    /// The descriptor, the offset and the buffer for the kernel.
    pub(super) fn arguments(&mut self) -> (RawFd, u64, &mut [u8]) {
        let blocks_len = (self.skipped_bytes() + self.len).next_multiple_of(self.block_bytes());
        // Some allocators align such sizes anyway. Then no bytes have to move afterwards.
        self.buffer.resize(blocks_len, 0);
        if self.aligned_start() > 0 {
            self.buffer = vec![0; blocks_len + self.block_bytes()];
        }
        let offset = self.offset - self.skipped_bytes() as u64;
        let start = self.aligned_start();
        (self.file.file.as_raw_fd(), offset, &mut self.buffer[start..start + blocks_len])
    }

    /// Returns the wanted bytes, or else their offset and length for an ordinary read.
    pub(super) fn finish(
        mut self,
        result: std::io::Result<usize>,
    ) -> Result<Vec<u8>, (u64, usize)> {
        match result {
            // The last block of a file may be short.
            Ok(count) if count >= self.skipped_bytes() + self.len => {
                let start = self.aligned_start() + self.skipped_bytes();
                self.buffer.truncate(start + self.len);
                self.buffer.drain(..start);
                return Ok(self.buffer);
            }
            Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {
                self.file.refusals.fetch_max(self.refusals + 1, Ordering::Relaxed);
            }
            _ => {}
        }
        Err((self.offset, self.len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::disallowed_methods, reason = "any descriptor will do")]
    fn file() -> Arc<DirectFile> {
        Arc::new(DirectFile {
            file: File::open("/dev/null").unwrap(),
            refusals: AtomicUsize::new(0),
        })
    }

    #[test]
    fn a_refusal_leads_to_larger_blocks_and_then_to_ordinary_reads() {
        let file = file();
        for (offset, len) in [(4608, 1024), (4096, 4096)] {
            let mut reads = [(); 2].map(|()| DirectRead::new(&file, 5000, 600).unwrap());
            let (_, first, blocks) = reads[0].arguments();
            assert_eq!((first, blocks.len()), (offset, len));
            assert_eq!(blocks.as_ptr().addr() % 512, 0);
            for read in reads {
                assert_eq!(read.finish(Err(Errno::INVAL.into())), Err((5000, 600)));
            }
        }
        assert!(DirectRead::new(&file, 5000, 600).is_none());
    }

    #[test]
    fn a_short_read_counts_only_if_it_has_the_wanted_bytes() {
        let finish = |count| {
            let mut read = DirectRead::new(&file(), 515, 2).unwrap();
            read.arguments().2[..6].copy_from_slice(b"abcdef");
            read.finish(Ok(count))
        };
        assert_eq!(finish(5), Ok(b"de".to_vec()));
        assert_eq!(finish(4), Err((515, 2)));
    }
}
