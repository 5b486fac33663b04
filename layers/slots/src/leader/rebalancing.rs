//! The steps towards a [`Plan`]: which shards there are, their replicas, and their slots.
//!
//! Slots and replicas are placed by rendezvous hashing with bounded loads. What is within its bound
//! stays where it is, so a new shard takes only its share.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::gate::View;
use crate::wire::{Plan, Server, Shard, SlotMap};
use crate::{MapError, NodeId, SLOTS, Slot, SlotSet, refuse};

/// So many slots are hashed together, which keeps the list of ranges short.
const BLOCK_SLOTS: usize = 128;

/// The number of shards that a plan aims at. It is lower than now only if the plan names that number,
/// or the servers of whole shards.
pub(super) fn count_shards(map: &SlotMap, plan: &Plan) -> Result<u32, MapError> {
    let size = plan.replicas as usize + 1;
    let staying = || map.servers.values().filter(|it| !plan.leaving.contains(&it.node));
    let up = staying().filter(|it| !it.is_failed).count();
    let present = map.shards.values().filter(|shard| !shard.slot_bounds.is_empty()).count();
    let named_to_leave = (map.servers.len() - staying().count()) / size;
    let kept = (staying().count() / size).clamp(present.saturating_sub(named_to_leave), present);
    #[cfg(test)]
    let kept = crate::simulation::planted::kept_shards(kept);
    let wanted = if plan.shards == 0 { kept.max(up / size).max(1) } else { plan.shards as usize };
    let needed = wanted.saturating_mul(size);
    if needed > up {
        return refuse(format!(
            "{wanted} shards need {needed} servers, and {up} are up and stay: start more, or give fewer SHARDS or REPLICAS"
        ));
    }
    Ok(wanted as u32)
}

/// Takes the next step, unless one is under way. It drops a plan that is fulfilled.
pub(super) fn advance(map: &mut SlotMap) {
    let Some(plan) = map.plan.clone() else { return };
    let is_changing = |shard: &Shard| shard.succession.is_some();
    if !map.moves.is_empty() || !map.releases.is_empty() || map.shards.values().any(is_changing) {
        return;
    }
    let Ok(shards) = count_shards(map, &plan) else {
        // It waits for failed servers, but forgotten ones do not return.
        if map.servers.values().all(|it| !it.is_failed || plan.leaving.contains(&it.node)) {
            tracing::warn!("the rebalancing ends, because too few servers are left");
            map.plan = None;
        }
        return;
    };
    // The replicas of a shard without a primary may have its only copies.
    if map.shards.values().any(|shard| !shard.slot_bounds.is_empty() && !map.is_led(shard)) {
        return;
    }
    let plan = Plan { shards, ..plan };
    let mut step = Step { map, plan: &plan };
    if step.relieve_leaving_primaries() {
        return;
    }
    let shards = step.choose_shards();
    step.place_replicas(&shards);
    step.spread_slots(&shards);
    let is_caught_up = |id| map.shards.get(id).is_none_or(|shard| map.is_caught_up(shard));
    if map.moves.is_empty() && shards.iter().all(is_caught_up) && map.has_all_voters() {
        map.plan = None;
    }
}

fn weight(item: u64, shard: u64) -> u64 {
    xxh3_64_with_seed(&item.to_le_bytes(), shard)
}

struct Step<'s> {
    map: &'s mut SlotMap,
    plan: &'s Plan,
}

