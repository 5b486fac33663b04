//! The scenarios, each explored exhaustively, and the faults that they must expose.

use stateright::{Checker, HasDiscoveries, Model};

use crate::Milestone::*;
use crate::{Budget, Fault, Guarantee, Keys, Milestone, Scenario, Transaction};

const FIXED_RANGES: Budget = Budget { crashes: 1, inquiries: 1, splits: 0, merges: 0 };
const ONE_OF_EACH: Budget = Budget { crashes: 1, inquiries: 1, splits: 1, merges: 1 };
const TWO_RANGES: &[Keys] = &[Keys::A, Keys::B];

fn writer(reads: Keys, writes: Keys, attempts: usize) -> Transaction {
    Transaction { reads, writes, attempts }
}

fn reader(reads: Keys) -> Transaction {
    Transaction { reads, writes: Keys::NONE, attempts: 0 }
}

fn scenario(
    ranges: &'static [Keys],
    transactions: [Transaction; 2],
    budget: Budget,
    milestones: &'static [Milestone],
) -> Scenario {
    Scenario { ranges, transactions, budget, milestones, fault: None }
}

fn write_skew() -> Scenario {
    let transactions = [writer(Keys::B, Keys::A, 2), writer(Keys::A, Keys::B, 1)];
    scenario(TWO_RANGES, transactions, FIXED_RANGES, &[CrossRangeCommit, AbortByFence, Refusal])
}

fn append_and_reader() -> Scenario {
    let transactions = [writer(Keys::NONE, Keys::AB, 2), reader(Keys::AB)];
    scenario(TWO_RANGES, transactions, ONE_OF_EACH, &[CommitByInquiry, AbortByFence, ReadOfCommit])
}

fn duplicate_and_rival() -> Scenario {
    let transactions = [writer(Keys::B, Keys::A, 2), writer(Keys::NONE, Keys::B, 1)];
    scenario(TWO_RANGES, transactions, FIXED_RANGES, &[CrossRangeCommit, Refusal])
}

/// The bystander raises the floor, so one copy can be TOO_OLD while the other holds a lock.
fn duplicate_and_bystander() -> Scenario {
    let transactions = [writer(Keys::B, Keys::A, 2), writer(Keys::NONE, Keys::C, 1)];
    scenario(&[Keys::A, Keys::BC], transactions, ONE_OF_EACH, &[CrossRangeCommit, Refusal])
}

fn split_of_the_home() -> Scenario {
    let transactions = [writer(Keys::NONE, Keys::B, 2), writer(Keys::B, Keys::AB, 1)];
    scenario(&[Keys::AB], transactions, ONE_OF_EACH, &[CrossRangeCommit, Refusal])
}

fn split_of_a_participant() -> Scenario {
    let transactions = [writer(Keys::B, Keys::ABC, 1), writer(Keys::C, Keys::B, 1)];
    scenario(&[Keys::A, Keys::BC], transactions, ONE_OF_EACH, &[SplitWithLock, CommitByInquiry])
}

fn merge_and_split() -> Scenario {
    let transactions = [writer(Keys::A, Keys::B, 2), writer(Keys::NONE, Keys::A, 1)];
    scenario(TWO_RANGES, transactions, ONE_OF_EACH, &[MergeWithLock, CrossRangeCommit, Refusal])
}

/// Adds `FERROKIT_MODEL_EXTRA` to the budget of every disturbance.
fn enlarged(mut scenario: Scenario) -> Scenario {
    let Ok(text) = std::env::var("FERROKIT_MODEL_EXTRA") else { return scenario };
    let extra: u8 = text.parse().expect("FERROKIT_MODEL_EXTRA is a small number");
    scenario.budget.crashes += extra;
    scenario.budget.inquiries += extra;
    scenario.budget.splits += extra;
    scenario.budget.merges += extra;
    scenario
}

fn assert_correct(scenario: Scenario) {
    let checker = enlarged(scenario).checker().spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

fn assert_found(fault: Fault, scenario: Scenario, broken: Guarantee) {
    let name = broken.property().name;
    let faulty = Scenario { fault: Some(fault), ..scenario };
    let on_discovery = HasDiscoveries::AnyOf([name].into());
    let checker = faulty.checker().finish_when(on_discovery).spawn_bfs().join();
    let trace = checker.assert_any_discovery(name);
    println!("{fault:?} breaks \"{name}\": {:?}", trace.into_actions());
}

#[test]
fn write_skew_is_correct() {
    assert_correct(write_skew());
}

#[test]
fn append_and_reader_is_correct() {
    assert_correct(append_and_reader());
}

#[test]
fn duplicate_and_rival_is_correct() {
    assert_correct(duplicate_and_rival());
}

#[test]
fn duplicate_and_bystander_is_correct() {
    assert_correct(duplicate_and_bystander());
}

#[test]
fn split_of_the_home_is_correct() {
    assert_correct(split_of_the_home());
}

#[test]
fn split_of_a_participant_is_correct() {
    assert_correct(split_of_a_participant());
}

#[test]
fn merge_and_split_is_correct() {
    assert_correct(merge_and_split());
}

#[test]
fn finds_a_read_without_its_index() {
    assert_found(Fault::ReadWithoutIndex, append_and_reader(), Guarantee::Serializable);
}

#[test]
fn finds_a_read_that_ignores_the_batch() {
    assert_found(Fault::ReadIgnoresBatch, append_and_reader(), Guarantee::Serializable);
}

#[test]
fn finds_a_read_that_ignores_locks() {
    assert_found(Fault::ReadIgnoresLocks, append_and_reader(), Guarantee::Serializable);
}

#[test]
fn finds_a_prepare_that_is_not_durable() {
    assert_found(Fault::PrepareNotDurable, append_and_reader(), Guarantee::AcknowledgedIsKept);
}

#[test]
fn finds_a_split_that_forgets_the_ids() {
    assert_found(Fault::SplitForgetsIds, split_of_the_home(), Guarantee::AppliedOnce);
}

#[test]
fn finds_a_missing_fence() {
    assert_found(Fault::NoFence, append_and_reader(), Guarantee::Atomic);
}

#[test]
fn finds_a_missing_lookup_after_a_refusal() {
    assert_found(Fault::NoLookupAfterRefusal, duplicate_and_rival(), Guarantee::RefusalIsFinal);
}

#[test]
fn finds_a_copy_that_passes_its_own_lock() {
    assert_found(Fault::NoWaitForOwnLock, duplicate_and_bystander(), Guarantee::RefusalIsFinal);
}

#[test]
fn finds_a_proxy_that_trusts_an_inquiry() {
    // With one attempt, no other copy can be what commits after the report.
    let transactions = [writer(Keys::NONE, Keys::AB, 1), reader(Keys::NONE)];
    let lone_append = scenario(TWO_RANGES, transactions, FIXED_RANGES, &[]);
    assert_found(Fault::ProxyTrustsInquiry, lone_append, Guarantee::RefusalIsFinal);
}
