//! [`Duties`]: the nodes of a large cluster that work on timestamps, and lead fewer ranges for it.
//!
//! The controller keeps them in the metadata. They only steer load: any node answers as a gatherer.

use ferrokit_cluster::wire::MapChange;
use ferrokit_cluster::wire::member::State;
use ferrokit_cluster::{Catalog, Condition, Liveness, NodeId};

use super::wire::Duties;

const KEY: &[u8] = b"duties";
/// In a smaller cluster, all nodes ask the coordinator.
const LARGE_NODES: usize = 12;
/// The work on ranges that a node with a duty should get, in percent of another node's.
const GATHERER_CAPACITY: u64 = 80;
const COORDINATOR_CAPACITY: u64 = 60;

#[cfg(test)]
thread_local! {
    /// Lets a simulation have gatherers with few nodes.
    pub(super) static LARGE: std::cell::Cell<usize> = const { std::cell::Cell::new(LARGE_NODES) };
}

pub(super) fn is_large(liveness: &Liveness) -> bool {
    #[cfg(test)]
    if liveness.len() >= LARGE.get() {
        return true;
    }
    liveness.len() >= LARGE_NODES
}

impl Duties {
    pub(super) fn of(catalog: &Catalog) -> Self {
        catalog.get(KEY).unwrap_or_default()
    }

    /// With the square root of the nodes as gatherers, each has as many callers as the coordinator.
    /// A gatherer keeps its duty while it is alive.
    pub(super) fn assign(
        catalog: &Catalog,
        liveness: &Liveness,
        coordinators: Vec<NodeId>,
    ) -> Option<MapChange> {
        let known = Self::of(catalog);
        if !is_large(liveness) {
            return (known != Self::default()).then(|| MapChange::remove(KEY));
        }
        let active = catalog.members().into_iter().filter(|it| it.state() == State::Active);
        let mut gatherers: Vec<_> = active.map(|member| member.id).collect();
        gatherers.retain(|node| liveness.get(node).is_some_and(|it| *it != Condition::Dead));
        gatherers
            .sort_by_key(|node| (coordinators.contains(node), !known.gatherers.contains(node)));
        gatherers.truncate(liveness.len().isqrt());
        gatherers.sort_unstable();
        let duties = Self { gatherers, coordinators };
        (duties != known).then(|| MapChange::put(KEY, &duties))
    }

    /// A gatherer serves itself, and the other `nodes` take the gatherers in turn.
    pub(super) fn gatherer_of(&self, node: NodeId, nodes: &[NodeId]) -> Option<NodeId> {
        if self.gatherers.contains(&node) {
            return Some(node);
        }
        let others = nodes.iter().filter(|it| !self.gatherers.contains(it));
        let mut pairs = others.zip(self.gatherers.iter().cycle());
        pairs.find(|(other, _)| **other == node).map(|(_, gatherer)| *gatherer)
    }

    pub(super) fn capacity_percent(&self, node: NodeId) -> u64 {
        if self.coordinators.contains(&node) {
            COORDINATOR_CAPACITY
        } else if self.gatherers.contains(&node) {
            GATHERER_CAPACITY
        } else {
            100
        }
    }
}
