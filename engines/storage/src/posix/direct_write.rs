//! Writes that bypass the page cache.
//!
//! The kernel then allocates, clears and fills no page, which is most of the CPU time of a long
//! write. Where the system refuses that, an ordinary write takes its place.

use std::fs::File;
use std::os::unix::fs::FileExt;

use ferrokit_engine::Result;
use rustix::fs::{OFlags, fcntl_getfl};
use rustix::io::Errno;

use super::{Descriptor, platform};

/// The offset, the length and the buffer must be aligned to the device's blocks, which are at most
/// so long.
const BLOCK_BYTES: usize = 4096;
/// A shorter write would spend most of its time waiting for the device.
const DIRECT_BYTES_MIN: usize = 1 << 20;

/// Writes the whole blocks of `data` directly, and the rest through the cache. Blocks.
pub(super) fn write(descriptor: &Descriptor, offset: u64, data: &[u8]) -> Result<()> {
    let (blocks, rest) = data.split_at(data.len() - data.len() % BLOCK_BYTES);
    if blocks.len() < DIRECT_BYTES_MIN || !offset.is_multiple_of(BLOCK_BYTES as u64) {
        return descriptor.write_all(offset, data);
    }
    let Some(file) = reopen(descriptor.file()) else { return descriptor.write_all(offset, data) };
    let mut copy = Vec::new();
    match file.write_all_at(aligned(blocks, &mut copy), offset) {
        Ok(()) => descriptor.write_all(offset + blocks.len() as u64, rest),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {
            descriptor.write_all(offset, data)
        }
        Err(error) => Err(descriptor.error("file.write", offset, error)),
    }
}

/// A file that was opened for reading stays read-only.
fn reopen(file: &File) -> Option<File> {
    fcntl_getfl(file).ok().filter(|flags| flags.intersects(OFlags::WRONLY | OFlags::RDWR))?;
    platform::reopen_direct(file, File::options().write(true)).ok()
}

/// Returns the bytes at an aligned address. Some allocators give a long buffer one anyway.
fn aligned<'a>(bytes: &'a [u8], copy: &'a mut Vec<u8>) -> &'a [u8] {
    if bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES) {
        return bytes;
    }
    copy.reserve_exact(BLOCK_BYTES + bytes.len());
    let start = copy.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    copy.resize(start, 0);
    copy.extend_from_slice(bytes);
    &copy[start..]
}
