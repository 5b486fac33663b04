//! What one run of the checker explores.

use crate::keys::{Key, Keys};
use crate::properties::Milestone;

pub const TRANSACTION_COUNT: usize = 2;

/// A transaction reads some keys and then appends its own id to some keys.
#[derive(Clone, Copy, Debug)]
pub struct Transaction {
    pub reads: Keys,
    pub writes: Keys,
    /// The attempts of all copies of its request together.
    pub attempts: usize,
}

impl Transaction {
    pub(crate) fn keys(&self) -> Keys {
        self.reads.union(self.writes)
    }

    pub(crate) fn anchor(&self) -> Key {
        self.writes.iter().next().expect("only a writer commits")
    }
}

/// How often each disturbance may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub crashes: u8,
    pub inquiries: u8,
    pub splits: u8,
    pub merges: u8,
}

/// A rule of the protocol left out, to show that the checker notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    ReadWithoutIndex,
    ReadIgnoresBatch,
    ReadIgnoresLocks,
    PrepareNotDurable,
    SplitForgetsIds,
    NoFence,
    NoLookupAfterRefusal,
    NoWaitForOwnLock,
    /// A proxy that missed the home's answer takes "aborted" to mean that nothing was committed.
    /// Only the holder of a lock may, because the decision is forgotten once the locks are gone.
    ProxyTrustsInquiry,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    /// The keys of each range at the start, in order.
    pub ranges: &'static [Keys],
    pub transactions: [Transaction; TRANSACTION_COUNT],
    pub budget: Budget,
    /// The paths that the scenario exists to reach.
    pub milestones: &'static [Milestone],
    pub fault: Option<Fault>,
}

impl Scenario {
    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }
}
