//! [`Window`]: a writable memory mapping of part of a file. A short write reaches the operating
//! system by a copy, without a system call.
//!
//! Unsafe code: copies into the mapping, and prefetches.
//!
//! Touching a page that the kernel cannot provide raises SIGBUS. So the pages are populated before
//! the first write, with `MADV_POPULATE_WRITE`, which returns an error instead. Windows are used
//! only on file systems where an allocated page never needs more space. That excludes XFS and
//! Btrfs, where files may share blocks: after a file is cloned, a store needs an allocation.
//!
//! One risk remains: the file system may fail between populating and writing. A page that was
//! written back must be made writable again, and an evicted page must be read. If that fails, the
//! process ends, as with a read-only mapping.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;

use ferrokit_engine::Result;
use memmap2::{MmapOptions, MmapRaw};

use super::platform;
use crate::fs::WriteMapping;

/// Bytes of a window; a multiple of every page size.
const WINDOW_BYTES: u64 = 256 << 10;
/// How far ahead of the writer the window is loaded into the processor's cache.
const PREFETCH_AHEAD_BYTES: usize = 512;

/// Mapped, writable pages of a file. Only one thread writes at a time.
pub(crate) struct Window {
    /// It is never a slice, because the kernel reads and writes the same pages.
    pages: MmapRaw,
    /// The file offset of the window.
    offset: u64,
}

impl Window {
    /// Returns the window around an offset that lies before the file's end.
    pub(crate) fn around(file: &File, file_bytes: u64, offset: u64) -> io::Result<Self> {
        let start = offset - offset % WINDOW_BYTES;
        let len = WINDOW_BYTES.min(file_bytes.saturating_sub(start)) as usize;
        if offset >= file_bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let pages = MmapOptions::new().offset(start).len(len).map_raw(file)?;
        platform::populate_for_writing(&pages)?;
        Ok(Self { pages, offset: start })
    }

    fn write_part(&mut self, offset: u64, data: &[u8]) -> usize {
        let at = offset.checked_sub(self.offset).and_then(|at| usize::try_from(at).ok());
        let Some(at) = at.filter(|at| *at < self.pages.len()) else { return 0 };
        let count = data.len().min(self.pages.len() - at);
        // SAFETY: `at + count <= len`, the bytes that `around` mapped writable; `data` is borrowed
        // memory of this process, of which the window is no part. One byte more would hit another
        // mapping. Readers of the file go through the kernel meanwhile.
        unsafe { self.pages.as_mut_ptr().add(at).copy_from_nonoverlapping(data.as_ptr(), count) };
        self.prefetch(at + PREFETCH_AHEAD_BYTES, count.min(PREFETCH_AHEAD_BYTES));
        count
    }

    /// Another thread has populated the pages, so each cache line is a miss. The unlock after a
    /// write would wait for it.
    fn prefetch(&self, at: usize, len: usize) {
        #[cfg(target_arch = "x86_64")]
        for line in (at..self.pages.len().min(at + len)).step_by(64) {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            // SAFETY: a prefetch neither faults nor changes anything, whatever the address; SSE is
            // part of every x86-64.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(self.pages.as_ptr().wrapping_add(line).cast()) };
        }
        #[cfg(not(target_arch = "x86_64"))]
        let _ = (at, len);
    }
}

impl WriteMapping for Window {
    fn end(&self) -> u64 {
        self.offset + self.pages.len() as u64
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Result<usize> {
        Ok(self.write_part(offset, data))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "Miri maps no files")]
    #[expect(clippy::disallowed_methods, reason = "a test's own scratch file")]
    fn what_is_written_through_it_is_in_the_file_and_ends_with_it() {
        let path = std::env::temp_dir().join(format!("ferrokit-window-{}", std::process::id()));
        let options = || {
            let mut options = File::options();
            options.read(true).write(true).create(true).truncate(false);
            options
        };
        let file = options().open(&path).unwrap();
        let file_bytes = WINDOW_BYTES + 100;
        file.set_len(file_bytes).unwrap();
        let mut first = Window::around(&file, file_bytes, 5).unwrap();
        assert_eq!(first.write_part(WINDOW_BYTES - 2, b"abcd"), 2);
        assert_eq!(first.write_part(WINDOW_BYTES, b"cd"), 0);
        let mut second = Window::around(&file, file_bytes, WINDOW_BYTES).unwrap();
        assert_eq!(second.write_part(WINDOW_BYTES, b"cd"), 2);
        assert_eq!(second.write_part(WINDOW_BYTES - 1, b"x"), 0);
        assert_eq!(second.write_part(file_bytes - 1, b"xy"), 1);
        drop((first, second));
        platform::begin_writeback(&file, 0, file_bytes).unwrap();
        let mut read = [0; 4];
        options().open(&path).unwrap().read_exact_at(&mut read, WINDOW_BYTES - 2).unwrap();
        assert_eq!(&read, b"abcd");
        assert_eq!(file.metadata().unwrap().len(), file_bytes);
        assert!(Window::around(&file, file_bytes, file_bytes).is_err());
        std::fs::remove_file(&path).unwrap();
    }
}
