//! Servers that are silent: they are marked, and their shards get other primaries.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use ferrokit_cluster::Lane;
use ferrokit_cluster::wire::member::State;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::{Leader, copies, rebalancing};
use crate::wire::call::Subject;
use crate::wire::{Call, Progress, Reply, Shard, decode, encode};
use crate::{MapError, NodeId, lock};

/// A candidate that takes longer to tell its progress is passed over.
const POLL_TIME: Duration = Duration::from_millis(500);
/// How often a shard without a primary looks for one.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const REVIEW_PERIOD_MAX: Duration = Duration::from_secs(5);
/// A node that has joined the Raft group, and has no place in the map after this time, is removed.
const ADMISSION_TIME: Duration = Duration::from_secs(60);

type Deadlines = BTreeMap<NodeId, Instant>;

fn has_expired(deadlines: &Deadlines, node: NodeId, now: Instant) -> bool {
    deadlines.get(&node).is_none_or(|deadline| *deadline <= now)
}

/// Whether a shard's primary serves nothing, and should be replaced.
fn is_vacant(shard: &Shard, deadlines: &Deadlines, now: Instant) -> bool {
    shard.is_primary_stale || has_expired(deadlines, shard.primary, now)
}

/// Answers count only for the shards that were vacant, for the same reason, when they were asked for.
fn terms_of_vacant(state: &super::State, now: Instant) -> Vec<(u64, bool)> {
    let vacant = state.map.shards.values().filter(|it| is_vacant(it, &state.deadlines, now));
    vacant.map(|shard| (shard.term, shard.is_primary_stale)).collect()
}

impl Leader {
    pub(super) async fn review_for_ever(&self) -> Result<Infallible, MapError> {
        let mut strangers = Deadlines::new();
        loop {
            let is_waiting = self.review().await?;
            self.dismiss_strangers(&mut strangers);
            let now = Instant::now();
            let pause = if is_waiting { RETRY_PAUSE } else { REVIEW_PERIOD_MAX };
            let next = {
                let state = lock(&self.state);
                let pending =
                    state.deadlines.iter().filter(|(node, _)| !state.map.is_failed(**node));
                pending.map(|(_, deadline)| *deadline).fold(now + pause, Instant::min)
            };
            _ = timeout_at(next, self.has_changed.notified()).await;
        }
    }

    /// Returns whether a shard still waits for one of its candidates, or the Raft group for a member.
    async fn review(&self) -> Result<bool, MapError> {
        let began = Instant::now();
        let terms = terms_of_vacant(&lock(&self.state), began);
        let asked: Vec<NodeId> = {
            let state = lock(&self.state);
            let vacant =
                state.map.shards.values().filter(|it| is_vacant(it, &state.deadlines, began));
            let to_ask = |shard: &Shard| match shard.is_primary_stale {
                true => state.map.replicas_of(shard).map(|replica| replica.node).collect(),
                false => shard.candidates.clone(),
            };
            vacant.flat_map(to_ask).collect()
        };
        let answers = join_all(asked.iter().map(|node| self.progress_of(*node))).await;
        let answers =
            asked.iter().zip(answers).filter_map(|(node, it)| Some((*node, it?))).collect();
        let voters = self.session.voters();
        let decision = self.decide(u64::MAX, |map, deadlines| {
            voters.into_iter().for_each(|voters| map.voters = voters);
            deadlines.retain(|node, _| map.servers.contains_key(node));
            for server in map.servers.values_mut().filter(|it| !it.is_failed) {
                server.is_failed = has_expired(deadlines, server.node, began);
                if server.is_failed {
                    tracing::warn!(name = server.name, "a server has been silent for its timeout");
                }
            }
            map.releases.retain(|release| !has_expired(deadlines, release.node, began));
            let vacant = map.shards.values().filter(|shard| is_vacant(shard, deadlines, began));
            let vacant: Vec<Shard> = vacant
                .filter(|it| terms.contains(&(it.term, it.is_primary_stale)))
                .cloned()
                .collect();
            let waiting =
                vacant.iter().filter(|shard| !copies::fill_vacancy(map, shard, &answers)).count();
            rebalancing::advance(map);
            Ok(waiting > 0 || !map.has_all_voters())
        });
        Ok(decision.await?.0)
    }

    async fn progress_of(&self, node: NodeId) -> Option<Progress> {
        let call = encode(&Call { subject: Some(Subject::Progress(true)) });
        let reply = self.cluster.call(node, Lane::Main, call, POLL_TIME).await.ok()?;
        let reply = decode::<Reply>(reply).ok().filter(|reply| reply.refusal.is_empty())?;
        decode(reply.answer).ok()
    }

    /// Takes the nodes out of the Raft group that are not in the map.
    fn dismiss_strangers(&self, strangers: &mut Deadlines) {
        let state = lock(&self.state);
        let now = Instant::now();
        let mut members = self.session.catalog().members();
        members.retain(|it| it.state() == State::Active && !state.map.servers.contains_key(&it.id));
        strangers.retain(|node, _| members.iter().any(|member| member.id == *node));
        for node in members.iter().map(|member| member.id) {
            let deadline = *strangers.entry(node).or_insert(now + ADMISSION_TIME);
            if deadline <= now || state.map.forgotten.contains_key(&node) {
                let cluster = self.cluster.clone();
                // The next review tries again.
                tokio::spawn(async move { cluster.decommission(node).await });
            }
        }
    }
}
