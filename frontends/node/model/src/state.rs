//! The state of the whole cluster and of its clients.

use crate::attempts::Attempt;
use crate::keys::{KEY_COUNT, Key};
use crate::range::{Range, Value};
use crate::reads::WaitingRead;
use crate::scenario::{Budget, Scenario, TRANSACTION_COUNT};

pub type Timestamp = u8;
pub type TransactionId = usize;
pub type AttemptId = usize;
pub type RangeIndex = usize;

const ATTEMPTS_PER_TRANSACTION: usize = 2;
pub const ATTEMPT_COUNT: usize = TRANSACTION_COUNT * ATTEMPTS_PER_TRANSACTION;

pub fn transaction_of(attempt: AttemptId) -> TransactionId {
    attempt / ATTEMPTS_PER_TRANSACTION
}

pub fn first_attempt_of(id: TransactionId) -> AttemptId {
    id * ATTEMPTS_PER_TRANSACTION
}

/// What the client of one transaction has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    pub read_timestamp: Option<Timestamp>,
    /// The latest commit that was acknowledged before this transaction began.
    pub predecessor: Option<Timestamp>,
    pub waiting_read: Option<WaitingRead>,
    pub values_read: [Option<Value>; KEY_COUNT],
    pub acknowledged: Option<Timestamp>,
    pub refused: bool,
}

/// What really happened, for the properties alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub commits: [Option<Timestamp>; TRANSACTION_COUNT],
    pub committed_twice: bool,
    pub split_a_lock: bool,
    pub fenced_a_commit: bool,
    pub committed_by_inquiry: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub clock: Timestamp,
    pub ranges: Vec<Range>,
    /// The range as its last leader saw it, kept only if a fault lets that leader serve reads.
    pub deposed: Option<Box<Range>>,
    pub clients: [Client; TRANSACTION_COUNT],
    pub attempts: [Option<Attempt>; ATTEMPT_COUNT],
    pub budget: Budget,
    pub history: History,
}

impl State {
    pub fn new(scenario: &Scenario) -> Self {
        for transaction in &scenario.transactions {
            assert!(transaction.attempts <= ATTEMPTS_PER_TRANSACTION);
        }
        let ranges = scenario.ranges.iter().map(|&keys| Range { keys, ..Range::default() });
        Self { ranges: ranges.collect(), budget: scenario.budget, ..Self::default() }
    }

    pub fn next_timestamp(&mut self) -> Timestamp {
        self.clock += 1;
        self.clock
    }

    pub fn owner_index(&self, key: Key) -> RangeIndex {
        let index = self.ranges.iter().position(|range| range.keys.contains(key));
        index.expect("every key has a range")
    }

    pub fn owner(&self, key: Key) -> &Range {
        &self.ranges[self.owner_index(key)]
    }

    pub fn home_index(&self, scenario: &Scenario, attempt: AttemptId) -> RangeIndex {
        self.owner_index(scenario.transactions[transaction_of(attempt)].anchor())
    }

    pub fn home(&self, scenario: &Scenario, attempt: AttemptId) -> &Range {
        &self.ranges[self.home_index(scenario, attempt)]
    }

    pub fn attempt_mut(&mut self, attempt: AttemptId) -> &mut Attempt {
        self.attempts[attempt].as_mut().expect("the attempt has started")
    }
}
