//! [`Pulse`]: one heartbeat from node to node, for all groups.
//!
//! A node tells each other node which of their common groups it leads. It sends that list when it
//! changes, and otherwise only its version. A follower starts no election while its leader's claim
//! keeps coming. So a group has no timers and no messages of its own while it is idle.
//!
//! The pulse only decides when elections begin. Safety does not depend on it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::Random;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::peers::{Lane, Peers, Service};
use crate::wire::{self, Claim, Claims, Members, PulseAnswer, ReplicaId, decode, encode};
use crate::{GroupId, NodeId, lock};

/// It does not follow the election time, so that the nodes may differ in that.
const PERIOD: Duration = Duration::from_millis(200);
/// A node that follows no group of this one gets the pulse for so long, as leaders often return.
const LINGER: Duration = Duration::from_secs(5);
/// Changes within this time share a pulse.
const GATHERING: Duration = Duration::from_millis(10);

/// The claims of the nodes whose pulse keeps coming.
#[derive(Default)]
pub(super) struct Heard(BTreeMap<NodeId, Claims>);

/// The nodes that answer the pulse, each with its epoch.
pub(super) type Contact = BTreeMap<NodeId, u64>;

pub(super) struct Pulse {
    pub(super) heard: watch::Sender<Heard>,
    pub(super) contact: watch::Sender<Contact>,
    /// After so long without a pulse, a node's claims lapse.
    pub(super) election_time: Duration,
    /// Set while this node's device hangs.
    pub(super) hangs_since: watch::Sender<Option<Instant>>,
    /// The nodes that answer this one, but cannot call it, as behind a firewall.
    pub(super) shut_out: watch::Sender<BTreeSet<NodeId>>,
    peers: Arc<Peers>,
    /// All beats fall on one grid from then on, so that they share a wake-up.
    started: Instant,
    /// The groups that this node leads, with their terms.
    led: Mutex<BTreeMap<GroupId, (u64, Members)>>,
    /// Rises when the claims may have changed. It begins at a random number, as the epoch does.
    version: AtomicU64,
    epoch: AtomicU64,
    /// The nodes that are about to stop, or cannot lead for another reason. This one may be among them.
    pub(super) draining: Mutex<BTreeSet<NodeId>>,
    /// The version of the claims for each node that has ever had one.
    receivers: Mutex<BTreeMap<NodeId, watch::Sender<u64>>>,
    /// The version and the time of each node's last pulse. Locked before `heard`.
    arrivals: Mutex<BTreeMap<NodeId, (u64, Instant)>>,
    /// How often each node's claims have lapsed. That changes the epoch which it sees, so its leaders
    /// send heartbeats. After a standstill, an idle one would otherwise never learn that it was
    /// replaced, and would keep a new replica of its group from its node.
    lapses: Mutex<BTreeMap<NodeId, u64>>,
}

impl Heard {
    /// The node that leads the replica in `term` or a later one.
    pub(super) fn leader_of(
        &self,
        group: GroupId,
        replica: ReplicaId,
        term: u64,
    ) -> Option<NodeId> {
        let fits = |claim: &Claim| claim.follower == Some(replica) && claim.term >= term;
        let claims =
            self.0.iter().filter_map(|(node, claims)| Some((claims.groups.get(&group)?, *node)));
        claims
            .filter(|(claim, _)| fits(claim))
            .max_by_key(|(claim, _)| claim.term)
            .map(|(_, node)| node)
    }
}

impl Pulse {
    pub(super) fn start(peers: Arc<Peers>, random: &dyn Random) -> Arc<Self> {
        let pulse = Arc::new(Self {
            heard: watch::Sender::default(),
            contact: watch::Sender::default(),
            election_time: peers.election_time,
            hangs_since: watch::Sender::default(),
            shut_out: watch::Sender::default(),
            peers,
            started: Instant::now(),
            led: Mutex::default(),
            version: AtomicU64::new(random.next_u64() / 2 + 1),
            epoch: random.next_u64().into(),
            draining: Mutex::default(),
            receivers: Mutex::default(),
            arrivals: Mutex::default(),
            lapses: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&pulse).expire_claims());
        pulse
    }

