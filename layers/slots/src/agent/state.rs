//! [`State`]: the map, what this server holds back, and the [`View`] that follows from both.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::Cluster;

use super::{Agent, Kept};
use crate::wire::{Attempt, Proposal, Server, Shard, SlotMap};
use crate::{NodeId, SlotSet, View, lock};

/// Commands wait for a slot at least this long. A succession may take that.
pub(super) const HOLD_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct State {
    cluster: Bytes,
    node: NodeId,
    run_id: u64,
    map: Arc<SlotMap>,
    owners: Arc<[u64]>,
    /// The leader has heard this run of the server. Until then the map may be outdated.
    pub(super) is_admitted: bool,
    /// Why the leader does not take this server's reports.
    pub(super) refusal: Option<String>,
    /// The term in which the store takes writes.
    pub(super) leads_in: Option<u64>,
    /// The last term in which replicas were required.
    pub(super) requires_in: Option<u64>,
    /// The attempts that may switch at any moment. Their slots are held until the map tells.
    pub(super) switching: Vec<Attempt>,
    pub(super) purging: SlotSet,
    /// The slots whose keys are here although other shards own them.
    pub(super) litter: SlotSet,
    pub(super) kept: Kept,
    /// The slots that have arrived, and that the store has yet to record as owned.
    pub(super) unrecorded: SlotSet,
    /// The server is about to leave its cluster, or to end.
    pub(super) is_suspended: bool,
    /// The Raft group has shut this server out. The map that says why may not have arrived.
    is_removed: bool,
    pub(super) proposal: Option<Proposal>,
}

impl State {
    /// The shard that this server is to lead.
    pub(super) fn led_shard(&self) -> Option<&Shard> {
        self.map
            .shard_led_by(self.node)
            .filter(|shard| self.is_in_charge() && !shard.is_primary_stale)
    }

    /// Whether the map speaks of this process, and not of another one with its identity.
    pub(super) fn is_in_charge(&self) -> bool {
        let is_own = |server: &Server| server.run_id == 0 || server.run_id == self.run_id;
        self.is_admitted && self.map.servers.get(&self.node).is_none_or(is_own)
    }

    fn view_after(&self, before: &View, now: Duration) -> View {
        let map = &self.map;
        let led = map.shard_led_by(self.node);
        let owned = led.map(Shard::slots).unwrap_or_default();
        let is_serving = |shard: &&Shard| {
            self.leads_in == Some(shard.term) && shard.succession.is_none() && !self.is_suspended
        };
        let switching = self.switching.iter().filter_map(|attempt| map.move_of(*attempt));
        let unready = &(&self.purging | &self.unrecorded) & &owned;
        let mut held = switching.fold(unready, |held, it| &held | &it.slots());
        let is_serving = self.led_shard().filter(is_serving).is_some();
        if !is_serving {
            held = &held | &owned;
        }
        // The old primary may send clients here before this server has learnt of its promotion.
        let is_next = |shard: &&Shard| {
            shard.succession.is_some_and(|it| it.successor == self.node && !it.is_forced)
        };
        if let Some(shard) = map.shard_of(self.node).filter(is_next) {
            held = &held | &shard.slots();
        }

        let term = |map: &SlotMap, node| map.shard_led_by(node).map(|shard| shard.term);
        let has_lost = !(&before.served - &owned).is_empty()
            || term(&before.map, before.node).is_some_and(|it| term(map, self.node) != Some(it));
        let timeout = map.servers.get(&self.node).map(|it| it.profile().timeout());
        let hold_time = timeout.unwrap_or_default().max(HOLD_TIME);
        let is_held_anew = !before.holds_any || !(&held - &before.held).is_empty();
        let assigned = map.assigned();
        View {
            map: Arc::clone(map),
            node: self.node,
            cluster: self.cluster.iter().map(|byte| format!("{byte:02x}")).collect(),
            foreign: &assigned - &map.shard_of(self.node).map(Shard::slots).unwrap_or_default(),
            is_covered: &assigned - &map.failed_slots() == SlotSet::all(),
            is_serving,
            serial: before.serial + 1,
            served: &owned - &held,
            holds_any: !held.is_empty() || led.is_some() && !is_serving,
            held,
            held_until: if is_held_anew { now + hold_time } else { before.held_until },
            is_forgotten: self.is_removed || map.forgotten.contains_key(&self.node),
            tenure: before.tenure + u64::from(has_lost),
            owners: Arc::clone(&self.owners),
        }
    }
}

impl Agent {
    /// How many slots of other shards still have keys here.
    pub fn slots_to_purge(&self) -> usize {
        lock(&self.state).litter.len()
    }

    /// Why the leader does not take this server's reports.
    pub fn refusal(&self) -> Option<String> {
        lock(&self.state).refusal.clone()
    }

    pub(super) fn map(&self) -> Arc<SlotMap> {
        Arc::clone(&lock(&self.state).map)
    }

    /// Changes the state, and shows the view that follows.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let outcome = change(&mut state);
        self.gate.show(state.view_after(&self.gate.view(), self.now()));
        outcome
    }

    /// Begins in a cluster, with a map that may be outdated.
    pub(super) fn begin_in(&self, cluster: &Cluster, map: SlotMap) {
        self.change(|state| {
            *state = State {
                cluster: cluster.cluster_id(),
                node: cluster.id(),
                run_id: self.run_id,
                owners: View::owners_in(&map),
                map: Arc::new(map),
                ..State::default()
            };
        });
        let now = self.now();
        self.gate.set_lease(now, Duration::ZERO, now + HOLD_TIME);
    }

    /// Stops serving until the next [`begin_in`](Self::begin_in).
    pub(super) fn suspend(&self) {
        self.change(|state| {
            state.is_suspended = true;
            state.is_admitted = false;
        });
    }

    pub(super) async fn note_removal(&self, cluster: &Cluster) {
        cluster.retired().await;
        self.change(|state| state.is_removed = cluster.is_removed());
    }

    /// Takes a map of this cluster, if it is newer.
    pub(super) fn adopt(&self, cluster: &Cluster, map: SlotMap) {
        let is_newer =
            |state: &State| state.cluster == cluster.cluster_id() && map.epoch > state.map.epoch;
        // A new group may note its voters before its first server, and clients need that one.
        if map.servers.is_empty() || !is_newer(&lock(&self.state)) {
            return;
        }
        let node = cluster.id();
        let before = self.map();
        let standing = |map: &SlotMap| {
            let run = map.servers.get(&node).map(|server| server.run);
            let is_stale = map.shard_led_by(node).is_some_and(|shard| shard.is_primary_stale);
            (run, is_stale, map.shard_of(node).is_some_and(|shard| shard.unchecked.contains(&node)))
        };
        if let Some(why) = map.obstacle_of(node).filter(|it| before.obstacle_of(node) != Some(it)) {
            tracing::warn!(why, "the server waits");
        }
        if standing(&before) != standing(&map) || map.releases.iter().any(|it| it.node == node) {
            self.wants_report.notify_one();
        }
        self.change(|state| {
            if is_newer(state) {
                if !state.switching.is_empty() {
                    let owned = |map: &SlotMap| {
                        map.shard_led_by(node).map(Shard::slots).unwrap_or_default()
                    };
                    state.unrecorded = &state.unrecorded | &(&owned(&map) - &owned(&state.map));
                }
                state.switching.retain(|attempt| map.move_of(*attempt).is_some());
                state.owners = View::owners_in(&map);
                state.map = Arc::new(map.clone());
            }
        });
    }
}
