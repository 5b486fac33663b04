//! [`Workload`]: what the transactions of a run do.

use crate::random::Rng;

/// The most steps of a transaction.
pub(super) const STEPS_MAX: usize = 16;

/// The keys that are in use at a time. They are few, so that transactions conflict.
const KEYS: usize = 6;

// The final reads must see all accounts in one transaction.
const _: () = assert!(KEYS <= STEPS_MAX);

/// A mix of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Workload {
    /// Transfers between accounts, and audits. The balances must always add up to zero.
    Bank,
    /// A client writes a row of keys, each in a transaction of its own. Others read the row
    /// backwards in the same way. A later write must not be visible before an earlier one.
    Sequential,
    /// Increments and reads of counters. No counter may fall, or miss an increment.
    Monotonic,
    /// Reads, blind writes and read-modify-writes of registers.
    Register,
    /// Reads and appends of lists. A list shows the order of its writes, and a repeated write.
    ListAppend,
    /// Each key is written once. Readers of several keys must agree on the order of the writes.
    LongFork,
}

/// An operation on a numbered key.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Read(usize),
    Write(usize),
    Add(usize, i64),
    Append(usize),
}

impl Workload {
    /// Every workload.
    pub const ALL: &'static [Self] = &[
        Self::Bank,
        Self::Sequential,
        Self::Monotonic,
        Self::Register,
        Self::ListAppend,
        Self::LongFork,
    ];

    /// The steps of transaction `number` of the run, which is transaction `turn` of its client.
    pub(super) fn plan(self, number: usize, turn: usize, rng: &mut Rng) -> Vec<Step> {
        let key = rng.below(KEYS);
        match self {
            Self::Bank | Self::Monotonic if rng.one_in(3) => (0..KEYS).map(Step::Read).collect(),
            Self::Bank => {
                let other = key + 1 + rng.below(KEYS - 1);
                let amount = 1 + rng.below(100) as i64;
                vec![Step::Add(key, -amount), Step::Add(other % KEYS, amount)]
            }
            Self::Monotonic => vec![Step::Add(key, 1)],
            Self::Sequential if turn % (2 * KEYS) < KEYS => vec![Step::Write(turn % KEYS)],
            Self::Sequential => vec![Step::Read(KEYS - 1 - turn % KEYS)],
            Self::Register => (0..2 + rng.below(3))
                .map(|_| match (rng.below(4), rng.below(KEYS)) {
                    (0, key) => Step::Write(key),
                    (1, key) => Step::Add(key, 1),
                    (_, key) => Step::Read(key),
                })
                .collect(),
            // The window of keys moves on, so that lists stay short.
            Self::ListAppend => (0..2 + rng.below(3))
                .map(|_| match (rng.below(3), number / 24 + rng.below(KEYS)) {
                    (0, key) => Step::Append(key),
                    (_, key) => Step::Read(key),
                })
                .collect(),
            Self::LongFork if number.is_multiple_of(2) => vec![Step::Write(number / 2)],
            Self::LongFork => {
                let first = (number / 2).saturating_sub(KEYS / 2);
                (0..KEYS).map(|n| Step::Read(first + (key + n) % KEYS)).collect()
            }
        }
    }
}
