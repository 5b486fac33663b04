//! [`Leadership`]: what the leader of a group can do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_primitives::compiled_once;
use openraft::async_runtime::WatchReceiver;
use openraft::impls::ProgressResponder;
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{ChangeMembers, EmptyNode, ReadPolicy};
use tokio::time::{Instant, sleep, timeout};

use super::pulse::Pulse;
use super::replica::{Raft, Replica};
use super::shortages::Room;
use super::types::{self, Command};
use crate::peers::{ELECTION_TIME, transfer_time};
use crate::wire::{Members, ReplicaId};
use crate::{Condition, Liveness, NodeId, lock};

/// A leader that commits nothing for so many election times makes way for another.
const STALL_ELECTIONS: u32 = 10;
/// A learner becomes a voter when it lacks no more entries than this.
const LAG_MAX: u64 = 64;

/// The right to decide for a group, in one term.
#[derive(Clone)]
pub struct Leadership(Arc<Term>);

struct Term {
    replica: Arc<Replica>,
    pulse: Arc<Pulse>,
    raft: Raft,
    term: u64,
    /// The start of the last call that a majority answered.
    last_contact: Mutex<Option<Instant>>,
}

/// A majority has not followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the leader cannot reach a majority")]
pub struct Deposed;

/// How far a group is from the nodes that it should be on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placing {
    /// Its voters are on these nodes, and on no others.
    Done,
    /// Call again soon.
    UnderWay,
    /// The leader's own replica has to go. [Hand over](Leadership::hand_over) to this node.
    HandOver(NodeId),
}

impl Leadership {
    pub(super) fn new(replica: Arc<Replica>, pulse: Arc<Pulse>, raft: Raft, term: u64) -> Self {
        Self(Arc::new(Term { replica, pulse, raft, term, last_contact: Mutex::default() }))
    }

    /// The term.
    pub fn term(&self) -> u64 {
        self.0.term
    }

