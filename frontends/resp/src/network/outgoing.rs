//! [`Outgoing`]: the replies of a worker's connections that leave together.
//!
//! A connection that has answered all its requests copies a short reply here and goes idle. The
//! worker sends the replies at the end of its round, before it polls the sockets again. With
//! io_uring that takes one system call for all of them.
//!
//! # Invariants
//! - Only replies whose ticket is durable are queued.
//! - What a socket does not accept goes back to its connection, which has the bounds for slow
//!   clients and the handling of errors.
//! - A connection calls [`Outgoing::settle`] before it writes anything else. So replies stay in
//!   order, and a socket is in the queue at most once.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Clock;

use super::socket::Socket;
use super::socket_ring::{SocketRing, TRANSFERS_MAX};
use crate::statistics::counters::WorkerStats;

/// Copying a longer reply costs more than the system call that it saves.
pub(crate) const REPLY_BYTES_MAX: usize = 4 << 10;
/// A reply that has waited for this long leaves after the batch that is running.
const DELAY_MAX: Duration = Duration::from_micros(100);

/// What became of the last queued reply.
#[derive(Default)]
pub(crate) enum Delivery {
    #[default]
    Sent,
    Queued,
    /// The socket did not accept these bytes.
    Returned(Vec<u8>),
}

/// The queue of a worker.
pub(crate) struct Outgoing {
    clock: Arc<dyn Clock>,
    cost: Cell<Duration>,
    /// Each socket with its part of `bytes`.
    replies: RefCell<Vec<(Rc<Socket>, Range<usize>)>>,
    bytes: RefCell<Vec<u8>>,
    /// When the oldest reply must leave.
    due_at: Cell<Option<Duration>>,
    ring: Rc<SocketRing>,
}

impl Outgoing {
    pub(crate) fn new(clock: Arc<dyn Clock>, ring: Rc<SocketRing>) -> Self {
        Self {
            clock,
            cost: Cell::default(),
            replies: RefCell::default(),
            bytes: RefCell::default(),
            due_at: Cell::new(None),
            ring,
        }
    }

    /// How long it took lately to send one reply. That counts towards a connection's fair share.
    pub(crate) fn cost(&self) -> Duration {
        self.cost.get()
    }

    /// Queues a reply for a socket that is settled.
    pub(crate) fn push(
        &self,
        socket: &Rc<Socket>,
        reply: &[u8],
        now: Duration,
        stats: &WorkerStats,
    ) {
        debug_assert!(socket.is_settled(), "a reply would overtake another");
        socket.delivery.replace(Delivery::Queued);
        let start = self.bytes.borrow().len();
        self.bytes.borrow_mut().extend_from_slice(reply);
        self.replies.borrow_mut().push((Rc::clone(socket), start..start + reply.len()));
        self.due_at.set(self.due_at.get().or(Some(now + DELAY_MAX)));
        if self.replies.borrow().len() == TRANSFERS_MAX {
            self.flush(stats);
        }
    }

    /// Sends the socket's queued reply. Returns the bytes that its connection has to send itself.
    #[inline]
    pub(crate) fn settle(&self, socket: &Socket, stats: &WorkerStats) -> Option<Vec<u8>> {
        if socket.is_settled() {
            return None;
        }
        self.flush(stats);
        match socket.delivery.take() {
            Delivery::Returned(rest) => Some(rest),
            Delivery::Sent | Delivery::Queued => None,
        }
    }

    /// Sends the replies if the oldest has waited long enough.
    #[inline]
    pub(crate) fn flush_if_due(&self, now: Duration, stats: &WorkerStats) {
        if self.due_at.get().is_some_and(|due_at| now >= due_at) {
            self.flush(stats);
        }
    }

    /// Sends all replies.
    pub(crate) fn flush(&self, stats: &WorkerStats) {
        if self.due_at.take().is_none() {
            return;
        }
        let mut replies = self.replies.borrow_mut();
        let mut bytes = self.bytes.borrow_mut();
        let sends = replies.iter().map(|(socket, at)| (&**socket, &bytes[at.clone()]));
        let sent = &mut [0; TRANSFERS_MAX][..replies.len()];
        let began = self.clock.monotonic();
        self.ring.send(sends, sent);
        self.cost.set(self.clock.monotonic().saturating_sub(began) / replies.len() as u32);
        stats.writes.add(sent.iter().filter(|bytes| **bytes > 0).count() as u64);
        stats.output_bytes.add(sent.iter().sum::<usize>() as u64);
        for ((socket, at), &mut sent) in replies.drain(..).zip(sent) {
            if sent == at.len() {
                socket.delivery.replace(Delivery::Sent);
            } else {
                socket.delivery.replace(Delivery::Returned(bytes[at][sent..].to_vec()));
                socket.client.wake();
            }
        }
        bytes.clear();
    }
}
