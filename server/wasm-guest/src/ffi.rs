//! The server's interface. Functions that only read are safe, since the server checks addresses.

use alloc::vec::Vec;

pub(crate) const INTEGER: u32 = 2;
pub(crate) const STRING: u32 = 3;
pub(crate) const STATUS: u32 = 4;
pub(crate) const ERROR: u32 = 5;
pub(crate) const ARRAY: u32 = 6;

/// Most keys and arguments fit, and then take one call.
const USUAL_BYTES: usize = 64;

/// A word of a command.
#[repr(C)]
pub(crate) struct Word {
    address: *const u8,
    len: usize,
}

impl Word {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self { address: bytes.as_ptr(), len: bytes.len() }
    }
}

#[link(wasm_import_module = "ferrokit_v1")]
unsafe extern "C" {
    fn key(index: usize, address: *mut u8, capacity: usize) -> isize;
    fn argument(index: usize, address: *mut u8, capacity: usize) -> isize;
    pub(crate) safe fn call(words: *const Word, count: usize);
    pub(crate) safe fn result_next(number: &mut i64) -> u32;
    fn result_bytes(address: *mut u8, capacity: usize);
    pub(crate) safe fn reply_null();
    pub(crate) safe fn reply_integer(number: i64);
    pub(crate) safe fn reply_double(number: f64);
    pub(crate) safe fn reply_string(address: *const u8, len: usize);
    pub(crate) safe fn reply_status(address: *const u8, len: usize);
    pub(crate) safe fn reply_error(address: *const u8, len: usize);
    pub(crate) safe fn reply_array(len: usize);
    pub(crate) safe fn reply_map(len: usize);
    #[cfg(all(feature = "runtime", target_arch = "wasm32"))]
    pub(crate) safe fn fail(address: *const u8, len: usize) -> !;
}

#[derive(Clone, Copy)]
pub(crate) enum Input {
    Key,
    Argument,
}

impl Input {
    #[inline(always)]
    pub(crate) fn read(self, index: usize) -> Option<Vec<u8>> {
        let copy = |bytes: &mut Vec<u8>| {
            let import = if matches!(self, Self::Key) { key } else { argument };
            // SAFETY: the server writes no more than the capacity.
            unsafe { import(index, bytes.as_mut_ptr(), bytes.capacity()) }
        };
        let mut bytes = Vec::with_capacity(USUAL_BYTES);
        let len = usize::try_from(copy(&mut bytes)).ok()?;
        if len > USUAL_BYTES {
            bytes = Vec::with_capacity(len);
            copy(&mut bytes);
        }
        // SAFETY: all `len` bytes fitted, so the server has written them.
        unsafe { bytes.set_len(len) };
        Some(bytes)
    }
}

/// `None` if the argument is missing or does not fit.
#[inline]
pub(crate) fn short_argument(index: usize, buffer: &mut [u8]) -> Option<&[u8]> {
    // SAFETY: the server writes no more than the buffer's length.
    let len = unsafe { argument(index, buffer.as_mut_ptr(), buffer.len()) };
    buffer.get(..usize::try_from(len).ok()?)
}

/// The bytes of the value that `result_next` has just found.
pub(crate) fn result_text(len: usize) -> Vec<u8> {
    let mut bytes = alloc::vec![0; len];
    // SAFETY: the server writes no more than `len` bytes.
    unsafe { result_bytes(bytes.as_mut_ptr(), len) };
    bytes
}
