//! [`TlsStream`]: TLS over TCP as a [`Transport`].
//!
//! It is not tokio-rustls' stream, because it must move between workers, must tell without a buffer
//! whether it has input, and must not count a byte as written that only rustls has.

use std::io::{self, BufRead, IoSlice, Read, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use ferrokit_tls::with_advice;
use rustls::ServerConnection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::access::audit::{Actor, AuditLog, Event};
use crate::clients::address::Address;
use crate::network::transport::{Detached, PlainSocket, Transport};

/// The most reads of the socket for one read of the stream, so that records without data cannot
/// keep a worker.
const RECEIVES_MAX: usize = 32;
/// How long a handshake may take. Until then a stranger holds one of `maxclients`.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

pub(super) struct TlsStream<S = Box<dyn Transport>> {
    socket: S,
    client: Address,
    connection: ServerConnection,
    /// Bytes of the current write that are encrypted, but may not have left.
    uncounted: usize,
    audit: Arc<AuditLog>,
    /// Present during the handshake. A connection moves only after a request, and so without it.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl TlsStream {
    pub(crate) fn new(
        socket: Box<dyn Transport>,
        client: Address,
        connection: ServerConnection,
        audit: Arc<AuditLog>,
    ) -> Self {
        let deadline = Some(Box::pin(sleep(HANDSHAKE_TIME)));
        Self { socket, client, connection, uncounted: 0, audit, deadline }
    }

    /// Fails if the handshake has taken too long. Otherwise the task is woken when it has.
    fn check_deadline(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let Some(deadline) = &mut self.deadline else { return Ok(()) };
        if !self.connection.is_handshaking() {
            self.deadline = None;
        } else if deadline.as_mut().poll(cx).is_ready() {
            self.report("the handshake has taken too long");
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    /// Sends all that rustls has encrypted.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.connection.wants_write() {
            let sent = self.connection.write_tls(&mut Polled { socket: &mut self.socket, cx });
            if ready!(as_poll(sent))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Sends the records of rustls itself, such as those of the handshake, as far as they fit.
    fn send_without_waiting(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.poll_send(cx) {
            Poll::Ready(sent) => sent,
            Poll::Pending => Ok(()),
        }
    }

    /// Reads from the socket once, and decrypts. Returns the number of bytes read.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.check_deadline(cx)?;
        self.send_without_waiting(cx)?;
        let received = self.connection.read_tls(&mut Polled { socket: &mut self.socket, cx });
        let bytes = ready!(as_poll(received))?;
        if let Err(error) = self.connection.process_new_packets() {
            self.report(&with_advice(&error));
            // The alert tells the client why.
            let _ = self.poll_send(cx);
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, error)));
        }
        Poll::Ready(Ok(bytes))
    }

    #[cold]
    fn report(&self, error: &str) {
        let client = &self.client;
        tracing::info!(%client, error, "disconnected: TLS has failed");
        let actor = Actor { address: client, id: None, user: None, tenant: None };
        self.audit.write(&actor, || Event::refusal("tls", error));
    }

    /// Whether a read would yield bytes, the end, or an error without the socket.
    fn has_input(&mut self) -> bool {
        let mut reader = self.connection.reader();
        !reader.fill_buf().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        for _ in 0..RECEIVES_MAX {
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok(bytes) if bytes.is_empty() || buffer.remaining() == 0 => {
                    return Poll::Ready(Ok(()));
                }
                Ok(bytes) => {
                    let count = bytes.len().min(buffer.remaining());
                    buffer.put_slice(&bytes[..count]);
                    reader.consume(count);
                }
                // RESP shows whether a request is whole, so an end without an alert is harmless.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    return Poll::Ready(Err(error));
                }
                Err(_) if buffer.filled().len() > before => return Poll::Ready(Ok(())),
                Err(_) => drop(ready!(self.poll_receive(cx))?),
            }
        }
        if buffer.filled().len() > before {
            return Poll::Ready(Ok(()));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // Only a refusal is written before a request has been read.
        while self.connection.is_handshaking() {
            if ready!(self.poll_receive(cx))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        if self.uncounted == 0 {
            ready!(self.poll_send(cx))?;
            self.uncounted = self.connection.writer().write(bytes)?;
        }
        ready!(self.poll_send(cx))?;
        Poll::Ready(Ok(std::mem::take(&mut self.uncounted)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.send_close_notify();
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl Transport for TlsStream {
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_deadline(cx)?;
        self.send_without_waiting(cx)?;
        if self.has_input() { Poll::Ready(Ok(())) } else { self.socket.poll_read_ready(cx) }
    }

    fn plain(&self) -> Option<&(dyn PlainSocket + 'static)> {
        None
    }

    fn detach(self: Box<Self>) -> io::Result<Box<dyn Detached>> {
        let Self { socket, client, connection, uncounted, audit, deadline: _ } = *self;
        let socket = socket.detach()?;
        Ok(Box::new(TlsStream { socket, client, connection, uncounted, audit, deadline: None }))
    }
}

impl Detached for TlsStream<Box<dyn Detached>> {
    fn attach(self: Box<Self>) -> io::Result<Box<dyn Transport>> {
        let Self { socket, client, connection, uncounted, audit, deadline: _ } = *self;
        let socket = socket.attach()?;
        Ok(Box::new(TlsStream { socket, client, connection, uncounted, audit, deadline: None }))
    }
}

/// The socket as rustls uses it: a wait is the error `WouldBlock`.
struct Polled<'s, 'c> {
    socket: &'s mut Box<dyn Transport>,
    cx: &'s mut Context<'c>,
}

impl Read for Polled<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(buffer);
        as_result(Pin::new(&mut *self.socket).poll_read(self.cx, &mut buffer))?;
        Ok(buffer.filled().len())
    }
}

impl Write for Polled<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        as_result(Pin::new(&mut *self.socket).poll_write(self.cx, bytes))
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        as_result(Pin::new(&mut *self.socket).poll_write_vectored(self.cx, parts))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn as_result<T>(polled: Poll<io::Result<T>>) -> io::Result<T> {
    match polled {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

fn as_poll<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}
