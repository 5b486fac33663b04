//! [`Outgoing`]: the replies of a worker's connections that leave together.
//!
//! A connection that has answered all its requests copies a short reply here and goes idle. The
//! worker sends the replies at the end of its round, before it polls the sockets again. With
//! io_uring that takes one system call for all of them. With a [`Reactor`], the same call polls the
//! sockets or sleeps.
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

use super::reactor::{Reactor, Then};
use super::socket::Socket;
use super::socket_ring::{SocketRing, TRANSFERS_MAX};
use crate::statistics::counters::WorkerStats;

/// Copying a longer reply costs more than the system call that it saves.
pub(crate) const REPLY_BYTES_MAX: usize = 4 << 10;
/// A reply that has waited for this long leaves after the batch that is running.
const DELAY_MAX: Duration = Duration::from_micros(100);
/// A reactor's cost is kept for many rounds. So a call in which the thread has lost its processor
/// counts as no more than this for each reply.
const KEPT_COST_MAX: Duration = Duration::from_micros(20);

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
    /// If there is one, it sends instead of `ring`.
    reactor: Option<Rc<Reactor>>,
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
            reactor: Reactor::current(),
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

    /// Sends the replies of a round, unless they can leave with the reactor's sleep. Returns the
    /// time that they will probably take there, where it cannot be told from the sleep.
    #[inline]
    pub(crate) fn end_round(&self, stats: &WorkerStats) -> Duration {
        match &self.reactor {
            Some(reactor) if reactor.has_work() => self.send(Then::Poll, stats),
            Some(_) => return self.cost.get() * self.replies.borrow().len() as u32,
            None => self.flush(stats),
        }
        Duration::ZERO
    }

    /// Sends the remaining replies, and sleeps in the reactor until there is work.
    #[inline]
    pub(crate) fn sleep(&self, stats: &WorkerStats) {
        let is_woken = self.reactor.as_ref().is_some_and(|reactor| reactor.is_woken());
        if !is_woken || self.due_at.get().is_some() {
            self.send(Then::Sleep, stats);
        }
    }

    /// Sends all replies.
    pub(crate) fn flush(&self, stats: &WorkerStats) {
        if self.due_at.get().is_some() {
            self.send(Then::Return, stats);
        }
    }

    fn send(&self, then: Then, stats: &WorkerStats) {
        self.due_at.set(None);
        let mut replies = self.replies.borrow_mut();
        let mut bytes = self.bytes.borrow_mut();
        // They are counted first, since a client may ask another worker while this one sleeps.
        stats.writes.add(replies.len() as u64);
        stats.output_bytes.add(bytes.len() as u64);
        let sends = replies.iter().map(|(socket, at)| (&**socket, &bytes[at.clone()]));
        let sent = &mut [0; TRANSFERS_MAX][..replies.len()];
        let began = (then != Then::Sleep && !sent.is_empty()).then(|| self.clock.monotonic());
        let cost_max = if let Some(reactor) = &self.reactor {
            let sends = sends.map(|(socket, bytes)| (socket.plain().descriptor(), bytes));
            reactor.run(sends, sent, then);
            KEPT_COST_MAX
        } else {
            self.ring.send(sends, sent);
            Duration::MAX
        };
        if let Some(began) = began {
            let cost = self.clock.monotonic().saturating_sub(began) / replies.len() as u32;
            self.cost.set(cost.min(cost_max));
        }
        for ((socket, at), &mut sent) in replies.drain(..).zip(sent) {
            if sent == at.len() {
                socket.delivery.replace(Delivery::Sent);
            } else {
                return_rest(&socket, &bytes[at], sent, stats);
            }
        }
        bytes.clear();
    }
}

/// Gives a connection the part of its reply that was not sent, and takes it out of the counts.
#[cold]
fn return_rest(socket: &Socket, reply: &[u8], sent: usize, stats: &WorkerStats) {
    let rest = &reply[sent..];
    stats.writes.set(stats.writes.get().saturating_sub(u64::from(sent == 0)));
    stats.output_bytes.set(stats.output_bytes.get().saturating_sub(rest.len() as u64));
    socket.delivery.replace(Delivery::Returned(rest.to_vec()));
    socket.client.wake();
}
