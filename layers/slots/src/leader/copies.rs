//! Which copy of a shard leads, and which replicas may give theirs up.
//!
//! A server that has restarted may have an empty store or an older copy, so it has lost its standing:
//!
//! - A replica is no candidate until it has caught up again.
//! - A primary is *stale* until it has been compared with its replicas. The furthest copy leads.
//!
//! If a term must begin without some replicas, a [`Fork`] records the copy with which it began.
//! A replica that returns with more keeps its data until the operator decides.

use std::collections::BTreeMap;

use crate::NodeId;
#[cfg(test)]
use crate::simulation::planted::{self, Fault};
use crate::wire::{Fork, Position, Progress, Report, Shard, SlotMap};

const FORKS_MAX: usize = 8;

/// What servers have said of their copies.
pub(super) type Answers = BTreeMap<NodeId, Progress>;

/// The member whose copy is furthest ahead. Among equals it is the primary.
pub(super) fn furthest(map: &SlotMap, shard: &Shard, answers: &Answers) -> Option<NodeId> {
    let is_member = |node| map.shard_of(node).is_some_and(|it| it.id == shard.id);
    let copies = answers.iter().filter(|(node, it)| is_member(**node) && it.is_copy_of(shard));
    let best = copies.max_by_key(|(node, it)| {
        (it.position, **node == shard.primary, is_willing(map, **node), it.term, it.offset)
    });
    best.map(|(node, _)| *node)
}

fn is_willing(map: &SlotMap, node: NodeId) -> bool {
    map.servers.get(&node).is_some_and(|it| !it.profile().never_succeeds)
}

/// Takes from a server the standing of its last run.
pub(super) fn note_restart(map: &mut SlotMap, node: NodeId, report: &Report) {
    let version = map.next_number();
    let Some(shard) = map.shard_of_mut(node) else { return };
    if shard.primary != node {
        #[cfg(test)]
        if planted::is(Fault::RestartedCandidateStays) {
            return;
        }
        if shard.candidates.contains(&node) {
            shard.candidates.retain(|candidate| *candidate != node);
            shard.former_candidates.push(node);
        }
        shard.candidates_version = version;
        shard.succession = shard.succession.filter(|it| it.successor != node);
        if shard.diverged.contains(&node) {
            shard.release(node);
            shard.unchecked.push(node);
        }
        return;
    }
    // A server of an earlier release tells no position.
    let is_trusted = report.progress.is_none() && report.is_intact;
    #[cfg(test)]
    let is_trusted = is_trusted || planted::is(Fault::RestartedPrimaryStays) && report.is_intact;
    let untold =
        Progress { has_data: !report.is_blank, may_have_gaps: true, ..Progress::default() };
    shard.is_primary_stale |= !is_trusted;
    shard.restarted_with = shard.is_primary_stale.then(|| report.progress.unwrap_or(untold));
    let shard = shard.clone();
    map.void_work_of(shard.id);
    if shard.is_primary_stale && map.replicas_of(&shard).next().is_none() {
        compare_with_replicas(map, &shard, &Answers::new());
    }
}

/// Gives a vacant shard a primary. Returns false if a later answer may still do that.
pub(super) fn fill_vacancy(map: &mut SlotMap, shard: &Shard, answers: &Answers) -> bool {
    if let Some(forced) = shard.succession.filter(|it| it.is_forced) {
        map.promote(forced.successor);
        return true;
    }
    // The leader may not have heard of a restart yet.
    let current = map.replicas_of(shard).filter_map(|server| {
        let is_current = |it: &&Progress| server.run_id == 0 || it.run_id == server.run_id;
        Some((server.node, *answers.get(&server.node).filter(is_current)?))
    });
    let mut answers: Answers = current.collect();
    if shard.is_primary_stale {
        return compare_with_replicas(map, shard, &answers);
    }
    answers.retain(|node, _| shard.candidates.contains(node) && is_willing(map, *node));
    let Some(successor) = furthest(map, shard, &answers) else {
        return !shard.candidates.iter().any(|node| is_willing(map, *node));
    };
    map.promote(successor);
    true
}

