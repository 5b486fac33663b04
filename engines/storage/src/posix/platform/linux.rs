//! The system calls of Linux.
//!
//! Unsafe code: one call that `rustix` lacks.

#![allow(unsafe_code)]

use std::fs::{File, OpenOptions};
use std::io;
use std::num::NonZero;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};

use memmap2::MmapRaw;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};

use super::portable;

/// Avoids the function of `std`, which retries when interrupted.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fdatasync(file)?)
}

pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fsync(file)?)
}

/// Makes the pages durable that `msync` has written. Here they already are.
pub(crate) fn finish_msync(_: &File) -> io::Result<()> {
    Ok(())
}

/// Reserves the space of a range. If the file system cannot, the file is only extended.
pub(crate) fn allocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), offset, len)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => portable::extend(file, offset + len, |_| Ok(())),
        other => Ok(other?),
    }
}

/// Reserves the space of the holes in a file's first bytes.
pub(crate) fn fill_holes(file: &File, len: u64) -> io::Result<()> {
    Ok(retry_on_intr(|| fallocate(file, FallocateFlags::KEEP_SIZE, 0, len))?)
}

/// Gives the space of a range back. It then reads as zeros.
pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(retry_on_intr(|| fallocate(file, flags, offset, len))?)
}

/// Reads cached bytes with one call. Returns `EAGAIN` if the read would wait for the device.
pub(crate) fn read_without_wait(
    file: &File,
    buffer: &mut [u8],
    offset: u64,
) -> Result<usize, Errno> {
    preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT)
}

/// Opens a file again, for reads or writes that bypass the page cache.
pub(crate) fn reopen_direct(file: &File, options: &mut OpenOptions) -> io::Result<File> {
    // By now the file's own path may lead to another file.
    options.custom_flags(libc::O_DIRECT).open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Starts prefetching a range.
pub(crate) fn begin_read(file: &File, offset: u64, len: NonZero<u64>) -> io::Result<()> {
    Ok(fadvise(file, offset, Some(len), Advice::WillNeed)?)
}

/// Turns read-ahead off.
pub(crate) fn expect_random_reads(file: &File) -> io::Result<()> {
    Ok(fadvise(file, 0, None, Advice::Random)?)
}

/// Starts the writeback of a range without waiting for it. The next sync reports any I/O failure.
pub(crate) fn begin_writeback(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let too_far = |_| io::Error::from(io::ErrorKind::InvalidInput);
    let offset = offset.try_into().map_err(too_far)?;
    let len = len.try_into().map_err(too_far)?;
    // SAFETY: the descriptor is open as long as `file` is borrowed, and the call touches no memory
    // of this process. If the file were closed, the number could belong to another file, which
    // would only be written sooner.
    let answer = unsafe {
        libc::sync_file_range(file.as_raw_fd(), offset, len, libc::SYNC_FILE_RANGE_WRITE)
    };
    if answer == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Returns whether a file can be written through memory, and never lacks space for it.
pub(crate) fn is_written_in_place(file: &File) -> bool {
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;
    const EXT4: i64 = 0xEF53;
    const TMPFS: i64 = 0x0102_1994;
    // The field's type differs between machines.
    #[allow(clippy::useless_conversion, clippy::unnecessary_cast)]
    let keeps_space = rustix::fs::fstatfs(file)
        .is_ok_and(|system| [EXT4, TMPFS].contains(&(system.f_type as i64)));
    keeps_space && file.metadata().is_ok_and(|of| of.blocks() * BLOCK_BYTES >= of.len())
}

/// Makes all pages of a mapping writable now, so that a failure is an error and not a signal.
pub(crate) fn populate_for_writing(pages: &MmapRaw) -> io::Result<()> {
    use memmap2::Advice::{PopulateWrite, Random, WillNeed};
    // `Random` keeps folios small: ext4 visits all blocks of a large folio whenever a part
    // becomes writable. `WillNeed` fetches any old content with a single read.
    [Random, WillNeed, PopulateWrite].into_iter().try_for_each(|advice| pages.advise(advice))
}

/// Returns the UUID of this boot, as text.
pub(crate) fn boot_uuid() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

/// Returns a bound on a process's open files that its hard limit does not show.
pub(crate) fn open_files_max() -> Option<u64> {
    None
}
