//! What an operator or a server asks for. An order may come twice.

use super::copies::furthest;
use super::rebalancing::count_shards;
use crate::wire::request::Order;
use crate::wire::{
    Attempt, Failure, Move, Plan, Recovery, Release, Shard, SlotMap, Source, Succession,
};
use crate::{MapError, NO_NODE, NodeId, SlotSet, refuse};

/// A recovery skips so many epochs and numbers, to pass those that only lost servers have seen.
const RECOVERY_GAP: u64 = 1 << 16;

type Outcome = Result<(), MapError>;

pub(super) fn apply(map: &mut SlotMap, node: NodeId, order: Order) -> Outcome {
    if !map.servers.contains_key(&node) && !matches!(order, Order::Recover(_) | Order::Forget(_)) {
        return refuse("This server is no member of the cluster");
    }
    match order {
        Order::Report(_) => return refuse("A report is no order"),
        Order::AddSlots(it) => add_slots(map, node, &SlotSet::from_bounds(&it.slot_bounds))?,
        Order::DeleteSlots(it) => delete_slots(map, &SlotSet::from_bounds(&it.slot_bounds))?,
        Order::Replicate(NO_NODE) => detach(map, node)?,
        Order::Replicate(primary) => replicate(map, node, primary)?,
        Order::Forget(name) => forget(map, node, &name)?,
        Order::Succeed(succession) => succeed(map, succession)?,
        Order::HandOver(id) => {
            let succession = map.shard_led_by(node).and_then(|shard| shard.succession);
            succession
                .filter(|it| it.id == id)
                .into_iter()
                .for_each(|it| map.promote(it.successor));
        }
        Order::CancelSuccession(id) => cancel_succession(map, node, id),
        Order::MoveSlots(wanted) => move_slots(map, &wanted)?,
        Order::CancelMoves(id) => {
            map.moves.retain(|it| id != 0 && it.id != id);
            map.plan = map.plan.take().filter(|_| id != 0);
        }
        Order::Switch(attempt) => switch(map, attempt),
        Order::Retry(Failure { attempt, why }) => {
            if let Some(it) = map.moves.iter_mut().find(|it| Some(it.current_attempt()) == attempt)
            {
                it.attempt += 1;
                it.failure = why;
            }
        }
        Order::Rebalance(plan) => rebalance(map, plan)?,
        Order::Follow(source) => follow(map, node, source)?,
        Order::Prevail(_) => prevail(map, node)?,
        Order::Recover(recovery) => recover(map, recovery),
    }
    Ok(())
}

fn own_shard(map: &mut SlotMap, node: NodeId) -> Result<&mut Shard, MapError> {
    let shard = map.shards.values_mut().find(|shard| shard.primary == node);
    shard.map_or_else(|| refuse("This server is a replica: send that to its primary"), Ok)
}

fn add_slots(map: &mut SlotMap, node: NodeId, slots: &SlotSet) -> Outcome {
    let free = map.free_slots();
    let shard = own_shard(map, node)?;
    if let Some(slot) = (&(slots - &free) - &shard.slots()).first() {
        return refuse(format!("Slot {slot} is already busy"));
    }
    shard.add_slots(slots);
    Ok(())
}

fn delete_slots(map: &mut SlotMap, slots: &SlotSet) -> Outcome {
    check_not_moving(map, slots)?;
    for shard in map.shards.values_mut() {
        let slot_bounds = (slots & &shard.slots()).bounds();
        if !slot_bounds.is_empty() {
            map.releases.push(Release { node: shard.primary, epoch: map.epoch + 1, slot_bounds });
            shard.remove_slots(slots);
        }
    }
    Ok(())
}

fn check_not_moving(map: &SlotMap, slots: &SlotSet) -> Outcome {
    let moving = (slots & &map.moving_slots()).first();
    moving.map_or(Ok(()), |slot| refuse(format!("Slot {slot} is being moved")))
}

fn replicate(map: &mut SlotMap, node: NodeId, primary: NodeId) -> Outcome {
    if node == primary {
        return refuse("Can't replicate myself");
    }
    let Some(shard) = map.shard_led_by(primary).map(|shard| shard.id) else {
        return refuse("I can only replicate a master, not a replica.");
    };
    if map.shard_led_by(node).is_some_and(|own| map.is_in_use(own)) {
        return refuse("To set a master the node must be empty and without assigned slots.");
    }
    if map.shard_of(node).is_some_and(|own| own.id != shard) {
        check_may_leave(map, node)?;
    }
    map.attach(node, shard);
    map.shards.entry(shard).and_modify(|shard| shard.release(node));
    Ok(())
}

fn detach(map: &mut SlotMap, node: NodeId) -> Outcome {
    if map.shard_led_by(node).is_none() {
        check_may_leave(map, node)?;
        map.give_own_shard(node);
    }
    Ok(())
}

fn check_may_leave(map: &SlotMap, node: NodeId) -> Outcome {
    if map.may_have_last_copy(node) {
        return refuse(
            "This replica may have the last copy of its shard: start its primary, or send it CLUSTER FAILOVER FORCE",
        );
    }
    Ok(())
}

/// The operator goes back in time on purpose.
fn prevail(map: &mut SlotMap, node: NodeId) -> Outcome {
    let shard = own_shard(map, node)?;
    shard.forks.clear();
    shard.unchecked.clear();
    shard.diverged.clear();
    if shard.is_primary_stale {
        // None of them may bring the dropped writes back by a failover.
        shard.candidates.clear();
        map.promote(node);
    }
    Ok(())
}