    /// The newest members, which may not be committed yet.
    pub fn members(&self) -> Members {
        types::members(self.0.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    /// Completes if a majority has followed this term after the call began: Raft's read index.
    ///
    /// It does not wait for entries to be applied. A leader has applied those of earlier terms, and
    /// knows which of its own have completed.
    ///
    /// # Errors
    /// Within about an election time, if no majority answers.
    pub fn confirm(&self) -> impl Future<Output = Result<(), Deposed>> {
        compiled_once(async move {
            let started = Instant::now();
            // Not `ensure_linearizable`, which would also wait for entries to be applied.
            let confirmation = self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex);
            let linearizer = timeout(2 * self.lease(), confirmation).await?.map_err(|_| Deposed)?;
            if linearizer.read_log_id().committed_leader_id().term != self.0.term {
                return Err(Deposed);
            }
            self.note_contact(started);
            Ok(())
        })
    }

    /// Wakes an idle group, whose proposals openraft would refuse. After a failure here, a caller
    /// knows that it has proposed nothing.
    ///
    /// # Errors
    /// As [`confirm`](Self::confirm).
    pub async fn wake(&self) -> Result<(), Deposed> {
        let is_awake =
            lock(&self.0.last_contact).is_some_and(|time| time.elapsed() < self.lease() / 2);
        if is_awake { Ok(()) } else { self.confirm().await }
    }

    /// Appends a command in this term, and completes when it is applied here.
    ///
    /// # Errors
    /// The command may still be applied. The caller must return from [`lead`](super::Machine::lead)
    /// before it decides anything else.
    pub fn propose(&self, command: Bytes) -> impl Future<Output = Result<(), Deposed>> {
        compiled_once(async move {
            self.wake().await?;
            let started = Instant::now();
            let time = self.stall_time() + transfer_time(command.len());
            let (responder, applied) = ProgressResponder::complete_only();
            let write = self.0.raft.write(Command(command)).responder(responder);
            write.with_leader(CommittedLeaderId::new(self.0.term)).await.map_err(|_| Deposed)?;
            let applied = timeout(time, applied).await.inspect_err(|_| self.resign())?;
            applied.map_err(|_| Deposed)?.map_err(|_| Deposed)?;
            self.note_contact(started);
            Ok(())
        })
    }

    /// Whether a node has a voter that answers, and that lacks few entries.
    pub fn can_succeed(&self, node: NodeId) -> bool {
        let is_ready = |voter: ReplicaId| voter.node == node && self.is_caught_up(voter);
        self.0.pulse.could_lead(node) && self.members().voting().any(is_ready)
    }

    /// What a majority has room for. A larger entry might never commit, and would keep out those
    /// behind it. The leader's own [`Space`](crate::Space) counts besides.
    pub fn room(&self, liveness: &Liveness) -> Room {
        let shortages = &self.0.replica.followers.shortages;
        if shortages.is_empty() && liveness.values().all(|it| *it != Condition::Full) {
            return Room::PLENTY;
        }
        shortages.room(&self.members(), liveness, |node| self.0.pulse.answers(node))
    }

    /// The size of the largest growing entry that a follower has room for.
    pub fn room_on(&self, node: NodeId, liveness: &Liveness) -> u64 {
        self.0.replica.followers.shortages.room_on(node, liveness)
    }

    /// Completes once the node of a member has removed that replica. [`place`](Self::place) makes a new one.
    pub async fn await_lost_member(&self) {
        let mut gone = self.0.replica.followers.gone.subscribe();
        _ = gone.wait_for(|gone| self.members().replicas().any(|it| gone.contains(&it))).await;
    }

    /// Makes another voter the leader. It does not return unless there is no such voter.
    pub async fn hand_over(&self, node: NodeId) {
        let Some(successor) = self.members().voting().find(|voter| voter.node == node) else {
            return;
        };
        // openraft takes no orders while it waits for a device that hangs.
        let trigger = self.0.raft.trigger();
        _ = tokio::join!(
            timeout(self.lease(), trigger.transfer_leader(successor)),
            sleep(self.lease())
        );
        // A leader whose successor fails would take no more writes, as openraft's own elections are off.
        self.resign();
        std::future::pending().await
    }

    /// Takes one step towards voters on exactly these nodes. New ones catch up as learners, and
    /// then replace the old ones by joint consensus.
    ///
    /// # Errors
    /// A change may have been begun. The next call goes on with it.
    pub fn place(&self, nodes: &[NodeId]) -> impl Future<Output = Result<Placing, Deposed>> {
        compiled_once(async move {
            let members = self.members();
            let own = self.0.replica.id;
            if let [_, .., last] = &members.voters[..] {
                return self.change(last.replicas.iter().copied().into()).await;
            }
            let gone = self.0.replica.followers.gone.borrow().clone();
            let is_wanted =
                |replica: &ReplicaId| nodes.contains(&replica.node) && !gone.contains(replica);
            let strays: BTreeSet<_> =
                members.learners.iter().copied().filter(|it| !is_wanted(it)).collect();
            if !strays.is_empty() {
                return self.change(ChangeMembers::RemoveNodes(strays)).await;
            }
            if members.voting().any(|voter| gone.contains(&voter)) {
                return self.change(ChangeMembers::RemoveVoters(gone)).await;
            }
            let present = members.nodes();
            let index = self.0.replica.log.last().unwrap_or_default().index;
            let newcomer =
                |node: &NodeId| (ReplicaId { node: *node, term: self.0.term, index }, EmptyNode {});
            let newcomers: BTreeMap<_, _> =
                nodes.iter().filter(|it| !present.contains(it)).map(newcomer).collect();
            if !newcomers.is_empty() {
                return self.change(ChangeMembers::AddNodes(newcomers)).await;
            }
            let wanted: BTreeSet<_> = members.replicas().filter(is_wanted).collect();
            if members.voting().eq(wanted.iter().copied()) {
                return Ok(Placing::Done);
            }
            let ready = wanted.iter().filter(|replica| self.is_caught_up(**replica)).count();
            if 2 * ready <= wanted.len()
                || !members.learners.iter().all(|it| self.is_caught_up(*it))
            {
                return Ok(Placing::UnderWay);
            }
            if wanted.contains(&own) {
                return self.change(ChangeMembers::ReplaceAllVoters(wanted)).await;
            }
            match nodes.iter().find(|node| self.can_succeed(**node)) {
                Some(successor) => Ok(Placing::HandOver(*successor)),
                None => self.change(wanted.into_iter().chain([own]).into()).await,
            }
        })
    }

    pub(super) async fn hand_over_if_hung(&self) {
        let mut hangs_since = self.0.pulse.hangs_since.subscribe();
        while hangs_since.wait_for(Option::is_some).await.is_ok() {
            self.make_way().await;
            sleep(self.lease() / 4).await;
        }
    }

    /// Raft needs only the leader's own calls, but requests must reach it too.
    pub(super) async fn hand_over_if_unreachable(&self) {
        let mut shut_out = self.0.pulse.shut_out.subscribe();
        let are_most = |nodes: &BTreeSet<_>| self.members().has_majority(|it| nodes.contains(&it));
        while shut_out.wait_for(|nodes| !nodes.is_empty()).await.is_ok() {
            // The others need a moment to notice that a node is back.
            sleep(2 * self.lease()).await;
            if are_most(&shut_out.borrow()) {
                self.make_way().await;
            }
        }
    }

    /// It stays if the others have no majority without it, since no other leader would do better.
    async fn make_way(&self) {
        let members = self.members();
        let is_fit = |node| node != self.0.replica.id.node && self.0.pulse.could_lead(node);
        let mut successors = members.nodes();
        successors.retain(|node| is_fit(*node) && self.can_succeed(*node));
        if members.has_majority(is_fit) && !successors.is_empty() {
            // The groups of this node spread over the others.
            self.hand_over(successors[self.0.replica.group as usize % successors.len()]).await;
        }
    }

    /// How long a majority's answer counts.
    fn lease(&self) -> Duration {
        self.0.pulse.election_time
    }

    fn stall_time(&self) -> Duration {
        STALL_ELECTIONS * self.lease().max(ELECTION_TIME)
    }

    async fn change(
        &self,
        change: ChangeMembers<ReplicaId, EmptyNode>,
    ) -> Result<Placing, Deposed> {
        self.confirm().await?;
        let changed =
            timeout(self.stall_time(), self.0.raft.change_membership(change, false)).await?;
        let members = changed.map_err(|_| Deposed)?.membership.as_ref().map(types::members);
        tracing::debug!(group = self.0.replica.group, ?members, "the members have changed");
        // The next step must find these members.
        let is_shown = |it: &openraft::RaftMetrics<_>| {
            Some(types::members(it.membership_config.membership())) == members
        };
        self.0
            .raft
            .wait(Some(self.lease()))
            .metrics(is_shown, "members")
            .await
            .map_err(|_| Deposed)?;
        Ok(Placing::UnderWay)
    }

    fn is_caught_up(&self, replica: ReplicaId) -> bool {
        let metrics = self.0.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&replica)?);
        let last = metrics.last_log.map_or(0, |last| last.index());
        matched.is_some_and(|matched| matched.index() + LAG_MAX >= last)
            && self.0.pulse.answers(replica.node)
            && !self.0.replica.followers.shortages.refuses(replica.node)
    }

    fn note_contact(&self, time: Instant) {
        let mut last_contact = lock(&self.0.last_contact);
        *last_contact = Some(time).max(*last_contact);
    }

    fn resign(&self) {
        self.0.replica.restart.notify_waiters();
    }
}

impl From<tokio::time::error::Elapsed> for Deposed {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        Self
    }
}
