//! Frees large values on another thread.
//!
//! A disconnected client may leave millions of small allocations, or thousands of pages that return
//! to the system. Freeing them takes milliseconds, in which the worker would answer no client.

use tokio::runtime::Handle;

/// Smaller values are freed at once.
const FREED_AT_ONCE_BYTES: usize = 64 << 10;

/// Runs `end`, which frees about `bytes` bytes.
pub(crate) fn end(bytes: usize, end: impl FnOnce() + Send + 'static) {
    match Handle::try_current() {
        // Each worker's runtime has one thread for this.
        Ok(runtime) if bytes > FREED_AT_ONCE_BYTES => drop(runtime.spawn_blocking(end)),
        _ => end(),
    }
}

/// Drops a value that holds about `bytes` bytes.
pub(crate) fn free<T: Send + 'static>(value: T, bytes: usize) {
    end(bytes, move || drop(value));
}
