//! What must hold at every step, and what must come about once the faults have ended.

use std::sync::Weak;

use super::clients::used_slots;
use super::model::Model;
use super::store::slot_of;
use super::world::{Outcome, World};
use crate::wire::SlotMap;
use crate::{Intent, Route, SLOTS, Slot, View, lock};

pub(super) fn ensure(holds: bool, otherwise: impl Into<String>) -> Outcome {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

impl Model {
    /// The slots for which a new command, or one that runs, would be executed and answered now.
    fn answered_slots(&self) -> Vec<Slot> {
        let now = self.now();
        let mut slots = Vec::new();
        let mut add = |view: &View| {
            if self.gate.confirms(view.tenure(), now) == Some(true) {
                let is_here =
                    |slot: &Slot| self.gate.route(view, *slot, Intent::Primary, now) == Route::Here;
                slots.extend(used_slots().filter(is_here));
            }
        };
        let newest = self.gate.view();
        add(&newest);
        let passes = lock(&self.passes);
        passes
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|it| it.serial != newest.serial)
            .for_each(|it| add(&it));
        slots
    }
}

impl World {
    /// A paused server counts too: it could wake now.
    pub(super) fn check_single_owners(&self) -> Outcome {
        let mut owners = std::collections::BTreeMap::new();
        for (host, process) in self.processes() {
            for slot in process.model.answered_slots() {
                if let Some(other) = owners.insert(slot, host).filter(|other| *other != host) {
                    return Err(format!("slot {slot} has two servers: n{other} and n{host}"));
                }
            }
        }
        Ok(())
    }

    pub(super) fn await_one_cluster(&mut self) -> Outcome {
        self.until(|world| {
            let count = world.processes().count();
            let views: Vec<_> = world.processes().map(|(host, _)| world.view(host)).collect();
            let is_whole = views
                .iter()
                .all(|it| it.map.servers.len() == count && it.cluster == views[0].cluster);
            ensure(is_whole, "the servers are not in one cluster")
        })
    }

    /// Waits until the cluster is whole and idle. Then its primaries must have what was promised.
    pub(super) fn settle(&mut self) -> Outcome {
        let were_resting = std::mem::replace(&mut lock(&self.ledger).are_clients_resting, true);
        self.until(|world| {
            world.check_whole()?;
            world.check_idle()
        })?;
        let mut ledger = lock(&self.ledger);
        ledger.are_clients_resting = were_resting;
        for primary in self.shards().iter().map(|members| members[0]) {
            let model = &self.process(primary).model;
            for slot in model.answered_slots() {
                ledger.audit(slot, &model.state.borrow().store.keys)?;
            }
        }
        Ok(())
    }

    /// All servers are up and have a lease, and all replicas are candidates that follow.
    pub(super) fn check_whole(&self) -> Outcome {
        let map = self.map();
        ensure(map.plan.is_none(), "a rebalancing is under way")?;
        ensure(map.assigned().len() == SLOTS, "slots have no owner")?;
        ensure(map.servers.len() == self.processes().count(), "a server is missing")?;
        for (host, process) in self.processes() {
            let model = &process.model;
            let view = self.view(host);
            let shard = map.shard_of(view.node).ok_or(format!("n{host} has no shard"))?;
            ensure(model.gate.has_lease(model.now()), format!("n{host} has no lease"))?;
            ensure(!map.is_failed(view.node), format!("n{host} has failed"))?;
            ensure(shard.succession.is_none(), format!("n{host} is in a failover"))?;
            let state = model.state.borrow();
            let does_duty = match shard.primary == view.node {
                true => view.is_serving && state.seat == Some(shard.term),
                false => {
                    let follows = state.store.is_copy && state.followed == shard.term;
                    follows && shard.candidates.contains(&view.node)
                }
            };
            ensure(does_duty, format!("n{host} has not taken up its duty"))?;
        }
        Ok(())
    }

    /// Each key is in the shard of its slot, on all its servers, and nowhere else.
    fn check_idle(&self) -> Outcome {
        let map: &SlotMap = &self.map();
        ensure(map.moves.is_empty(), "slots are moving")?;
        for (host, process) in self.processes() {
            let view = self.view(host);
            ensure(*view.map == *map, format!("n{host} has another map"))?;
            ensure(!view.holds_any, format!("n{host} holds slots back"))?;
            let keys = &process.model.state.borrow().store.keys;
            let has_litter = keys.iter().any(|key| view.foreign.contains(slot_of(*key)));
            ensure(!has_litter, format!("n{host} has keys of other shards"))?;
            ensure(process.agent.slots_to_purge() == 0, format!("n{host} has slots to purge"))?;
        }
        for members in self.shards() {
            let state = |host: usize| self.process(host).model.state.borrow();
            let differs = |host: &&usize| state(**host).store.keys != state(members[0]).store.keys;
            if let Some(host) = members.iter().find(differs) {
                return Err(format!("n{host} has other keys than its primary"));
            }
        }
        Ok(())
    }
}
