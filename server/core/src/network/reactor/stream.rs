//! [`RingStream`]: a TCP or Unix socket that waits in a [`Reactor`], as a [`Transport`].

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Reactor, Registration};
use crate::network::incoming::READ_BYTES_MAX;
use crate::network::transport::{Detached, PlainSocket, Transport};

/// The socket must be non-blocking.
pub(crate) struct RingStream<S> {
    registration: Registration,
    socket: S,
    /// The last read would have fitted into a buffer of the reactor, so the next likely does too.
    reads_little: bool,
}

impl<S: AsFd> RingStream<S> {
    pub(crate) fn new(reactor: Rc<Reactor>, socket: S) -> Self {
        let registration = Registration::new(reactor, socket.as_fd().as_raw_fd());
        Self { registration, socket, reads_little: true }
    }

    /// Reads with a system call.
    fn read_socket(&self, buffer: &mut ReadBuf<'_>) -> io::Result<()> {
        let room = buffer.remaining();
        // SAFETY: initialized bytes must not become uninitialized, and `recv` only writes bytes.
        let read = SockRef::from(&self.socket).recv(unsafe { buffer.unfilled_mut() });
        if read.as_ref().map_or_else(would_block, |len| (1..room).contains(len)) {
            self.registration.clear_readable();
        }
        let len = read?;
        // SAFETY: the bytes must be initialized, and `recv` has written so many. Otherwise old
        // memory would be parsed as a request.
        unsafe { buffer.assume_init(len) };
        buffer.advance(len);
        Ok(())
    }

    fn poll_send(
        &self,
        cx: &Context<'_>,
        send: impl Fn(SockRef<'_>) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.registration.poll_writable(cx));
            match send(SockRef::from(&self.socket)) {
                Err(error) if would_block(&error) => self.registration.clear_writable(),
                sent => return Poll::Ready(sent),
            }
        }
    }
}

impl<S: AsFd + Unpin> AsyncRead for RingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            ready!(self.registration.poll_readable(cx));
            let has_more = self.registration.take_received(buffer) && buffer.remaining() > 0;
            let read = if has_more { self.read_socket(buffer) } else { Ok(()) };
            let len = buffer.filled().len() - before;
            match read {
                Err(error) if len == 0 && would_block(&error) => {}
                Err(error) if len == 0 => return Poll::Ready(Err(error)),
                // After an error, the next read finds the end.
                _ => {
                    self.reads_little = len < READ_BYTES_MAX;
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }
}

impl<S: AsFd + Unpin> AsyncWrite for RingStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |socket| socket.send_with_flags(bytes, libc::MSG_NOSIGNAL))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |socket| socket.send_vectored_with_flags(parts, libc::MSG_NOSIGNAL))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&self.socket).shutdown(Shutdown::Write))
    }
}

impl<S: AsFd + Detached + Unpin + 'static> Transport for RingStream<S> {
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.registration.poll_readable(cx).map(Ok)
    }

    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.reads_little {
            self.registration.poll_received(cx).map(Ok)
        } else {
            self.poll_read_ready(cx)
        }
    }

    fn plain(&self) -> Option<&(dyn PlainSocket + 'static)> {
        Some(self)
    }

    fn detach(self: Box<Self>) -> io::Result<Box<dyn Detached>> {
        if self.registration.reads_ahead() {
            return Err(io::Error::other("bytes of its client would be lost"));
        }
        Ok(Box::new(self.socket))
    }
}

impl<S: AsFd> PlainSocket for RingStream<S> {
    fn descriptor(&self) -> RawFd {
        self.socket.as_fd().as_raw_fd()
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(buffer);
        if self.registration.take_received(&mut buffer) && buffer.filled().is_empty() {
            self.read_socket(&mut buffer)?;
        }
        Ok(buffer.filled().len())
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        SockRef::from(&self.socket).send_with_flags(bytes, libc::MSG_NOSIGNAL)
    }

    fn clear_readiness(&self) {
        self.registration.clear_readable();
    }
}

fn would_block(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}
