//! The [`SocketRing`] without io_uring: each transfer is a system call.

use crate::network::socket::Socket;

#[derive(Default)]
pub(crate) struct SocketRing;

impl SocketRing {
    /// There is no ring to set up.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn enable(&self) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }

    /// Sends as much as each socket accepts now. `counts` gets the bytes sent, 0 after an error.
    pub(crate) fn send<'b>(
        &self,
        sends: impl Iterator<Item = (&'b Socket, &'b [u8])>,
        counts: &mut [usize],
    ) {
        for ((socket, bytes), count) in sends.zip(counts) {
            *count = socket.plain().try_write(bytes).unwrap_or(0);
        }
    }

    /// Reads what each socket has now. `counts` gets the bytes read, 0 after an error.
    pub(crate) fn receive<'b>(
        &self,
        reads: impl Iterator<Item = (&'b Socket, &'b mut [u8])>,
        counts: &mut [usize],
    ) {
        for ((socket, buffer), count) in reads.zip(counts) {
            *count = socket.plain().try_read(buffer).unwrap_or(0);
        }
    }
}