    pub(super) fn claim(self: &Arc<Self>, group: GroupId, term: u64, members: Members) {
        let mut nodes = members.nodes();
        for node in nodes.iter().copied().filter(|node| *node != self.peers.id()) {
            if let Entry::Vacant(vacancy) = lock(&self.receivers).entry(node) {
                let versions = vacancy.insert(watch::Sender::new(self.next_version())).subscribe();
                tokio::spawn(Arc::clone(self).beat(node, versions));
            }
        }
        let former = lock(&self.led).insert(group, (term, members));
        nodes.extend(former.iter().flat_map(|(_, members)| members.nodes()));
        self.note_change(&nodes);
    }

    pub(super) fn disclaim(&self, group: GroupId) {
        let former = lock(&self.led).remove(&group);
        if let Some((_, members)) = former {
            self.note_change(&members.nodes());
        }
    }

    /// Whether this node leads the group, and a majority of it answers.
    pub(super) fn leads(&self, group: GroupId) -> bool {
        lock(&self.led).get(&group).is_some_and(|(_, members)| self.reaches(members))
    }

    pub(super) fn answers(&self, node: NodeId) -> bool {
        node == self.peers.id() || self.contact.borrow().contains_key(&node)
    }

    pub(super) fn could_lead(&self, node: NodeId) -> bool {
        self.answers(node) && !lock(&self.draining).contains(&node)
    }

    /// Makes the leaders tell their followers here what is committed.
    pub(super) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn receive(&self, from: NodeId, pulse: wire::Pulse) -> PulseAnswer {
        let mut arrivals = lock(&self.arrivals);
        let mut version = 0;
        match (pulse.claims, arrivals.entry(from)) {
            (Some(claims), _) => {
                version = pulse.version;
                arrivals.insert(from, (version, Instant::now()));
                self.heard.send_if_modified(|heard| {
                    let is_new = heard.0.get(&from) != Some(&claims);
                    heard.0.insert(from, claims);
                    is_new
                });
            }
            (None, Entry::Occupied(mut arrival)) if arrival.get().0 == pulse.version => {
                version = pulse.version;
                arrival.insert((version, Instant::now()));
            }
            (None, _) => {}
        }
        let is_draining =
            lock(&self.draining).contains(&self.peers.id()) || self.hangs_since.borrow().is_some();
        let lapses = lock(&self.lapses).get(&from).copied().unwrap_or(0);
        let epoch = self.epoch.load(Ordering::Relaxed).wrapping_add(lapses);
        PulseAnswer { version, epoch, is_draining, cannot_call_back: self.peers.is_lost(from) }
    }

    fn next_version(&self) -> u64 {
        self.version.fetch_add(1, Ordering::Relaxed)
    }

    fn note_change(&self, nodes: &[NodeId]) {
        let receivers = lock(&self.receivers);
        for version in nodes.iter().filter_map(|node| receivers.get(node)) {
            version.send_replace(self.next_version());
        }
    }

    /// The nodes of the groups that this node leads and `node` follows.
    fn fellows_of(&self, node: NodeId) -> Vec<NodeId> {
        let led = lock(&self.led);
        let groups = led.values().map(|(_, members)| members);
        let common = groups.filter(|members| members.replicas().any(|it| it.node == node));
        let nodes: BTreeSet<_> = common.flat_map(Members::replicas).map(|it| it.node).collect();
        nodes.into_iter().collect()
    }

    fn reaches(&self, members: &Members) -> bool {
        members.has_majority(|node| self.answers(node))
    }

    /// A leader without a majority claims nothing, so that those who still hear it can elect another.
    fn claims_for(&self, node: NodeId) -> Claims {
        let led = lock(&self.led);
        let claim = |(group, (term, members)): (&GroupId, &(u64, Members))| {
            let follower = members.replicas().find(|replica| replica.node == node)?;
            self.reaches(members)
                .then_some((*group, Claim { term: *term, follower: Some(follower) }))
        };
        Claims { groups: led.iter().filter_map(claim).collect() }
    }

