//! [`Work`]: what one client holds and runs, as other threads see it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_primitives::lock;

use crate::pool::Share;

/// Why an operation ends early. The text is the error that its client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop(pub &'static str);

impl Stop {
    /// The share has no room for a reservation.
    pub const NO_MEMORY: Self =
        Self("OOM the command needs more memory than 'request-max-memory' has left for it");
}

/// An operation that has had to wait, or has given way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// When it first did, on the monotonic clock.
    pub since: Duration,
    /// What it is, for people.
    pub description: Vec<u8>,
}

/// The work of one client.
#[derive(Debug, Default)]
pub struct Work {
    /// The bytes of all its reservations.
    pub(crate) held: AtomicUsize,
    /// Whether `state` has an operation or a stop. Most operations end without a look at that.
    is_notable: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    share: Option<Arc<Share>>,
    operation: Option<Operation>,
    stop: Option<Stop>,
    /// The stop also holds for all later operations.
    is_closed: bool,
}

impl Work {
    /// Makes its further reservations from this share. Without one they are not counted.
    pub fn join(&self, share: &Arc<Share>) {
        lock(&self.state).share = Some(Arc::clone(share));
    }

    /// The share that it has joined.
    pub fn share(&self) -> Option<Arc<Share>> {
        lock(&self.state).share.clone()
    }

    /// The bytes that it has reserved.
    pub fn held_bytes(&self) -> usize {
        self.held.load(Relaxed)
    }

    /// Whether its share holds more than it could reserve now.
    pub fn is_overdrawn(&self) -> bool {
        self.share().is_some_and(|share| share.reserved() > share.limit_for(self.held_bytes()))
    }

    /// How many more it could reserve now.
    pub fn room_bytes(&self) -> usize {
        let room =
            |share: Arc<Share>| share.limit_for(self.held_bytes()).saturating_sub(share.reserved());
        self.share().map_or(usize::MAX, room)
    }

    /// Shows the running operation to other threads, until it [ends](Self::end_operation).
    pub fn list(&self, operation: Operation) {
        let mut state = lock(&self.state);
        state.operation.get_or_insert(operation);
        self.is_notable.store(true, Relaxed);
    }

    /// The listed operation.
    pub fn operation(&self) -> Option<Operation> {
        lock(&self.state).operation.clone()
    }

    /// Asks the listed operation to stop. Returns false if there is none. The caller wakes its task.
    pub fn stop_listed(&self, stop: Stop) -> bool {
        let mut state = lock(&self.state);
        if state.operation.is_some() {
            state.stop.get_or_insert(stop);
        }
        state.operation.is_some()
    }

    /// Asks the running operation and all later ones to stop. The caller wakes the task.
    pub fn close(&self, stop: Stop) {
        let mut state = lock(&self.state);
        state.stop.get_or_insert(stop);
        state.is_closed = true;
        self.is_notable.store(true, Relaxed);
    }

    pub(crate) fn stop(&self, stop: Stop) {
        let mut state = lock(&self.state);
        state.stop.get_or_insert(stop);
        self.is_notable.store(true, Relaxed);
    }

    /// Why the running operation should stop, if it should.
    #[inline]
    pub fn requested_stop(&self) -> Option<Stop> {
        self.is_notable.load(Relaxed).then(|| lock(&self.state).stop).flatten()
    }

    /// Forgets the running operation and its stop.
    #[inline]
    pub fn end_operation(&self) {
        if self.is_notable.load(Relaxed) {
            self.forget_operation();
        }
    }

    #[cold]
    fn forget_operation(&self) {
        let mut state = lock(&self.state);
        state.operation = None;
        if !state.is_closed {
            state.stop = None;
            self.is_notable.store(false, Relaxed);
        }
    }
}