impl Step<'_> {
    fn staying(&self) -> impl Iterator<Item = &Server> {
        self.map
            .servers
            .values()
            .filter(|it| !it.is_failed && !self.plan.leaving.contains(&it.node))
    }

    fn members(&self, shard: u64) -> impl Iterator<Item = &Server> {
        self.staying().filter(move |server| server.shard == shard)
    }

    /// Returns whether a succession has begun. That costs less than a move of all slots.
    fn relieve_leaving_primaries(&mut self) -> bool {
        let is_leaving = |it: &&Shard| {
            let is_up = !self.map.is_failed(it.primary);
            is_up && !it.slot_bounds.is_empty() && self.plan.leaving.contains(&it.primary)
        };
        let successor = |shard: &Shard| {
            let mut willing = self.members(shard.id).filter(|it| !it.profile().never_succeeds);
            willing.find(|it| shard.candidates.contains(&it.node)).map(|it| it.node)
        };
        let successors: Vec<_> =
            self.map.shards.values().filter(is_leaving).filter_map(successor).collect();
        successors.iter().for_each(|node| self.map.begin_succession(*node, false));
        !successors.is_empty()
    }

    /// Returns the shards that are to have slots.
    fn choose_shards(&mut self) -> Vec<u64> {
        let wanted = self.plan.shards as usize;
        let may_stay =
            |it: &&Shard| !it.slot_bounds.is_empty() && !self.plan.leaving.contains(&it.primary);
        let mut present: Vec<_> = self.map.shards.values().filter(may_stay).collect();
        let size = self.plan.replicas as usize + 1;
        present
            .sort_by_key(|it| Reverse((self.members(it.id).count().min(size), it.slots().len())));
        let mut shards: Vec<u64> = present.iter().take(wanted).map(|shard| shard.id).collect();
        while shards.len() < wanted {
            let primaries = || shards.iter().filter_map(|id| self.map.primary_of(*id));
            let is_replica = |server: &Server| self.map.shard_led_by(server.node).is_none();
            let cost = |it: &&Server| (neighbours(it, primaries()), is_replica(it), it.node);
            let spare = self.spare_servers(&shards).into_iter().min_by_key(cost);
            // Without any other, a replica of a leaving primary must take its slots.
            let spare = spare.or(self.staying().find(|it| is_replica(it) && shards.is_empty()));
            let Some(node) = spare.map(|server| server.node) else { break };
            let own = self.map.shard_led_by(node).map(|shard| shard.id);
            shards.push(own.unwrap_or_else(|| self.map.give_own_shard(node)));
        }
        shards
    }

    /// The servers that no shard needs: those without slots, and replicas beyond the plan.
    fn spare_servers(&self, shards: &[u64]) -> Vec<&Server> {
        let is_spare = |server: &&Server| {
            let Some(shard) = self.map.shards.get(&server.shard) else { return false };
            if shard.holds_back(server.node) {
                return false;
            }
            if !shards.contains(&shard.id) {
                let keeps_keys = self.map.primary_of(shard.id).is_some_and(|it| it.keeps_keys);
                return shard.slot_bounds.is_empty() && !keeps_keys;
            }
            let replicas = self.members(shard.id).filter(|it| it.node != shard.primary);
            // The shard keeps the replicas that have its data.
            let mut replicas: Vec<&Server> = replicas.collect();
            replicas.sort_by_key(|it| !shard.candidates.contains(&it.node));
            replicas.iter().skip(self.plan.replicas as usize).any(|it| it.node == server.node)
        };
        self.staying().filter(is_spare).collect()
    }

    fn place_replicas(&mut self, shards: &[u64]) {
        let mut placed = Vec::new();
        while let Some((node, shard)) = self.next_replica(shards) {
            self.map.attach(node, shard);
            placed.push(node);
        }
        // The first choices may have left the last shard only a server of its own zone.
        for one in &placed {
            for other in &placed {
                self.exchange_if_better(*one, *other);
            }
        }
    }

    /// A spare server for the smallest shard. Shards differ by at most one in the end.
    fn next_replica(&self, shards: &[u64]) -> Option<(NodeId, u64)> {
        let size = |shard| self.members(shard).count();
        let shard = shards.iter().copied().min_by_key(|shard| size(*shard))?;
        let mut spare = self.spare_servers(shards);
        spare.retain(|it| !shards.contains(&it.shard) || size(it.shard) > size(shard) + 1);
        let cost = |it: &&Server| (neighbours(it, self.members(shard)), weight(it.node, shard));
        Some((spare.into_iter().min_by_key(cost)?.node, shard))
    }

    fn exchange_if_better(&mut self, one: NodeId, other: NodeId) {
        let [Some(one), Some(other)] =
            [one, other].map(|node| self.map.servers.get(&node).cloned())
        else {
            return;
        };
        let in_place_of = |server: &Server, replaced: &Server| {
            neighbours(server, self.members(replaced.shard).filter(|it| it.node != replaced.node))
        };
        let before = in_place_of(&one, &one) + in_place_of(&other, &other);
        if in_place_of(&one, &other) + in_place_of(&other, &one) < before {
            self.map.attach(one.node, other.shard);
            self.map.attach(other.node, one.shard);
        }
    }

    fn spread_slots(&mut self, shards: &[u64]) {
        let owners = View::owners_in(self.map);
        let free = self.map.free_slots();
        for (shard, gained) in gains(&owners, shards) {
            self.map.add_moves(&gained, shard);
            self.map.shards.entry(shard).and_modify(|shard| shard.add_slots(&(&gained & &free)));
        }
    }
}

