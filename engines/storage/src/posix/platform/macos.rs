//! The system calls of macOS. `linux.rs` says what each function does.
//!
//! Unsafe code: `sysctlbyname`, and two commands of `fcntl`. The `fallocate` of `rustix` is of no
//! use here: it cuts the file off at the end of the range, and panics if it is given a flag.

#![allow(unsafe_code)]

use std::ffi::CStr;
use std::fs::{File, OpenOptions};
use std::io;
use std::num::NonZero;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

use libc::{c_int, off_t};
use memmap2::MmapRaw;
use rustix::io::Errno;

use super::portable::{self, is_unsupported};

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync_all(file)
}

/// `fsync` leaves the bytes in the drive's cache, so it is not even a fallback.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    match rustix::fs::fcntl_fullfsync(file).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => Err(io::Error::other(
            "the file system lacks F_FULLFSYNC, so nothing is durable on it; use a local volume",
        )),
        other => other,
    }
}

/// `msync` also stops at the drive's cache.
pub(crate) fn finish_msync(file: &File) -> io::Result<()> {
    sync_all(file)
}

/// Only space after the end of the file can be reserved.
pub(crate) fn allocate(file: &File, offset: u64, len: u64) -> io::Result<()> {
    portable::extend(file, offset + len, |added| {
        let mut request = libc::fstore_t {
            fst_flags: libc::F_ALLOCATEALL,
            fst_posmode: libc::F_PEOFPOSMODE,
            fst_offset: 0,
            fst_length: signed(added)?,
            fst_bytesalloc: 0,
        };
        // SAFETY: this command reads and writes one `fstore_t`, which outlives the call. With a
        // smaller type it would write foreign memory.
        checked(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_PREALLOCATE, &raw mut request) })
    })
}

/// APFS cannot reserve them, so this only checks that the volume has the room now.
pub(crate) fn fill_holes(file: &File, len: u64) -> io::Result<()> {
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;
    let missing = len.saturating_sub(file.metadata()?.blocks() * BLOCK_BYTES);
    let volume = rustix::fs::fstatvfs(file)?;
    let free = volume.f_bavail.saturating_mul(volume.f_frsize);
    if missing > free { Err(Errno::NOSPC.into()) } else { Ok(()) }
}

pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let block_bytes = rustix::fs::fstatvfs(file)?.f_frsize.max(1);
    portable::punch_in_blocks(file, offset..offset + len, block_bytes, |blocks| {
        let request = libc::fpunchhole_t {
            fp_flags: 0,
            reserved: 0,
            fp_offset: signed(blocks.start)?,
            fp_length: signed(blocks.end - blocks.start)?,
        };
        // SAFETY: this command reads one `fpunchhole_t`, which outlives the call. With a smaller
        // type it would take its range from foreign memory.
        checked(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_PUNCHHOLE, &raw const request) })
    })
}

pub(crate) fn read_without_wait(_: &File, _: &mut [u8], _: u64) -> Result<usize, Errno> {
    Err(Errno::OPNOTSUPP)
}

pub(crate) fn reopen_direct(_: &File, _: &mut OpenOptions) -> io::Result<File> {
    Err(Errno::OPNOTSUPP.into())
}

pub(crate) fn begin_read(file: &File, offset: u64, len: NonZero<u64>) -> io::Result<()> {
    Ok(rustix::fs::fcntl_rdadvise(file, offset, len.get())?)
}

/// The system reads ahead only after sequential reads.
pub(crate) fn expect_random_reads(_: &File) -> io::Result<()> {
    Ok(())
}

/// There is no such call. The next sync writes the range.
pub(crate) fn begin_writeback(_: &File, _: u64, _: u64) -> io::Result<()> {
    Ok(())
}

/// On APFS, a file may share its blocks with clones and snapshots.
pub(crate) fn is_written_in_place(_: &File) -> bool {
    false
}

pub(crate) fn populate_for_writing(_: &MmapRaw) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn boot_uuid() -> Option<String> {
    String::from_utf8(sysctl(c"kern.bootsessionuuid")?).ok()
}

/// The hard limit is usually infinite, but this one applies as well.
pub(crate) fn open_files_max() -> Option<u64> {
    let value = sysctl(c"kern.maxfilesperproc")?;
    Some(u32::from_ne_bytes(value.try_into().ok()?).into())
}

/// Reads a short value of the kernel.
fn sysctl(name: &CStr) -> Option<Vec<u8>> {
    let mut value = vec![0_u8; 64];
    let mut len = value.len();
    let no_change = std::ptr::null_mut();
    // SAFETY: the name ends with a zero, and the call writes at most `len` bytes, which `value`
    // has. With a greater `len` it could write foreign memory.
    let answer = unsafe {
        libc::sysctlbyname(name.as_ptr(), value.as_mut_ptr().cast(), &raw mut len, no_change, 0)
    };
    value.truncate(len);
    (answer == 0).then_some(value)
}

fn signed(bytes: u64) -> io::Result<off_t> {
    bytes.try_into().map_err(|_| Errno::FBIG.into())
}

fn checked(answer: c_int) -> io::Result<()> {
    if answer == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