    async fn beat(self: Arc<Self>, node: NodeId, mut versions: watch::Receiver<u64>) {
        let mut delivered = 0;
        // When to check whether the node still follows a group.
        let mut review = Some(Instant::now() + LINGER);
        while !self.peers.is_removed(node) {
            let version = *versions.borrow_and_update();
            let answer = self.send(node, version, delivered).await;
            delivered = answer.unwrap_or(0);
            let is_due = review.take_if(|time| *time <= Instant::now()).is_some();
            if is_due && self.fellows_of(node).is_empty() {
                self.shut_out.send_if_modified(|nodes| nodes.remove(&node));
                self.note_contact(node, None);
                _ = versions.changed().await;
            } else if answer.is_none_or(|delivered| delivered == version)
                && timeout_at(self.next_beat(), versions.changed()).await.is_err()
            {
                continue;
            }
            review = Some(Instant::now() + LINGER);
            sleep(GATHERING).await;
        }
        self.note_contact(node, None);
    }

    /// Returns the version that the node has now.
    async fn send(&self, node: NodeId, version: u64, delivered: u64) -> Option<u64> {
        // A node that does not answer gets no list, which would cost as much as it is long.
        let is_due = delivered != version && self.answers(node);
        let claims = is_due.then(|| self.claims_for(node));
        let body = encode(&wire::Pulse { version, claims });
        let call = self.peers.call(node, Lane::Main, Service::Pulse, body, self.election_time);
        let answer: Option<PulseAnswer> = call.await.ok().and_then(|body| decode(body).ok());
        match answer.is_some_and(|answer| answer.is_draining) {
            true => lock(&self.draining).insert(node),
            false => lock(&self.draining).remove(&node),
        };
        self.shut_out.send_if_modified(|nodes| {
            match answer.is_some_and(|it| it.cannot_call_back) {
                true => nodes.insert(node),
                false => nodes.remove(&node),
            }
        });
        self.note_contact(node, answer.map(|answer| answer.epoch));
        answer.map(|answer| answer.version)
    }

    fn next_beat(&self) -> Instant {
        let now = Instant::now();
        let since_last = (now - self.started).as_nanos() % PERIOD.as_nanos();
        now + (PERIOD - Duration::from_nanos(since_last as u64))
    }

    fn note_contact(&self, node: NodeId, epoch: Option<u64>) {
        let has_changed = self.contact.send_if_modified(|contact| match epoch {
            Some(epoch) => contact.insert(node, epoch) != Some(epoch),
            None => contact.remove(&node).is_some(),
        });
        if has_changed {
            self.note_change(&self.fellows_of(node));
        }
    }

    async fn expire_claims(self: Arc<Self>) {
        loop {
            let oldest = lock(&self.arrivals).values().map(|(_, time)| *time).min();
            sleep_until(oldest.unwrap_or_else(Instant::now) + self.election_time).await;
            let mut arrivals = lock(&self.arrivals);
            arrivals.retain(|node, (_, time)| {
                let has_lapsed = time.elapsed() >= self.election_time;
                if has_lapsed {
                    *lock(&self.lapses).entry(*node).or_default() += 1;
                }
                !has_lapsed
            });
            self.heard.send_if_modified(|Heard(heard)| {
                let before = heard.len();
                heard.retain(|node, _| arrivals.contains_key(node));
                heard.len() < before
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::Env;

    use super::*;
    use crate::peers::{Dialer, ELECTION_TIME, Keyring, Security, Tcp, VERSIONS};
    use crate::wire::{Contacts, Identity};

    #[tokio::test(start_paused = true)]
    async fn only_a_node_whose_claims_have_lapsed_sees_a_new_epoch() {
        let keyring = Keyring::new(Security::default()).unwrap();
        let dialer = Arc::new(Dialer { network: Arc::new(Tcp), keyring, versions: VERSIONS });
        let peers = Peers::new(Identity::default(), String::new(), Contacts::default(), dialer);
        let pulse = Pulse::start(Arc::new(peers), &*Env::system().random);
        let beat = |node, claims| pulse.receive(node, wire::Pulse { version: 1, claims }).epoch;
        let steady = beat(1, Some(Claims::default()));
        let before = beat(2, Some(Claims::default()));
        for _ in 0..3 {
            sleep(ELECTION_TIME / 2).await;
            assert_eq!(beat(1, None), steady);
        }
        let after = beat(2, None);
        assert_ne!(after, before);
        assert_eq!(beat(2, Some(Claims::default())), after);
    }
}
