//! [`Exchange`] sends unsent replies in one write and reads what the client has sent.

use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use ferrokit_work::FREE_BYTES;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::clients::client::{Client, Ending};
use crate::network::incoming::Receipt;
use crate::network::transport::Transport;
use crate::workers::Worker;
use crate::workers::workspace::Workspace;

/// The most bytes of requests that are read while CLIENT PAUSE delays an earlier one.
const HELD_INPUT_BYTES_MAX: usize = 1 << 20;
/// Further requests wait while the unsent replies exceed this part of the memory that is left.
const UNSENT_PARTS_OF_ROOM: usize = 4;
/// The most that they wait for a client that reads nothing. It may read only once it has sent all.
const MEMORY_WAIT_SECS: u64 = 5;

/// How an exchange ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exchanged {
    /// This many bytes were read.
    Input(usize),
    /// There is nothing to send and nothing to read.
    Idle,
    /// Enough replies were sent.
    Sent,
    /// The client has closed its side.
    Ended,
    /// The connection must end at once: it broke, or its end was requested.
    Cut,
}

/// The purpose of an exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Read more requests.
    Read,
    /// Send until the unsent replies are below the soft bound.
    Relieve,
    /// Send all replies.
    Drain,
    /// Send all of a reply that is yet to go on. Pushes wait for its end.
    Stream,
    /// The same, until the socket is full and further requests have arrived.
    StreamUntilInput,
    /// Keep sending while a request is delayed.
    Hold,
    /// Keep sending and reading while a command waits. Unread requests would hide the end of the
    /// connection, and a waiting pop would take an element that no client gets.
    Watch,
}

/// One exchange with the client.
pub(crate) struct Exchange<'x> {
    pub transport: &'x RefCell<Box<dyn Transport>>,
    pub worker: &'x Rc<Worker>,
    pub client: &'x Arc<Client>,
    pub(crate) workspace: &'x mut Workspace,
    /// Bytes that were read with those of other connections. They come before the socket's.
    pub receipt: Option<Receipt>,
    pub(crate) soft_bytes: usize,
    pub(crate) purpose: Purpose,
}

impl Exchange<'_> {
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Exchanged> {
        let is_streaming = matches!(self.purpose, Purpose::Stream | Purpose::StreamUntilInput);
        if self.client.has_pushes() && !is_streaming {
            self.client.take_pushes(&mut self.workspace.reply);
            // Many subscribers can all have found the same room for a message.
            let lacks_memory = self.workspace.reply.unsent().len() > FREE_BYTES
                && self.client.work.room_bytes() == 0;
            if self.workspace.reply.has_overflowed() || lacks_memory {
                self.client.end_over_limit();
            }
        }
        let ending = self.client.ending();
        if ending == Ending::Cut || self.poll_send(cx).is_err() {
            return Poll::Ready(Exchanged::Cut);
        }
        let unsent = self.workspace.reply.unsent().len();
        match self.purpose {
            Purpose::Drain | Purpose::Stream | Purpose::StreamUntilInput if unsent == 0 => {
                return Poll::Ready(Exchanged::Sent);
            }
            Purpose::StreamUntilInput if !self.workspace.input.unread().is_empty() => {
                return Poll::Ready(Exchanged::Input(0));
            }
            Purpose::StreamUntilInput => self.workspace.input.make_room(0),
            Purpose::Relieve if self.may_go_on(unsent) => return Poll::Ready(Exchanged::Sent),
            Purpose::Hold | Purpose::Watch if ending == Ending::Finish => {
                return Poll::Ready(Exchanged::Ended);
            }
            Purpose::Hold | Purpose::Watch => return self.poll_end(cx),
            Purpose::Drain | Purpose::Stream | Purpose::Relieve => return Poll::Pending,
            Purpose::Read if ending == Ending::Finish => return Poll::Ready(Exchanged::Ended),
            Purpose::Read if !self.may_go_on(unsent) => return Poll::Pending,
            Purpose::Read => {}
        }
        match self.poll_receive(cx) {
            Poll::Ready(Ok(0)) => Poll::Ready(Exchanged::Ended),
            Poll::Ready(Ok(bytes)) => Poll::Ready(Exchanged::Input(bytes)),
            Poll::Ready(Err(_)) => Poll::Ready(Exchanged::Cut),
            Poll::Pending if unsent == 0 => Poll::Ready(Exchanged::Idle),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Whether further requests may run. The housekeeping has a stalled connection ask again.
    #[inline]
    fn may_go_on(&self, unsent: usize) -> bool {
        unsent <= self.soft_bytes && (unsent <= FREE_BYTES || !self.waits_for_memory(unsent))
    }

    fn waits_for_memory(&self, unsent: usize) -> bool {
        let stalled_since = self.client.stalled_since.load(Ordering::Relaxed);
        let is_overdue = stalled_since != 0
            && self.worker.services.instance.uptime() > stalled_since + MEMORY_WAIT_SECS;
        !is_overdue && unsent > self.client.work.room_bytes() / UNSENT_PARTS_OF_ROOM
    }

    /// Sends as much as the socket accepts.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let reply = &mut self.workspace.reply;
        if reply.unsent().is_empty() {
            return Ok(());
        }
        while !reply.unsent().is_empty() {
            match Pin::new(&mut *self.transport.borrow_mut()).poll_write(cx, reply.unsent()) {
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(bytes)) => {
                    reply.mark_sent(bytes);
                    self.worker.stats().writes.add(1);
                    self.worker.stats().output_bytes.add(bytes as u64);
                    self.client.stalled_since.store(0, Ordering::Relaxed);
                }
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Pending => {
                    if self.client.stalled_since.load(Ordering::Relaxed) == 0 {
                        let now = self.worker.services.instance.uptime().max(1);
                        self.client.stalled_since.store(now, Ordering::Relaxed);
                    }
                    break;
                }
            }
        }
        self.client.sizes.unsent.store(reply.unsent().len(), Ordering::Relaxed);
        Ok(())
    }

    /// Reads requests without running them, to learn whether the client has closed the connection.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Exchanged> {
        let limit = self.worker.services.settings.parse_limits().request_bytes;
        loop {
            let unread = self.workspace.input.unread().len();
            self.client.sizes.input.store(unread, Ordering::Relaxed);
            match self.purpose {
                Purpose::Hold if unread >= HELD_INPUT_BYTES_MAX => return Poll::Pending,
                Purpose::Watch if unread > limit => {
                    let client = &self.client.peer;
                    tracing::warn!(%client, "disconnected: input beyond client-query-buffer-limit");
                    return Poll::Ready(Exchanged::Cut);
                }
                _ => {}
            }
            // The buffer grows by doubling.
            let memory = &mut self.workspace.read_ahead;
            if memory.try_cover(ferrokit_work::Purpose::Input, 2 * unread).is_err() {
                let client = &self.client.peer;
                tracing::warn!(%client, "disconnected: input beyond request-max-memory");
                return Poll::Ready(Exchanged::Cut);
            }
            self.workspace.input.make_room(0);
            match ready!(self.poll_receive(cx)) {
                Ok(0) | Err(_) => return Poll::Ready(Exchanged::Ended),
                Ok(bytes) => self.worker.note_input(bytes),
            }
        }
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let end = self.workspace.input.end();
        if let Some(receipt) = self.receipt.take()
            && let bytes @ 1.. = self.worker.incoming.redeem(receipt, end)
        {
            return Poll::Ready(Ok(bytes));
        }
        let mut transport = self.transport.borrow_mut();
        let read = pin!(transport.read_buf(end));
        Poll::Ready(ready!(std::future::Future::poll(read, cx)))
    }
}