/// How many of the others are in the zone of a server. Without a zone, the host is one.
fn neighbours<'s>(server: &Server, others: impl Iterator<Item = &'s Server>) -> usize {
    fn zone(server: &Server) -> &str {
        let profile = server.profile();
        if profile.zone.is_empty() { &profile.host } else { &profile.zone }
    }
    others.filter(|other| zone(other) == zone(server)).count()
}

/// The slots that each shard must get, so that all have the same number.
fn gains(owners: &[u64], shards: &[u64]) -> BTreeMap<u64, SlotSet> {
    let mut surplus: BTreeMap<u64, isize> = BTreeMap::new();
    owners.iter().for_each(|owner| *surplus.entry(*owner).or_default() += 1);
    let mut largest_first = shards.to_vec();
    largest_first.sort_by_key(|shard| Reverse(surplus.get(shard).copied()));
    for (rank, shard) in largest_first.iter().enumerate() {
        let share = SLOTS / shards.len() + usize::from(rank < SLOTS % shards.len());
        *surplus.entry(*shard).or_default() -= share.cast_signed();
    }

    let blocks = 0..SLOTS / BLOCK_SLOTS;
    let mut pairs: Vec<_> =
        blocks.flat_map(|block| shards.iter().map(move |it| (block, *it))).collect();
    pairs.sort_by_key(|(block, shard)| weight(*block as u64, *shard));
    let mut taken = SlotSet::default();
    let mut gains: BTreeMap<u64, SlotSet> = BTreeMap::new();
    for (block, shard) in pairs {
        for (slot, owner) in owners.iter().enumerate().skip(block * BLOCK_SLOTS).take(BLOCK_SLOTS) {
            if surplus[&shard] < 0 && surplus[owner] > 0 && taken.insert(slot as Slot) {
                surplus.entry(shard).and_modify(|it| *it += 1);
                surplus.entry(*owner).and_modify(|it| *it -= 1);
                gains.entry(shard).or_default().insert(slot as Slot);
            }
        }
    }
    gains
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leader::orders;
    use crate::wire::Profile;
    use crate::wire::request::Order;

    fn add_servers(map: &mut SlotMap, zones: &str) {
        for zone in zones.chars() {
            let node = map.servers.len() as u64 + 1;
            let profile = Some(Profile { zone: zone.into(), ..Profile::default() });
            map.servers.insert(node, Server { node, profile, ..Server::default() });
            map.give_own_shard(node);
            map.voters.push(node);
        }
    }

    /// Plays the servers' part. Returns how many slots have moved.
    fn rebalance(map: &mut SlotMap, replicas: u32, leaving: &[NodeId]) -> usize {
        let plan = Plan { replicas, leaving: leaving.to_vec(), shards: 0 };
        orders::apply(map, 1, Order::Rebalance(plan)).unwrap();
        let mut moved = 0;
        for _ in 0..10 {
            advance(map);
            for it in map.moves.clone() {
                moved += it.slots().len();
                orders::apply(map, 1, Order::Switch(it.current_attempt())).unwrap();
            }
            for mut shard in map.shards.clone().into_values() {
                shard.candidates = map.replicas_of(&shard).map(|it| it.node).collect();
                map.shards.insert(shard.id, shard.clone());
                shard.succession.iter().for_each(|it| map.promote(it.successor));
            }
        }
        assert_eq!(map.plan, None);
        assert_eq!(map.assigned().len(), SLOTS);
        moved
    }

    /// For each shard with slots: their number, and the zones of the members that stay.
    fn shape(map: &SlotMap, leaving: &[NodeId]) -> Vec<(usize, String)> {
        let describe = |shard: &Shard| {
            let members = map.servers.values().filter(|it| it.shard == shard.id);
            let staying = members.filter(|it| !leaving.contains(&it.node));
            (shard.slots().len(), staying.map(|it| it.profile().zone.clone()).collect())
        };
        map.shards.values().filter(|it| !it.slot_bounds.is_empty()).map(describe).collect()
    }

    #[test]
    fn the_members_of_a_shard_lie_in_different_zones() {
        for zones in ["aabbcc", "abcabc", "aaabbb", "ccbbaa", "abababab", "aabbccdd"] {
            let mut map = SlotMap::default();
            add_servers(&mut map, zones);
            assert_eq!(rebalance(&mut map, 1, &[]), 0);
            let shape = shape(&map, &[]);
            assert_eq!(shape.len(), zones.len() / 2);
            for (slots, zones) in &shape {
                assert!(slots.abs_diff(SLOTS / shape.len()) <= 1, "{shape:?}");
                assert!(zones.len() == 2 && zones[..1] != zones[1..], "{shape:?}");
            }
        }
    }

    #[test]
    fn a_new_shard_takes_only_its_share() {
        let mut map = SlotMap::default();
        add_servers(&mut map, "abcabc");
        rebalance(&mut map, 1, &[]);
        assert_eq!(rebalance(&mut map, 1, &[]), 0);
        add_servers(&mut map, "ab");
        assert_eq!(rebalance(&mut map, 1, &[]), SLOTS / 4);
        assert!(
            shape(&map, &[]).iter().all(|(slots, zones)| *slots == SLOTS / 4 && zones.len() == 2)
        );
    }

    #[test]
    fn a_successor_that_has_not_caught_up_is_not_chosen_again_at_once() {
        let mut map = SlotMap::default();
        add_servers(&mut map, "abab");
        rebalance(&mut map, 1, &[]);
        map.plan = Some(Plan { replicas: 1, leaving: vec![1], shards: 1 });
        advance(&mut map);
        let succession = map.shard_led_by(1).unwrap().succession.unwrap();
        orders::apply(&mut map, 1, Order::CancelSuccession(succession.id)).unwrap();
        advance(&mut map);
        assert_eq!(map.shard_led_by(1).unwrap().succession, None);
    }

    #[test]
    fn shards_become_fewer_only_if_the_order_names_that() {
        let mut map = SlotMap::default();
        add_servers(&mut map, "abcabc");
        rebalance(&mut map, 1, &[]);
        let count = |map: &SlotMap, replicas, leaving: &[NodeId], shards| {
            count_shards(map, &Plan { replicas, leaving: leaving.to_vec(), shards }).ok()
        };
        assert_eq!(count(&map, 2, &[], 0), None);
        assert_eq!(count(&map, 2, &[], 2), Some(2));
        assert_eq!(count(&map, 1, &[6, 6], 0), None);
        assert_eq!(count(&map, 1, &[5, 6], 0), Some(2));
        assert_eq!(count(&map, 1, &[], u32::MAX), None);
        map.servers.get_mut(&4).unwrap().is_failed = true;
        assert_eq!(count(&map, 1, &[], 0), None);
        assert_eq!(count(&map, 1, &[5, 6], 0), None);
        assert_eq!(count(&map, 1, &[], 2), Some(2));
    }

    #[test]
    fn a_plan_waits_for_a_server_that_fails_and_ends_if_that_is_forgotten() {
        let mut map = SlotMap::default();
        add_servers(&mut map, "abcabc");
        rebalance(&mut map, 1, &[]);
        let plan = Plan { replicas: 1, ..Plan::default() };
        orders::apply(&mut map, 1, Order::Rebalance(plan)).unwrap();
        map.servers.get_mut(&6).unwrap().is_failed = true;
        advance(&mut map);
        assert!(map.plan.is_some() && map.moves.is_empty());
        map.remove(6);
        advance(&mut map);
        assert!(map.plan.is_none() && map.moves.is_empty());
    }

    #[test]
    fn any_two_servers_can_leave() {
        let mut full = SlotMap::default();
        add_servers(&mut full, "abcabcab");
        rebalance(&mut full, 1, &[]);
        for leaving in (1..=8).flat_map(|one| (one + 1..=8).map(move |other| [one, other])) {
            let mut map = full.clone();
            assert_eq!(rebalance(&mut map, 1, &leaving), SLOTS / 4, "{leaving:?}");
            let shape = shape(&map, &leaving);
            assert!(shape.len() == 3 && shape.iter().all(|(_, it)| it.len() == 2), "{shape:?}");
            let has_slots = |it| map.shard_led_by(it).is_some_and(|it| !it.slot_bounds.is_empty());
            assert!(!leaving.into_iter().any(has_slots));
        }
    }
}
