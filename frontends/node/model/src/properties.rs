//! What must hold in every state, and what some state must reach.

use stateright::Property;

use crate::keys::Key;
use crate::range::{Value, Version};
use crate::scenario::{Scenario, TRANSACTION_COUNT};
use crate::state::{ATTEMPT_COUNT, State, Timestamp, TransactionId, transaction_of};

#[derive(Clone, Copy, Debug)]
pub enum Guarantee {
    Serializable,
    RealTimeOrder,
    Atomic,
    AppliedOnce,
    AcknowledgedIsKept,
    RefusalIsFinal,
}

impl Guarantee {
    pub const ALL: [Self; 6] = [
        Self::Serializable,
        Self::RealTimeOrder,
        Self::Atomic,
        Self::AppliedOnce,
        Self::AcknowledgedIsKept,
        Self::RefusalIsFinal,
    ];

    pub fn property(self) -> Property<Scenario> {
        match self {
            Self::Serializable => Property::always("serializable", serializable),
            Self::RealTimeOrder => Property::always("real-time order", real_time_order),
            Self::Atomic => Property::always("atomic", atomic),
            Self::AppliedOnce => Property::always("applied once", applied_once),
            Self::AcknowledgedIsKept => Property::always("acknowledged is kept", acknowledged_kept),
            Self::RefusalIsFinal => Property::always("refusal is final", refusal_is_final),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Milestone {
    CrossRangeCommit,
    CommitByInquiry,
    AbortByFence,
    SplitWithLock,
    MergeWithLock,
    Refusal,
    ReadOfCommit,
}

impl Milestone {
    pub fn property(self) -> Property<Scenario> {
        match self {
            Self::CrossRangeCommit => Property::sometimes("cross-range commit", cross_range_commit),
            Self::CommitByInquiry => Property::sometimes("commit by inquiry", commit_by_inquiry),
            Self::AbortByFence => Property::sometimes("abort by the fence", abort_by_fence),
            Self::SplitWithLock => Property::sometimes("split with a held lock", split_with_lock),
            Self::MergeWithLock => Property::sometimes("merge with a held lock", merge_with_lock),
            Self::Refusal => Property::sometimes("refusal", refusal),
            Self::ReadOfCommit => Property::sometimes("read of a commit", read_of_commit),
        }
    }
}

/// The value of a key if the commits ran one at a time, in the order of their timestamps.
fn serial_value(scenario: &Scenario, state: &State, key: Key, timestamp: Timestamp) -> Value {
    std::array::from_fn(|id| {
        let has_committed = state.history.commits[id].is_some_and(|commit| commit <= timestamp);
        has_committed && scenario.transactions[id].writes.contains(key)
    })
}

fn all_versions(state: &State) -> impl Iterator<Item = &Vec<Version>> {
    state.ranges.iter().flat_map(|range| &range.versions)
}

fn serializable(scenario: &Scenario, state: &State) -> bool {
    for (client, commit) in state.clients.iter().zip(state.history.commits) {
        // What a writer has read must still be true just before its commit.
        let before_commit = commit.map(|timestamp| timestamp - 1);
        for timestamp in [client.read_timestamp, before_commit].into_iter().flatten() {
            for (key, read) in client.values_read.iter().enumerate() {
                if read.is_some_and(|value| value != serial_value(scenario, state, key, timestamp))
                {
                    return false;
                }
            }
        }
    }
    all_versions(state).all(|versions| versions.is_sorted_by_key(|version| version.timestamp))
}

fn real_time_order(_: &Scenario, state: &State) -> bool {
    state.clients.iter().zip(state.history.commits).all(|(client, commit)| {
        let position = commit.or(client.read_timestamp);
        client.predecessor.is_none() || client.predecessor < position
    })
}

/// Whether each write is applied, or is held by a lock whose decision the home still has.
fn is_durable(scenario: &Scenario, state: &State, id: TransactionId, timestamp: Timestamp) -> bool {
    scenario.transactions[id].writes.iter().all(|key| {
        let range = state.owner(key);
        let is_applied = range.versions[key].contains(&Version { timestamp, writer: id });
        let is_promised = |attempt| {
            transaction_of(attempt) == id
                && range.locks[attempt].contains(key)
                && state.home(scenario, attempt).decisions[attempt] == Some(timestamp)
        };
        is_applied || (0..ATTEMPT_COUNT).any(is_promised)
    })
}

fn atomic(scenario: &Scenario, state: &State) -> bool {
    let commits = state.history.commits;
    let is_committed = |version: &Version| commits[version.writer] == Some(version.timestamp);
    let is_whole = |id: usize| commits[id].is_none_or(|at| is_durable(scenario, state, id, at));
    all_versions(state).flatten().all(is_committed) && (0..TRANSACTION_COUNT).all(is_whole)
}

fn applied_once(_: &Scenario, state: &State) -> bool {
    let repeats_a_writer = |versions: &Vec<Version>| {
        let appends_of = |id| versions.iter().filter(|version| version.writer == id).count();
        (0..TRANSACTION_COUNT).any(|id| appends_of(id) > 1)
    };
    !state.history.committed_twice && !all_versions(state).any(repeats_a_writer)
}

fn acknowledged_kept(scenario: &Scenario, state: &State) -> bool {
    state.clients.iter().enumerate().all(|(id, client)| {
        client.acknowledged.is_none_or(|timestamp| is_durable(scenario, state, id, timestamp))
    })
}

fn refusal_is_final(_: &Scenario, state: &State) -> bool {
    let mut outcomes = state.clients.iter().zip(state.history.commits);
    outcomes.all(|(client, commit)| !client.refused || commit.is_none())
}

fn cross_range_commit(_: &Scenario, state: &State) -> bool {
    (0..ATTEMPT_COUNT).any(|attempt| {
        let is_decided = state.ranges.iter().any(|range| range.decisions[attempt].is_some());
        is_decided && state.is_resolved(attempt)
    })
}

fn commit_by_inquiry(_: &Scenario, state: &State) -> bool {
    state.history.committed_by_inquiry
}

fn abort_by_fence(_: &Scenario, state: &State) -> bool {
    state.history.fenced_a_commit
}

fn split_with_lock(_: &Scenario, state: &State) -> bool {
    state.history.split_a_lock
}

/// A lock has come into the home of its own attempt.
fn merge_with_lock(scenario: &Scenario, state: &State) -> bool {
    let mut started = (0..ATTEMPT_COUNT).filter(|&attempt| state.attempts[attempt].is_some());
    started.any(|attempt| state.home(scenario, attempt).has_lock(attempt))
}

fn refusal(_: &Scenario, state: &State) -> bool {
    state.clients.iter().any(|client| client.refused)
}

fn read_of_commit(_: &Scenario, state: &State) -> bool {
    let mut values = state.clients.iter().flat_map(|client| client.values_read).flatten();
    values.any(|value| value.contains(&true))
}
