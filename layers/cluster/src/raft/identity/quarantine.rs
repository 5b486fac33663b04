//! Quarantine: how the replicas of a copy become voters again.
//!
//! The node asks all others for their replicas, and derives a [`Floor`] for each of its own. A
//! replica is released when its log reaches that. The copy may have forgotten whole groups, so new
//! replicas are quarantined too, until all nodes have said which groups it is in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind, Result};
use futures_util::future::join_all;
use openraft::raft::VoteRequest;
use tokio::time::{Instant, sleep};

use super::floor::{Attendance, Floor};
use super::witness::{Standing, State};
use crate::peers::{CallError, Lane, NO_SUCH_SERVICE, Service};
use crate::raft::groups::Groups;
use crate::raft::replica::Replica;
use crate::raft::types::{self, Vote};
use crate::wire::{
    Inquiry, LogPoint, Members, ReplicaId, ReplicaReport, Survey, Testimony, decode, encode,
};
use crate::{GroupId, NodeId, lock};

const CALL_TIME: Duration = Duration::from_secs(5);
const RELEASE_PERIOD: Duration = Duration::from_millis(50);
const INQUIRY_PERIOD: Duration = Duration::from_millis(300);
/// The same while no replica here is quarantined.
const IDLE_INQUIRY_PERIOD: Duration = Duration::from_secs(3);

impl Groups {
    /// Why replicas here have no vote.
    pub(crate) fn quarantine_problem(&self) -> Option<String> {
        let evidence = lock(&self.witness.state).quarantine.as_ref()?.evidence.clone();
        let count = self.quarantined().len();
        (count > 0).then(|| {
            format!(
                "the directory is a copy ({evidence}), and {count} of its replicas have no vote until they have caught up. That needs the other nodes: start them, or recover without those that are lost"
            )
        })
    }

    pub(crate) async fn testify(&self, from: NodeId, inquiry: Inquiry) -> Result<Testimony> {
        if !self.witness.admits(from, inquiry.sender, inquiry.receiver) {
            return Err(Error::new(ErrorKind::Busy, "cluster", "the run is not accepted yet"));
        }
        // The caller's twin must stay refused after a crash here.
        self.witness.save().await?;
        let asked = BTreeSet::from_iter(inquiry.groups);
        let mut replicas = self.reports();
        replicas.retain(|it| asked.contains(&it.group) || replica_on(from, it).is_some());
        let tombstones = asked.iter().filter_map(|it| Some((*it, self.tombstone(*it)?))).collect();
        Ok(Testimony { replicas, tombstones, contacts: Some(self.peers.contacts.borrow().clone()) })
    }

    /// Sees each quarantine to its end.
    pub(in crate::raft) async fn keep_quarantine(&self) {
        let mut standings = self.witness.standings.subscribe();
        loop {
            let Some((run, evidence)) = self.current_quarantine() else {
                _ = standings.changed().await;
                continue;
            };
            tracing::warn!(
                evidence,
                "the directory is a copy: its replicas catch up without a vote"
            );
            // That ends their leaderships and candidacies.
            self.quarantined().iter().for_each(|replica| replica.restart.notify_waiters());
            tokio::select! {
                () = self.inquire_for_ever(run) => {}
                () = self.release_until_over(run) => {}
            }
            self.witness.try_save().await;
        }
    }

    pub(in crate::raft) fn quarantined(&self) -> Vec<Arc<Replica>> {
        if lock(&self.witness.state).quarantine.is_none() {
            return Vec::new();
        }
        let mut replicas = self.all();
        replicas.retain(|it| self.witness.standing(it.group, it.id) != Standing::Trusted);
        replicas
    }

    /// The current run and the evidence against it.
    fn current_quarantine(&self) -> Option<(u64, String)> {
        let state = lock(&self.witness.state);
        Some((state.lineage.current().id, state.quarantine.as_ref()?.evidence.clone()))
    }

