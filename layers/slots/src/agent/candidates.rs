//! Which replicas may take over. The primary proposes them, as Kafka's leader does its in-sync
//! replicas.
//!
//! Every candidate has all writes that count as replicated. So a replica is *required* for that
//! before it is proposed, and until no map can name it any more.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::timeout;

use super::Agent;
use crate::wire::{Proposal, Shard};
use crate::{Follower, NodeId, View, lock};

const PERIOD: Duration = Duration::from_millis(20);
/// While all replicas are candidates.
const SETTLED_PERIOD: Duration = Duration::from_secs(1);
/// A replica sends a heartbeat twice a second.
const ABSENCE_MIN: Duration = Duration::from_secs(2);
/// With so long between two calls of the roll, this process has stood still.
const STANDSTILL_TIME: Duration = Duration::from_millis(1500);
const ABSENCES_PER_TIMEOUT: u32 = 4;

/// What a primary knows of its replicas in one term.
#[derive(Default)]
struct Roll {
    term: u64,
    /// When each replica was last heard, or first missed.
    heard: BTreeMap<NodeId, Duration>,
    /// The run of each replica, and when it was first seen after a restart.
    runs: BTreeMap<NodeId, (u64, Duration)>,
    called_at: Duration,
    /// The end of the last standstill, for which no replica is to blame.
    resumed_at: Duration,
    /// Required replicas that are no candidates yet, each with the offset that it must reach.
    joining: BTreeMap<NodeId, u64>,
    /// All that were proposed in place of this version. Any of these proposals may still arrive.
    proposed: BTreeSet<NodeId>,
    version: u64,
}

impl Agent {
    /// Requires the candidates of the map, and these replicas.
    pub(super) fn require_candidates(&self, further: &[NodeId]) {
        let view = self.gate.view();
        let candidates = view.shard().map(|shard| shard.candidates.as_slice()).unwrap_or_default();
        #[cfg(test)]
        let candidates = crate::simulation::planted::required(candidates);
        self.data.require([candidates, further].concat());
    }

    pub(super) async fn keep_candidates(&self) {
        let mut views = self.gate.subscribe();
        let mut roll = Roll::default();
        loop {
            let view = views.borrow_and_update().clone();
            let leads_in = lock(&self.state).leads_in;
            let shard = view.shard().filter(|shard| leads_in == Some(shard.term));
            let period = match shard {
                Some(shard)
                    if view.map.replicas_of(shard).next().is_some() || !roll.heard.is_empty() =>
                {
                    self.call_roll(&view, shard, &mut roll);
                    if view.map.is_caught_up(shard) { SETTLED_PERIOD } else { PERIOD }
                }
                _ => Duration::MAX,
            };
            _ = timeout(period, views.changed()).await;
        }
    }

    fn call_roll(&self, view: &View, shard: &Shard, roll: &mut Roll) {
        if roll.term != shard.term {
            *roll = Roll { term: shard.term, ..Roll::default() };
        }
        if roll.version != shard.candidates_version {
            roll.version = shard.candidates_version;
            roll.proposed.clear();
        }
        let present = self.present_replicas(view, shard, roll);
        roll.joining.retain(|node, _| present.contains(node) && !shard.candidates.contains(node));

        let followers = self.current_followers(view, shard, roll);
        let is_new =
            |node: &NodeId| !shard.candidates.contains(node) && !roll.joining.contains_key(node);
        let connected = followers.iter().map(|follower| follower.node);
        let new: Vec<NodeId> =
            connected.filter(|node| present.contains(node) && is_new(node)).collect();
        let required = roll.joining.keys().chain(&roll.proposed).chain(&new);
        self.require_candidates(&required.copied().collect::<Vec<_>>());
        // After they are required, so that no write that counts as replicated lies beyond.
        let offset = self.data.offset();
        roll.joining.extend(new.iter().map(|node| (*node, offset)));

        let has_caught_up = |node: &NodeId| {
            let wanted = roll.joining.get(node);
            followers.iter().any(|it| it.node == *node && wanted.is_some_and(|at| it.offset >= *at))
        };
        let is_fit = |node: &NodeId| shard.candidates.contains(node) || has_caught_up(node);
        let candidates: Vec<NodeId> = present.into_iter().filter(is_fit).collect();
        let is_needed = candidates != shard.candidates || !roll.proposed.is_empty();
        roll.proposed.extend(candidates.iter().filter(|node| !shard.candidates.contains(node)));
        let proposal =
            is_needed.then_some(Proposal { candidates_version: roll.version, candidates });
        let before = std::mem::replace(&mut lock(&self.state).proposal, proposal.clone());
        if proposal.is_some() && proposal != before {
            self.wants_report.notify_one();
        }
    }

    /// Leaves out the connections of earlier runs. A replica may have lost what those acknowledged.
    fn current_followers(&self, view: &View, shard: &Shard, roll: &mut Roll) -> Vec<Follower> {
        let now = self.now();
        let before = std::mem::take(&mut roll.runs);
        for replica in view.map.replicas_of(shard) {
            let since = match before.get(&replica.node) {
                Some((run, _)) if *run != replica.run => now,
                Some((_, since)) => *since,
                None => Duration::ZERO,
            };
            roll.runs.insert(replica.node, (replica.run, since));
        }
        let mut followers = self.data.followers();
        followers.retain(|it| {
            roll.runs
                .get(&it.node)
                .is_some_and(|(_, since)| now.saturating_sub(it.silence) >= *since)
        });
        followers
    }

    /// The replicas that have not been missed for too long, in rising order.
    fn present_replicas(&self, view: &View, shard: &Shard, roll: &mut Roll) -> Vec<NodeId> {
        let now = self.now();
        let timeout = view.server().map(|server| server.profile().timeout()).unwrap_or_default();
        let absence_max = (timeout / ABSENCES_PER_TIMEOUT).max(ABSENCE_MIN);
        if now >= std::mem::replace(&mut roll.called_at, now) + STANDSTILL_TIME {
            roll.resumed_at = now;
        }
        let replicas: Vec<NodeId> = view.map.replicas_of(shard).map(|it| it.node).collect();
        roll.heard.retain(|node, _| replicas.contains(node));
        for follower in self.data.followers().iter().filter(|it| replicas.contains(&it.node)) {
            roll.heard.insert(follower.node, now.saturating_sub(follower.silence));
        }
        let is_present = |node: &NodeId| {
            let heard = *roll.heard.entry(*node).or_insert(now);
            now < heard.max(roll.resumed_at) + absence_max
        };
        replicas.into_iter().filter(is_present).collect()
    }
}