/// Begins a term on the furthest copy. Returns false if the shard must wait.
fn compare_with_replicas(map: &mut SlotMap, shard: &Shard, answers: &Answers) -> bool {
    let own = shard.restarted_with.unwrap_or_default();
    let was_candidate =
        |node: &NodeId| shard.candidates.contains(node) || shard.former_candidates.contains(node);
    let term_of = |it: &Progress| it.position.map(|position| position.term);
    let can_replace = |(node, it): (&NodeId, &Progress)| {
        let is_recent = shard.candidates.contains(node) || term_of(it) >= term_of(&own);
        was_candidate(node) && is_willing(map, *node) && it.is_copy_of(shard) && is_recent
    };
    let mut copies = answers.clone();
    if !(own.may_have_gaps && answers.iter().any(can_replace)) {
        copies.insert(shard.primary, own);
    }
    let best = furthest(map, shard, &copies).unwrap_or(shard.primary);
    let is_in_use = map.is_in_use(shard);
    if best != shard.primary && !is_willing(map, best) && is_in_use {
        return false;
    }
    // A candidate has every awaited write, so the best copy has them too.
    let has_copy = |node: &NodeId| answers.get(node).is_some_and(|it| it.is_copy_of(shard));
    if !is_in_use || shard.candidates.iter().any(has_copy) {
        map.promote(best);
        return true;
    }

    let copy = copies.get(&best).filter(|it| it.is_copy_of(shard));
    let is_outdated = copy.is_none_or(|it| term_of(it).is_some_and(|term| term < shard.term));
    let is_intact = copy.is_some_and(|it| it.is_intact);
    let replicas = map.replicas_of(shard).map(|replica| replica.node);
    let silent: Vec<NodeId> = replicas.filter(|node| !answers.contains_key(node)).collect();
    let is_awaited =
        |node: &NodeId| !map.is_failed(*node) || is_outdated || !is_intact && was_candidate(node);
    if silent.iter().any(is_awaited) {
        return false;
    }
    if is_outdated {
        tracing::warn!(
            shard = shard.id,
            "the best copy of a shard is empty, or of an earlier term"
        );
    }
    map.promote(best);
    if let Some(shard) = map.shard_of_mut(best) {
        note_fork(shard, copy.and_then(|it| it.position), &silent);
    }
    true
}

fn note_fork(shard: &mut Shard, from: Option<Position>, silent: &[NodeId]) {
    if shard.forks.len() == FORKS_MAX {
        let oldest = shard.forks.remove(0);
        // A replica may have missed that fork, so the next one covers it too.
        if !shard.unchecked.is_empty() || !shard.diverged.is_empty() {
            shard.forks[0].from = shard.forks[0].from.min(oldest.from);
        }
    }
    shard.forks.push(Fork { from, term: shard.term });
    shard.candidates.retain(|node| !silent.contains(node));
    for node in silent {
        if !shard.holds_back(*node) {
            shard.unchecked.push(*node);
        }
    }
}

/// Lets an unchecked replica follow, unless it has writes that a fork has left out.
pub(super) fn check_replica(map: &mut SlotMap, node: NodeId, progress: Option<Progress>) {
    let Some(shard) = map.shard_of_mut(node).filter(|it| it.unchecked.contains(&node)) else {
        return;
    };
    let position = progress.filter(|it| it.is_copy_of(shard)).and_then(|it| it.position);
    let is_passed =
        |fork: &Fork| position > fork.from && position.is_some_and(|it| it.term < fork.term);
    let has_diverged = shard.forks.iter().any(is_passed);
    #[cfg(test)]
    let has_diverged = has_diverged && !planted::is(Fault::ForksIgnored);
    shard.release(node);
    if has_diverged {
        shard.diverged.push(node);
    }
}