/// A server that forgets itself has stopped serving.
fn forget(map: &mut SlotMap, sender: NodeId, name: &str) -> Outcome {
    let Some(server) = map.named(name.as_bytes()) else {
        let is_known = map.forgotten.values().any(|forgotten| forgotten == name);
        return if is_known { Ok(()) } else { refuse(format!("Unknown node {name}")) };
    };
    if let Some(shard) = map.shard_led_by(server.node).filter(|shard| map.is_in_use(shard))
        && server.node != sender
    {
        if !server.is_failed {
            return refuse(
                "That server has slots: move them away first, or let a replica take over",
            );
        }
        if map.replicas_of(shard).any(|replica| !replica.is_failed) {
            return refuse(
                "That server has slots: send CLUSTER FAILOVER FORCE to its replica first",
            );
        }
        if let Some(replica) = map.replicas_of(shard).next() {
            let name = &replica.name;
            return refuse(format!(
                "That would end a shard whose keys {name} may still have: start or forget that replica first"
            ));
        }
    }
    map.remove(server.node);
    Ok(())
}

fn succeed(map: &mut SlotMap, wanted: Succession) -> Outcome {
    let Some(shard) = map.shard_of(wanted.successor).filter(|it| it.primary != wanted.successor)
    else {
        return refuse("You should send CLUSTER FAILOVER to a replica");
    };
    if !wanted.is_forced && (map.is_failed(shard.primary) || shard.is_being_deposed()) {
        return refuse("Master is down or failed, please use CLUSTER FAILOVER FORCE");
    }
    if !wanted.is_forced && shard.source.is_some() {
        return refuse("The primary follows another server: send it REPLICAOF NO ONE first");
    }
    let is_begun = |it: Succession| Succession { id: wanted.id, ..it } == wanted;
    if !shard.succession.is_some_and(is_begun) {
        map.begin_succession(wanted.successor, wanted.is_forced);
    }
    Ok(())
}

fn cancel_succession(map: &mut SlotMap, primary: NodeId, id: u64) {
    let succession = map.shard_led_by(primary).and_then(|shard| shard.succession);
    let Some(succession) = succession.filter(|it| it.id == id) else { return };
    let is_leaving = map.plan.as_ref().is_some_and(|plan| plan.leaving.contains(&primary));
    let version = map.next_number();
    let Ok(shard) = own_shard(map, primary) else { return };
    shard.succession = None;
    // Otherwise the plan would choose it again at once, and the shard would never serve.
    if is_leaving {
        shard.candidates.retain(|candidate| *candidate != succession.successor);
        shard.candidates_version = version;
    }
}

fn move_slots(map: &mut SlotMap, wanted: &Move) -> Outcome {
    let begun = map.moves.iter().filter(|it| it.to == wanted.to);
    let slots = begun.fold(wanted.slots(), |slots, it| &slots - &it.slots());
    check_not_moving(map, &slots)?;
    if let Some(slot) = (&slots - &map.assigned()).first() {
        return refuse(format!("Slot {slot} has no owner"));
    }
    if map.primary_of(wanted.to).is_none_or(|primary| primary.is_failed) {
        return refuse("The target is down");
    }
    check_no_source(map)?;
    map.add_moves(&slots, wanted.to);
    Ok(())
}

fn check_no_source(map: &SlotMap) -> Outcome {
    if map.shards.values().any(|shard| shard.source.is_some()) {
        return refuse("Slots cannot move while a primary follows another server");
    }
    Ok(())
}

fn switch(map: &mut SlotMap, attempt: Attempt) {
    let Some(done) = map.move_of(attempt).cloned() else { return };
    let slots = done.slots();
    map.moves.retain(|it| it.id != done.id);
    map.shards.entry(done.from).and_modify(|shard| shard.remove_slots(&slots));
    map.shards.entry(done.to).and_modify(|shard| shard.add_slots(&slots));
}

fn rebalance(map: &mut SlotMap, plan: Plan) -> Outcome {
    check_no_source(map)?;
    let staying =
        map.servers.values().filter(|it| !it.is_failed && !plan.leaving.contains(&it.node));
    let staying = staying.count();
    if staying <= plan.replicas as usize {
        let needed = u64::from(plan.replicas) + 1;
        return refuse(format!("A shard needs {needed} servers, and {staying} are up and stay"));
    }
    if let Some(slot) = map.failed_slots().first() {
        return refuse(format!("The primary of slot {slot} is down: replace or forget it first"));
    }
    let shards = count_shards(map, &plan)?;
    map.plan = Some(Plan { shards, ..plan });
    Ok(())
}

fn follow(map: &mut SlotMap, node: NodeId, source: Source) -> Outcome {
    let source = Some(source).filter(|source| !source.host.is_empty());
    if source.is_some() && (map.plan.is_some() || !map.moves.is_empty()) {
        return refuse("Slots are being moved");
    }
    own_shard(map, node)?.source = source;
    Ok(())
}

/// The operator has promised that the lost servers do not run, so no lease is waited for.
fn recover(map: &mut SlotMap, recovery: Recovery) {
    let before = map.clone();
    if let Some(newer) = recovery.map.filter(|it| it.epoch > map.epoch) {
        *map = newer;
    }
    for node in &recovery.lost {
        let led = map.shard_led_by(*node);
        if let Some(successor) = led.and_then(|shard| furthest(map, shard, &recovery.progress)) {
            map.last_number += RECOVERY_GAP;
            map.promote(successor);
        }
    }
    recovery.lost.iter().for_each(|node| map.remove(*node));
    if *map != before {
        map.epoch += RECOVERY_GAP;
        map.plan = None;
        map.moves.clear();
    }
}
