//! [`Registration`]: a descriptor that waits in a [`Reactor`].

use std::os::fd::RawFd;
use std::rc::Rc;
use std::task::{Context, Poll};

use tokio::io::ReadBuf;

use super::ring::Operation;
use super::{Reactor, State};
use crate::network::incoming::READ_BYTES_MAX;

/// It must be dropped in the round in which its descriptor is closed, or earlier.
pub(crate) struct Registration {
    reactor: Rc<Reactor>,
    descriptor: RawFd,
    /// The token for reading. That for writing is the next.
    token: u32,
}

impl Registration {
    pub(crate) fn new(reactor: Rc<Reactor>, descriptor: RawFd) -> Self {
        let token = reactor.state.borrow_mut().sources.insert();
        Self { reactor, descriptor, token }
    }

    /// Waits until a read may yield something.
    #[inline]
    pub(crate) fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll(self.token, Operation::AwaitReadable(self.descriptor), cx)
    }

    /// Like [`poll_readable`](Self::poll_readable), but the reactor may read the first bytes.
    #[inline]
    pub(super) fn poll_received(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll(self.token, Operation::Receive(self.descriptor), cx)
    }

    #[inline]
    pub(super) fn poll_writable(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll(self.token + 1, Operation::AwaitWritable(self.descriptor), cx)
    }

    /// A read has emptied the descriptor. Bytes that have arrived since end the next wait.
    #[inline]
    pub(crate) fn clear_readable(&self) {
        self.reactor.state.borrow_mut().sources.side(self.token).is_ready = false;
    }

    /// A write has filled the socket.
    pub(super) fn clear_writable(&self) {
        self.reactor.state.borrow_mut().sources.side(self.token + 1).is_ready = false;
    }

    /// Whether the reactor has bytes of the socket, or may get some.
    pub(super) fn reads_ahead(&self) -> bool {
        self.reactor.state.borrow_mut().sources.side(self.token).reads_ahead()
    }

    /// Moves the bytes that the reactor has read to `buffer`. Returns whether the socket is to be
    /// read as well.
    #[inline]
    pub(super) fn take_received(&self, buffer: &mut ReadBuf<'_>) -> bool {
        let State { ring, sources, .. } = &mut *self.reactor.state.borrow_mut();
        let side = sources.side(self.token);
        let Some((received, taken)) = side.received.take() else { return true };
        let rest = &ring.bytes(&received)[taken..];
        let len = rest.len().min(buffer.remaining());
        buffer.put_slice(&rest[..len]);
        if len < rest.len() {
            side.received = Some((received, taken + len));
            return false;
        }
        // A short read has emptied the socket. An empty one has found its end.
        side.is_ready = !(1..READ_BYTES_MAX).contains(&received.len);
        ring.give_back(received);
        side.is_ready
    }

    #[inline]
    fn poll(&self, token: u32, operation: Operation, cx: &Context<'_>) -> Poll<()> {
        let sources = &mut self.reactor.state.borrow_mut().sources;
        if sources.side(token).is_ready {
            return Poll::Ready(());
        }
        sources.wait(token, operation, cx.waker());
        Poll::Pending
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let State { ring, sources, .. } = &mut *self.reactor.state.borrow_mut();
        if let Some(received) = sources.remove(self.token) {
            ring.give_back(received);
        }
    }
}
