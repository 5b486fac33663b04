//! [`WaitState`]: how CLIENT UNBLOCK reaches a client that waits.

use std::sync::atomic::{AtomicU8, Ordering};

/// How CLIENT UNBLOCK ends a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Unblocking {
    /// As if the timeout had passed.
    Timeout = 2,
    /// With an error.
    Error = 3,
    /// With the error that the server has become a replica.
    Demotion = 4,
}

pub(crate) const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

const IDLE: u8 = 0;
const WAITING: u8 = 1;

/// Whether a client is blocked, and how it was unblocked.
#[derive(Debug, Default)]
pub(crate) struct WaitState(AtomicU8);

impl WaitState {
    /// Ends the wait. Returns false if the client is not blocked.
    pub(crate) fn unblock(&self, how: Unblocking) -> bool {
        let order = Ordering::AcqRel;
        self.0.compare_exchange(WAITING, how as u8, order, Ordering::Acquire).is_ok()
    }

    pub(crate) fn begin(&self) {
        self.0.store(WAITING, Ordering::Release);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.load(Ordering::Acquire) > WAITING
    }

    /// Clears the state. Returns the error with which the command is answered, if any.
    pub(crate) fn end(&self) -> Option<&'static str> {
        match self.0.swap(IDLE, Ordering::AcqRel) {
            how if how == Unblocking::Error as u8 => Some(UNBLOCKED),
            how if how == Unblocking::Demotion as u8 => Some(
                "UNBLOCKED force unblock from blocking operation, instance state changed (master \
                 -> replica?)",
            ),
            _ => None,
        }
    }
}
