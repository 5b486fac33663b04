//! [`Gate`]: lets writers bypass the resolver while no view is open.
//!
//! A *direct* write holds a [`Pass`]. The first view closes the gate and waits for the passes. From
//! then on writes are *tracked*. The gate opens again after many writes without a view.

use std::sync::atomic::Ordering::{Acquire, Release, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use ferrokit_engine::CommitTicket;

use crate::lanes::{LANES, own_lane};
use crate::wait_list::WaitList;

const OPEN: u64 = 0;
const CLOSING: u64 = 1;
const CLOSED: u64 = 2;
const PHASES: u64 = 3;

#[derive(Default)]
pub(crate) struct Gate {
    /// Counts the changes of phase, so that a late task cannot finish another round's closing.
    state: AtomicU64,
    lanes: [Lane; LANES],
    closers: WaitList,
}

/// The counters of some threads, on cache lines of their own.
#[derive(Default)]
#[repr(align(128))]
struct Lane {
    passes: AtomicUsize,
    ticket_os: AtomicU64,
    ticket_synced: AtomicU64,
}

/// Keeps the gate from being closed.
pub(crate) struct Pass<'g> {
    gate: &'g Gate,
    lane: &'g Lane,
}

impl Gate {
    #[inline]
    pub(crate) fn enter(&self) -> Option<Pass<'_>> {
        if self.phase() != OPEN {
            return None;
        }
        let pass = Pass { gate: self, lane: self.lane() };
        pass.lane.passes.fetch_add(1, SeqCst);
        (self.phase() == OPEN).then_some(pass)
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.phase() == CLOSED
    }

    /// Closes the gate. It may be open again on return, unless the caller holds a stripe.
    pub(crate) async fn close(&self) {
        let begin = |state| (state % PHASES == OPEN).then_some(state + 1);
        _ = self.state.try_update(SeqCst, SeqCst, begin);
        let closing = self.state.load(SeqCst);
        if closing % PHASES == CLOSING {
            let is_empty = || self.lanes.iter().all(|lane| lane.passes.load(SeqCst) == 0);
            self.closers.until(|| self.state.load(SeqCst) != closing || is_empty()).await;
            _ = self.state.compare_exchange(closing, closing + 1, SeqCst, SeqCst);
            self.closers.wake_all();
        }
    }

    /// Opens a closed gate. The caller holds all stripes and the resolver.
    pub(crate) fn open(&self) {
        debug_assert!(self.is_closed());
        self.state.fetch_add(1, SeqCst);
    }

    /// Notes the ticket of a write, before its pass or its stripes are released.
    #[inline]
    pub(crate) fn note(&self, ticket: CommitTicket) {
        if ticket.os > 0 {
            self.lane().ticket_os.fetch_max(ticket.os, Release);
        }
        if ticket.synced > 0 {
            self.lane().ticket_synced.fetch_max(ticket.synced, Release);
        }
    }

    /// The ticket of all finished writes.
    pub(crate) fn ticket(&self) -> CommitTicket {
        let of = |lane: &Lane| CommitTicket {
            os: lane.ticket_os.load(Acquire),
            synced: lane.ticket_synced.load(Acquire),
        };
        self.lanes.iter().map(of).fold(CommitTicket::NONE, CommitTicket::join)
    }

    #[inline]
    fn phase(&self) -> u64 {
        self.state.load(SeqCst) % PHASES
    }

    #[inline]
    fn lane(&self) -> &Lane {
        &self.lanes[own_lane()]
    }
}

impl Drop for Pass<'_> {
    #[inline]
    fn drop(&mut self) {
        self.lane.passes.fetch_sub(1, SeqCst);
        if self.gate.phase() == CLOSING {
            self.gate.closers.wake_all();
        }
    }
}
