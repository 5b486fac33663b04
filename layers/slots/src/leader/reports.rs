//! What follows from a server's sign of life.

use std::ops::RangeInclusive;

use super::copies;
use crate::wire::{Claim, Proposal, Report, Server, SlotMap};
use crate::{MapError, NodeId, SlotSet, refuse};

/// Refuses a server that does not speak the cluster's protocol.
pub(crate) fn check_protocols(map: &SlotMap, spoken: RangeInclusive<u32>) -> Result<(), MapError> {
    if map.servers.is_empty() || spoken.contains(&map.protocol) {
        return Ok(());
    }
    let used = map.protocol;
    refuse(format!(
        "The cluster speaks protocol {used} and the server {spoken:?}: upgrade one release at a time"
    ))
}

/// Refuses a newcomer whose keys would be deleted, because their slots have an owner.
pub(crate) fn check_claim(map: &SlotMap, claim: &Claim) -> Result<(), MapError> {
    if shard_of_original(map, claim).is_some() {
        return Ok(());
    }
    let slots = SlotSet::from_bounds(&claim.slot_bounds);
    if claim.has_keys && (slots.is_empty() || !(&slots - &map.free_slots()).is_empty()) {
        return refuse(
            "The joining server has keys of slots that the cluster serves: flush it first",
        );
    }
    Ok(())
}

/// The shard that a clone joins.
fn shard_of_original(map: &SlotMap, claim: &Claim) -> Option<u64> {
    let original = map.named(claim.clone_of.as_bytes()).filter(|_| !claim.clone_of.is_empty());
    original.map(|server| server.shard)
}

/// Lets only one process have an identity. `has_lease` tells whether the run in the map may have one.
pub(super) fn check_run(
    map: &SlotMap,
    node: NodeId,
    report: &Report,
    has_lease: bool,
) -> Result<(), MapError> {
    let known = map.servers.get(&node).map_or(0, |server| server.run_id);
    let reported = report.server.as_ref().map_or(0, |server| server.run_id);
    // Servers and leaders of an earlier release have no ids of runs.
    if known == reported || known == 0 || reported == 0 {
        return Ok(());
    }
    let Some(predecessor) = report.predecessor.filter(|it| it.run_id == known) else {
        return refuse("Another process has started with this server's id");
    };
    #[cfg(test)]
    let has_lease = has_lease
        && !crate::simulation::planted::is(crate::simulation::planted::Fault::CloneWithinLease);
    if has_lease && !predecessor.has_ended && map.shard_led_by(node).is_some() {
        return refuse(
            "This primary may still run at its former address: its lease must end first",
        );
    }
    Ok(())
}

/// `epoch` is that of the map on which the server acts.
pub(super) fn apply(
    map: &mut SlotMap,
    node: NodeId,
    epoch: u64,
    report: &Report,
) -> Result<(), MapError> {
    let reported = report.server.clone().unwrap_or_default();
    if epoch > map.epoch {
        return refuse("The server has a newer map than the Raft group: finish CLUSTER RECOVER");
    }
    check_protocols(map, report.oldest_protocol..=reported.newest_protocol)?;
    match map.servers.get(&node).cloned() {
        Some(known) if known.run > reported.run => {
            return refuse("The report is from an earlier run");
        }
        Some(known) => {
            if known.run < reported.run {
                copies::note_restart(map, node, report);
            }
            let is_deposed = map.shard_led_by(node).is_some_and(|shard| shard.is_being_deposed());
            let is_failed = known.is_failed && is_deposed;
            map.servers.insert(node, Server { node, shard: known.shard, is_failed, ..reported });
        }
        None => admit(map, Server { node, shard: 0, ..reported }, report.claim.as_ref())?,
    }
    map.protocol = map.servers.values().map(|it| it.newest_protocol).min().unwrap_or_default();
    map.releases.retain(|release| release.node != node || release.epoch > epoch);
    // A server of an earlier release tells no progress, and follows anyway.
    if report.progress.is_some() || map.servers.get(&node).is_some_and(|it| it.run_id == 0) {
        copies::check_replica(map, node, report.progress);
    }
    if let Some(shard) =
        map.shard_of_mut(node).filter(|it| it.primary == node && !it.is_primary_stale)
    {
        shard.former_candidates.clear();
    }
    report.proposal.iter().for_each(|proposal| adopt(map, node, proposal));
    Ok(())
}

fn admit(map: &mut SlotMap, server: Server, claim: Option<&Claim>) -> Result<(), MapError> {
    let node = server.node;
    let Some(claim) = claim.filter(|_| !map.forgotten.contains_key(&node)) else {
        return refuse("The cluster has forgotten this server: send it CLUSTER RESET");
    };
    if map.named(server.name.as_bytes()).is_some() {
        return refuse("The cluster has a server with this id: forget that first");
    }
    if !map.servers.is_empty() {
        check_claim(map, claim)?;
    }
    let slots = &SlotSet::from_bounds(&claim.slot_bounds) & &map.free_slots();
    map.servers.insert(node, server);
    if let Some(shard) = shard_of_original(map, claim) {
        map.attach(node, shard);
        // Of two copies of a directory, the one that starts later may be the better one.
        map.shards.entry(shard).and_modify(|shard| shard.unchecked.push(node));
        return Ok(());
    }
    let shard = map.give_own_shard(node);
    map.shards.entry(shard).and_modify(|shard| shard.add_slots(&slots));
    Ok(())
}

fn adopt(map: &mut SlotMap, node: NodeId, proposal: &Proposal) {
    let shard = map.shard_led_by(node);
    let Some(shard) = shard.filter(|it| it.candidates_version == proposal.candidates_version)
    else {
        return;
    };
    let replicas = map.replicas_of(shard).map(|replica| replica.node);
    let candidates = replicas.filter(|node| proposal.candidates.contains(node)).collect();
    let id = shard.id;
    let version = map.next_number();
    map.shards.entry(id).and_modify(|shard| {
        shard.candidates = candidates;
        shard.candidates_version = version;
    });
}
