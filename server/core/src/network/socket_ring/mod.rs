//! [`SocketRing`] reads or writes many sockets, with one system call where the system can.

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the kernel reads and writes buffers through a ring")]
mod linux;
mod portable;

#[cfg(target_os = "linux")]
pub(crate) use linux::SocketRing;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::SocketRing;

/// The most transfers of one call.
pub(crate) const TRANSFERS_MAX: usize = 64;
