//! [`Ring`]: the io_uring in which a [`Reactor`](super::Reactor) waits, behind a safe interface.

#![cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has a ring"))]

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the kernel writes to buffers that it has been given")]
mod buffers;
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the kernel reads replies through a ring")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod portable;

use std::os::fd::RawFd;

#[cfg(target_os = "linux")]
pub(super) use linux::Ring;
#[cfg(not(target_os = "linux"))]
pub(super) use portable::Ring;

/// An operation that may outlast the call that submits it. Its [`Completion`] has its token.
#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    AwaitReadable(RawFd),
    AwaitWritable(RawFd),
    /// Waits for bytes, and reads them into a buffer that the kernel chooses then.
    Receive(RawFd),
    /// Ends the operation with the same token, which then completes. This one has no completion.
    Cancel,
}

/// The end of an [`Operation`], whether it has succeeded or not.
pub(super) struct Completion {
    pub(super) token: u32,
    pub(super) received: Option<Received>,
}

/// Bytes in a buffer of the ring, which must be given back.
pub(super) struct Received {
    buffer: u16,
    pub len: usize,
}

/// What a call does after it has submitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    Return,
    /// Completes the operations whose sockets are ready.
    Poll,
    /// Like `Poll`, but waits until an operation completes or the bell rings.
    Sleep,
}
