//! How the libraries build long strings: with pauses, and within the memory limit.

use crate::ffi::{BYTES_PER_WORK, Raise, Stack};

/// A loop over bytes counts its work after so many.
pub(super) const CHUNK_BYTES: usize = 16 << 10;
/// The work of printing a number.
pub(super) const NUMBER_WORK: usize = 128;

#[inline]
pub(super) fn append(stack: &Stack<'_>, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Raise> {
    stack.require_memory(out.len() + bytes.len())?;
    copy(stack, out, bytes)
}

/// Appends to a buffer that will not become a Lua string.
#[inline]
pub(super) fn copy(stack: &Stack<'_>, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Raise> {
    for chunk in bytes.chunks(CHUNK_BYTES) {
        out.extend_from_slice(chunk);
        stack.spend(1 + chunk.len() / BYTES_PER_WORK)?;
    }
    Ok(())
}
