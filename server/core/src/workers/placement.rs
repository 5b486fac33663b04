//! [`Placement`] says which worker serves a connection.
//!
//! A connection begins on the worker that accepted it. Once it has proved busy, it gets a [`Seat`]
//! on one of the *serving* workers, whose number [follows the load](crate::workers::scaling). The
//! last workers serve first, because the first one has the periodic jobs. A further worker, with the
//! highest index, is for [light tenants](super::express).
//!
//! A connection moves itself, after a batch whose replies are all sent. So nothing is in flight
//! during a move, and a silent connection costs nothing. The connections of a blocked worker move
//! only after it has continued.
//!
//! Lock order: `reports` is a leaf.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::connection::Migrant;
use super::express::Express;
use super::load_meter::WINDOW;
use super::scaling::{Load, Scaling};
use crate::system::lock;
use crate::tenants::heaviness::Heaviness;

/// A move costs about as much as a request. A connection with fewer batches is not worth it.
const BATCHES_BEFORE_MOVE: u8 = 16;

/// The connections that move to a worker. There are no more of them than clients.
pub(crate) type Arrivals = UnboundedReceiver<Migrant>;

/// A connection's place among the serving workers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Seat {
    /// It stays where it is.
    Unassigned { batches: u8 },
    /// Consecutive numbers go to the serving workers in turn.
    Number(usize),
}

impl Default for Seat {
    fn default() -> Self {
        Self::Unassigned { batches: 0 }
    }
}

/// The placement of all connections of a server.
pub(crate) struct Placement {
    serving: AtomicUsize,
    next_seat: AtomicUsize,
    workers: Box<[Destination]>,
    pub(super) express: Express,
    reports: Mutex<Reports>,
}

/// A worker, as other workers see it. It has its own cache lines, since each round writes it.
#[repr(align(128))]
struct Destination {
    arrivals: UnboundedSender<Migrant>,
    /// When the current round began; `u64::MAX` between rounds.
    round_began_micros: AtomicU64,
}

struct Reports {
    /// The last load of each worker, and when it was reported.
    loads: Box<[(Duration, Load)]>,
    scaling: Scaling,
}

impl Placement {
    /// One worker serves at first. Also returns the arrivals of each worker, and last those of the
    /// express one.
    pub(crate) fn new(count: usize) -> (Self, Vec<Arrivals>) {
        let (senders, arrivals): (Vec<_>, _) = (0..=count).map(|_| unbounded_channel()).unzip();
        let destination = |arrivals| Destination { arrivals, round_began_micros: u64::MAX.into() };
        let loads = vec![Default::default(); count].into();
        let placement = Self {
            serving: AtomicUsize::new(1),
            next_seat: AtomicUsize::new(0),
            workers: senders.into_iter().map(destination).collect(),
            express: Express::default(),
            reports: Mutex::new(Reports { loads, scaling: Scaling::new(count) }),
        };
        (placement, arrivals)
    }

    /// Counts a batch of a connection on the worker `here`. Returns the worker that the connection
    /// should move to.
    #[inline]
    pub(crate) fn destination(
        &self,
        seat: &mut Seat,
        tenant: &Heaviness,
        here: usize,
        now: Duration,
    ) -> Option<usize> {
        match seat {
            Seat::Unassigned { batches: BATCHES_BEFORE_MOVE } => {
                *seat = Seat::Number(self.next_seat.fetch_add(1, Ordering::Relaxed));
                None
            }
            Seat::Unassigned { batches } => {
                *batches += 1;
                None
            }
            Seat::Number(_) if self.express.suits(tenant, now) && self.finds_room(here, now) => {
                Some(self.express_index()).filter(|there| *there != here)
            }
            Seat::Number(number) => {
                let serving = self.serving.load(Ordering::Relaxed);
                let there = self.express_index() - 1 - *number % serving;
                (there != here && !self.is_blocked(there, now)).then_some(there)
            }
        }
    }

    /// Whether a connection may stay on the express worker, or go there.
    fn finds_room(&self, here: usize, now: Duration) -> bool {
        match here == self.express_index() {
            true => !self.express.dismisses(),
            false => !self.is_blocked(self.express_index(), now) && self.express.admits(),
        }
    }

    #[inline]
    pub(crate) fn express_index(&self) -> usize {
        self.workers.len() - 1
    }

    /// Hands a connection to a worker. If that worker has stopped, the connection is closed.
    pub(crate) fn send(&self, worker: usize, migrant: Migrant) {
        let _ = self.workers[worker].arrivals.send(migrant);
    }

    /// Whether several workers serve.
    pub(crate) fn is_spread(&self) -> bool {
        self.serving.load(Ordering::Relaxed) > 1
    }

    pub(crate) fn begin_round(&self, worker: usize, now: Duration) {
        self.workers[worker].round_began_micros.store(now.as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn end_round(&self, worker: usize) {
        self.workers[worker].round_began_micros.store(u64::MAX, Ordering::Relaxed);
    }

    /// Takes the load of a worker, and decides anew how many workers serve.
    pub(crate) fn report(&self, worker: usize, now: Duration, load: Load) {
        if worker == self.express_index() {
            return self.express.report(now, load);
        }
        let mut reports = lock(&self.reports);
        reports.loads[worker] = (now, load);
        let serving = (0..self.express_index()).rev().take(self.serving.load(Ordering::Relaxed));
        let load_of = |worker| match reports.loads[worker] {
            (at, load) if now < at + 2 * WINDOW => load,
            // A worker that does not report is asleep or blocked.
            _ => Load { is_blocked: self.is_blocked(worker, now), ..Load::default() },
        };
        let loads: Vec<Load> = serving.map(load_of).collect();
        self.serving.store(reports.scaling.decide(now, &loads), Ordering::Relaxed);
    }

    fn is_blocked(&self, worker: usize, now: Duration) -> bool {
        let began = self.workers[worker].round_began_micros.load(Ordering::Relaxed);
        now.saturating_sub(Duration::from_micros(began)) >= WINDOW
    }
}
