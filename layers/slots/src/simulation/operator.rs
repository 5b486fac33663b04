//! The commands that an operator sends without waiting for their answers.

use std::sync::Arc;

use super::clients::BLOCK_SLOTS;
use super::world::World;
use crate::wire::Move;
use crate::wire::request::Order;
use crate::{Agent, SLOTS};

const MOVES_AT_ONCE: usize = 2;

impl World {
    pub(super) fn has_open_commands(&self) -> bool {
        self.processes().any(|(_, process)| process.has_open_commands())
    }

    /// The replicas that keep writes which their primary lacks.
    pub(super) fn diverged(&self) -> Vec<usize> {
        let map = self.map();
        let has_diverged = |host: &usize| {
            let node = self.view(*host).node;
            map.shard_of(node).is_some_and(|shard| shard.diverged.contains(&node))
        };
        self.processes().map(|(host, _)| host).filter(has_diverged).collect()
    }

    /// Tells them to drop those writes. After a power cut, no client has waited for any.
    pub(super) fn release_diverged(&self) {
        for host in self.diverged() {
            if let Some(shard) = self.view(host).shard() {
                send_order(self, host, Order::Replicate(shard.primary));
            }
        }
    }
}

pub(super) fn move_slots(world: &World) {
    let World { dice, hosts, .. } = world;
    let map = world.map();
    if map.plan.is_some() || map.moves.len() >= MOVES_AT_ONCE {
        return;
    }
    let first = (dice.below(SLOTS / BLOCK_SLOTS) * BLOCK_SLOTS) as u32;
    let slot_bounds = vec![first, first + BLOCK_SLOTS as u32 - 1];
    let to = dice.pick(&map.shards.keys().copied().collect::<Vec<_>>()).unwrap_or_default();
    let order = Order::MoveSlots(Move { to, slot_bounds, ..Move::default() });
    send_order(world, dice.below(hosts.len()), order);
}

/// The operator does not wait for the answer. Under faults, any is possible.
pub(super) fn send<T: 'static>(
    world: &World,
    host: usize,
    command: impl AsyncFnOnce(Arc<Agent>) -> T + 'static,
) {
    if let Some(process) = &world.hosts[host].process {
        let agent = Arc::clone(&process.agent);
        process.spawn(async move { command(agent).await });
    }
}

pub(super) fn send_order(world: &World, host: usize, order: Order) {
    send(world, host, async |agent| agent.order(order).await);
}
