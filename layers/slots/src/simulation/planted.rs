//! Faults that a test switches on, to show that the simulation finds them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    PromotionWithinLease,
    NoInheritedLeases,
    WaitWithoutCandidates,
    SwitchWithoutHold,
    SwitchWithoutDrain,
    RestartedPrimaryStays,
    RestartedCandidateStays,
    ForksIgnored,
    CloneWithinLease,
    SeedsIgnored,
    ShardsFollowLiveServers,
}

thread_local! {
    pub(super) static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

pub(crate) fn is(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}

pub(crate) fn at_deadline(deadline: &mut Instant, lease: Duration) {
    if is(Fault::PromotionWithinLease) {
        *deadline = Instant::now() + lease / 2;
    }
}

pub(crate) fn inherited(deadlines: BTreeMap<NodeId, Instant>) -> BTreeMap<NodeId, Instant> {
    if is(Fault::NoInheritedLeases) { BTreeMap::new() } else { deadlines }
}

pub(crate) fn required(candidates: &[NodeId]) -> &[NodeId] {
    if is(Fault::WaitWithoutCandidates) { &[] } else { candidates }
}

pub(crate) async fn at_drain(drained: impl Future<Output = ()>) {
    if !is(Fault::SwitchWithoutDrain) {
        drained.await;
    }
}

pub(crate) fn hints(seeds: Vec<String>) -> Vec<String> {
    if is(Fault::SeedsIgnored) { Vec::new() } else { seeds }
}

pub(crate) fn kept_shards(count: usize) -> usize {
    if is(Fault::ShardsFollowLiveServers) { 0 } else { count }
}
