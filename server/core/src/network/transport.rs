//! [`Transport`]: what a connection reads requests from and writes replies to.
//!
//! A connection knows nothing else of its socket. Another kind of socket, or a layer that encrypts,
//! is another implementation of these traits.

use std::io;
use std::os::fd::RawFd;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

/// A stream of bytes that is bound to the reactor or the runtime of one worker.
///
/// A connection never flushes. So a write may count only the bytes that the socket has taken. After
/// a write that has to wait, the next one begins with the same bytes.
pub trait Transport: AsyncRead + AsyncWrite + Unpin {
    /// Waits, without a buffer, until a read may yield something.
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Like `poll_read_ready`, but the wait may already take bytes from the socket. So the transport
    /// cannot be detached until a read has yielded them.
    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read_ready(cx)
    }

    /// The socket, if its bytes are the client's own. Then the worker may read and write it
    /// together with others. Without it, all bytes pass through the transport.
    fn plain(&self) -> Option<&(dyn PlainSocket + 'static)>;

    /// Frees the transport from its worker, so that another one can take it.
    fn detach(self: Box<Self>) -> io::Result<Box<dyn Detached>>;
}

/// A [`Transport`] between two workers.
pub trait Detached: Send {
    /// Binds the transport to the worker of this thread.
    fn attach(self: Box<Self>) -> io::Result<Box<dyn Transport>>;
}

/// A socket that never waits.
pub trait PlainSocket {
    fn descriptor(&self) -> RawFd;

    /// Reads what has arrived.
    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes as much as the socket accepts.
    fn try_write(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Tells the runtime that a read has emptied the socket. The runtime must not have polled the
    /// sockets since that read, or the news of later bytes would be lost.
    fn clear_readiness(&self);
}
