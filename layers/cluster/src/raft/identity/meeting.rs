//! Meetings: each of two nodes compares the other's lineage with what it has seen of that node.
//!
//! Nodes meet before their replicas talk. Those that share a group meet again now and then, because
//! two followers would otherwise see nothing of each other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::witness::{State, Witness};
use crate::peers::{Class, Service};
use crate::planted::{self, Fault};
use crate::raft::groups::Groups;
use crate::wire::{Meeting, Members, decode, encode};
use crate::{NodeId, lock};

const PERIOD: Duration = Duration::from_secs(1);
/// The last call of a process can arrive after its successor has started, but no later than this.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Callers that come so soon after a meeting share its outcome.
const SHARING_TIME: Duration = Duration::from_millis(20);
/// A run that was met within this time may still be alive, so no copy takes its place.
const TENURE: Duration = Duration::from_secs(3);

impl Witness {
    pub(in crate::raft) async fn meet(&self, node: NodeId) {
        let turn = Arc::clone(lock(&self.meetings).entry(node).or_default());
        let mut last_end = turn.lock().await;
        if last_end.is_some_and(|end| end.elapsed() < SHARING_TIME) {
            return;
        }
        let body = encode(&self.present_to(node));
        let answer = self
            .peers
            .call_in(node, Class::Control, Service::Meeting, body, self.peers.patience(2))
            .await;
        if let Some(meeting) = answer.ok().and_then(|body| decode(body).ok()) {
            self.hear(node, meeting).await;
        }
        *last_end = Some(Instant::now());
    }

    fn present_to(&self, node: NodeId) -> Meeting {
        let state = lock(&self.state);
        Meeting {
            lineage: Some(state.lineage.clone()),
            position: self.position(),
            address: self.peers.hello(node).address,
            sighting: state.sightings.get(&node).copied(),
            silence_ms: state.last_met.get(&node).map(|time| time.elapsed().as_millis() as u64),
        }
    }

    async fn hear(&self, node: NodeId, meeting: Meeting) {
        let is_exposed = self.judge_self(node, &meeting);
        let is_accepted = lock(&self.state).accept(node, &meeting);
        // The greeting of a clone may have replaced the address.
        if is_accepted
            && self.peers.contacts.borrow().addresses.get(&node) != Some(&meeting.address)
        {
            self.peers.learn([(node, meeting.address)].into(), &[]);
        }
        if is_exposed {
            self.try_save().await;
        }
    }

    /// Returns whether the meeting has begun a quarantine.
    fn judge_self(&self, witness: NodeId, meeting: &Meeting) -> bool {
        let Some(sighting) = meeting.sighting else { return false };
        let mut state = lock(&self.state);
        if state.lineage.includes(&sighting, self.position()) || planted::is(Fault::NoWitness) {
            return false;
        }
        if sighting.generation >= state.lineage.generation {
            let evidence = format!("node {witness} has seen a later state");
            self.begin_quarantine(&mut state, sighting.generation, evidence);
            return true;
        }
        let silence = meeting.silence_ms.map_or(Duration::MAX, Duration::from_millis);
        if silence < TENURE && silence + DELAY_MAX < state.run_began.elapsed() {
            _ = self.twin_seen_by.set(witness);
        }
        false
    }

    pub(super) async fn try_save(&self) {
        if let Err(error) = self.save().await {
            tracing::debug!(%error, "the witness's record is stored later");
        }
    }

    fn is_due(&self, node: NodeId) -> bool {
        // One meeting serves both sides, so the greater node calls only if the other has not.
        let patience = if self.peers.id() < node { PERIOD / 2 } else { PERIOD * 5 / 4 };
        let is_under_way = lock(&self.meetings).get(&node).is_some_and(|it| it.try_lock().is_err());
        !is_under_way
            && lock(&self.state).last_met.get(&node).is_none_or(|it| it.elapsed() > patience)
    }
}

impl State {
    /// Accepts a run that goes on from the sighted one, or a copy that knows that it is one.
    fn accept(&mut self, node: NodeId, meeting: &Meeting) -> bool {
        let Some(lineage) = &meeting.lineage else { return false };
        let sighting = lineage.sighting(meeting.position);
        if !self.advance(node, sighting.mark.unwrap_or_default()) {
            let is_vacant = self.last_met.get(&node).is_none_or(|time| time.elapsed() >= TENURE);
            let is_successor = self.sightings.get(&node).is_none_or(|known| {
                lineage.includes(known, meeting.position)
                    || is_vacant && lineage.generation > known.generation
            });
            if !is_successor && !planted::is(Fault::NoWitness) {
                return false;
            }
            self.sightings.insert(node, sighting);
        }
        self.last_met.insert(node, Instant::now());
        true
    }
}

impl Groups {
    pub(crate) async fn answer_meeting(&self, from: NodeId, meeting: Meeting) -> Meeting {
        self.witness.hear(from, meeting).await;
        self.witness.present_to(from)
    }

    /// Completes with a node that hears another process with this node's identity.
    pub(crate) async fn await_twin(&self) -> NodeId {
        *self.witness.twin_seen_by.wait().await
    }

    /// Hears the running nodes before any replica votes. A sole voter would ask no other node, so
    /// it meets all.
    pub(in crate::raft) async fn meet_at_start(&self) {
        let is_alone = self.memberships().any(|members| members.voting().count() == 1);
        let mut nodes =
            if is_alone { BTreeSet::from_iter(self.peers.nodes()) } else { self.partners() };
        nodes.retain(|node| *node != self.peers.id() && self.peers.has_greeted(*node));
        join_all(nodes.into_iter().map(|node| self.witness.meet(node))).await;
    }

    pub(in crate::raft) async fn keep_meeting(&self) {
        let meet = async {
            loop {
                sleep(PERIOD).await;
                for node in self.partners().into_iter().filter(|it| self.witness.is_due(*it)) {
                    let witness = Arc::clone(&self.witness);
                    tokio::spawn(async move { witness.meet(node).await });
                }
            }
        };
        let save = async {
            loop {
                sleep(PERIOD / 2).await;
                self.witness.try_save().await;
            }
        };
        tokio::join!(meet, save);
    }

    /// The nodes that share a group with this one.
    fn partners(&self) -> BTreeSet<NodeId> {
        let nodes = self.memberships().flat_map(|members| members.nodes());
        nodes.filter(|node| *node != self.peers.id()).collect()
    }

    fn memberships(&self) -> impl Iterator<Item = Members> {
        self.all().into_iter().filter_map(|replica| replica.machine.applied()?.members)
    }
}
