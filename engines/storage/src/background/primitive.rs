//! Synchronization primitives of [`wake_signal`](super::wake_signal). The loom model replaces them.

pub(crate) use std::sync::atomic::{AtomicU8, Ordering};
pub(crate) use std::thread::{Thread, park};

/// The delay of a deferred wake. It limits such wakes to about 200 steps a second.
const A_LITTLE: std::time::Duration = std::time::Duration::from_millis(5);

/// Parks the thread until it is unparked, or for [`A_LITTLE`].
pub(crate) fn park_a_little() {
    std::thread::park_timeout(A_LITTLE);
}