    /// New evidence begins a new run, and voids what an earlier one has learned.
    fn change_in(&self, run: u64, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.witness.state);
        if state.lineage.current().id == run {
            change(&mut state);
        }
    }

    async fn inquire_for_ever(&self, run: u64) {
        sleep(RELEASE_PERIOD).await;
        loop {
            let mut is_idle = self.quarantined().is_empty();
            self.inquire(run).await;
            let ended = Instant::now();
            while ended.elapsed() < if is_idle { IDLE_INQUIRY_PERIOD } else { INQUIRY_PERIOD } {
                sleep(INQUIRY_PERIOD).await;
                is_idle &= self.quarantined().is_empty();
            }
        }
    }

    async fn inquire(&self, run: u64) {
        let replicas = self.quarantined();
        let groups: Vec<_> = replicas.iter().map(|replica| replica.group).collect();
        let (testimonies, attendance) = self.gather_testimonies(&groups).await;
        let own = self.reports();
        let reports: Vec<_> = testimonies.iter().flat_map(|it| &it.replicas).chain(&own).collect();
        if attendance == Attendance::All && reports.iter().all(|it| self.is_accounted_for(it)) {
            self.change_in(run, |state| {
                tracing::info!("all replicas of the copied directory have caught up");
                state.quarantine = None;
            });
            self.witness.standings.send_replace(());
            return;
        }
        let mut by_group: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for report in reports {
            by_group.entry(report.group).or_default().push(report);
        }
        let adoptions = replicas.iter().filter_map(|replica| {
            let tombstones = testimonies.iter().filter_map(|it| it.tombstones.get(&replica.group));
            let tombstones: Vec<_> = tombstones.copied().collect();
            let floor =
                Floor::of(replica.id, by_group.get(&replica.group)?, &tombstones, attendance)?;
            Some(self.adopt_floor(run, replica, floor))
        });
        join_all(adoptions).await;
    }

    /// Whether the replica on this node that a report names, if any, is released or has gone.
    fn is_accounted_for(&self, report: &ReplicaReport) -> bool {
        let node = self.peers.id();
        let named = report.replica.filter(|it| it.node == node).or(replica_on(node, report));
        named.is_none_or(|id| {
            self.witness.standing(report.group, id) == Standing::Trusted
                || self.is_gone(report.group, id)
        })
    }

    async fn gather_testimonies(&self, groups: &[GroupId]) -> (Vec<Testimony>, Attendance) {
        let own = self.peers.id();
        let mut nodes = self.peers.nodes();
        nodes.retain(|node| *node != own);
        let answers = join_all(nodes.iter().map(|node| self.hear_testimony(*node, groups))).await;
        let mut present = BTreeSet::from([own]);
        let mut testimonies = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            let Some(mut testimony) = answer else { continue };
            present.insert(*node);
            // Nodes may have joined and left since the copy was made.
            let mut contacts = testimony.contacts.take().unwrap_or_default();
            contacts.addresses.retain(|node, _| !nodes.contains(node));
            self.peers.learn(contacts.addresses, &contacts.removed);
            testimonies.push(testimony);
        }
        let is_complete = self.peers.nodes().iter().all(|node| present.contains(node));
        (testimonies, if is_complete { Attendance::All } else { Attendance::Some })
    }

    async fn hear_testimony(&self, node: NodeId, groups: &[GroupId]) -> Option<Testimony> {
        let call = |service, body| self.peers.call(node, Lane::Main, service, body, CALL_TIME);
        let (sender, receiver) = self.witness.marks(node);
        let inquiry = Inquiry { sender: Some(sender), receiver, groups: groups.to_vec() };
        // The meeting serves the next inquiry. Side by side, a silent node is awaited only once.
        let (answer, ()) =
            tokio::join!(call(Service::Inquiry, encode(&inquiry)), self.witness.meet(node));
        match answer {
            // A node of an earlier release.
            Err(CallError::NotTaken(why)) if why.contains(NO_SUCH_SERVICE) => {
                let survey: Survey =
                    decode(call(Service::Survey, Bytes::new()).await.ok()?).ok()?;
                // The first release does not tell its contacts.
                let contacts = call(Service::Contacts, Bytes::new()).await.ok();
                let contacts = contacts.and_then(|body| decode(body).ok());
                Some(Testimony { replicas: survey.replicas, contacts, ..Testimony::default() })
            }
            answer => decode(answer.ok()?).ok(),
        }
    }

    /// Every floor is safe, so the lowest counts. An entry of a higher one may be lost uncommitted.
    async fn adopt_floor(&self, run: u64, replica: &Replica, floor: Floor) {
        let last = match self.witness.standing(replica.group, replica.id) {
            Standing::CatchingUp(earlier) => earlier.min(floor.last),
            Standing::Isolated if forfeit_votes(replica, floor.term).await => {
                self.pulse.begin_epoch();
                floor.last
            }
            _ => return,
        };
        self.change_in(run, |state| _ = state.floors.insert((replica.group, replica.id), last));
    }

    async fn release_until_over(&self, run: u64) {
        while self.current_quarantine().is_some_and(|(current, _)| current == run) {
            let mut has_released = false;
            for replica in self.quarantined() {
                if self.has_caught_up(&replica).await {
                    self.change_in(run, |state| state.release(replica.group, replica.id));
                    has_released = true;
                }
            }
            if has_released {
                self.witness.standings.send_replace(());
                self.witness.try_save().await;
            }
            sleep(RELEASE_PERIOD).await;
        }
    }

    async fn has_caught_up(&self, replica: &Replica) -> bool {
        let Standing::CatchingUp(floor) = self.witness.standing(replica.group, replica.id) else {
            return false;
        };
        replica.log.last() >= floor && replica.log.flushed().await.is_ok()
    }
}

impl State {
    fn release(&mut self, group: GroupId, id: ReplicaId) {
        self.floors.remove(&(group, id));
        if let Some(quarantine) = &mut self.quarantine {
            quarantine.released.insert(group, id);
        }
    }
}

/// Gives the vote of `term` to no replica. So the replica neither votes twice in a term, nor follows
/// a leader that it has helped to depose. Returns whether that is durable.
async fn forfeit_votes(replica: &Replica, term: u64) -> bool {
    if let Some(raft) = replica.raft().filter(|_| replica.term() < term) {
        let request = VoteRequest {
            vote: Vote::new(term, ReplicaId::default()),
            last_log_id: Some(types::log_id(LogPoint { term, index: 0 })),
            // This overrides the lease of the leader that the replica follows.
            leadership_transfer_from: raft.with_raft_state(|state| *state.vote_ref()).await.ok(),
        };
        _ = raft.vote(request).await;
    }
    replica.term() >= term && replica.log.flushed().await.is_ok()
}

fn replica_on(node: NodeId, report: &ReplicaReport) -> Option<ReplicaId> {
    report.members.iter().flat_map(Members::replicas).find(|replica| replica.node == node)
}
