//! [`Replica`]: this node's part of one group. Its task runs openraft, starts it again after a
//! failure, and does the work of its role.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{ServerState, SnapshotPolicy};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::groups::Groups;
use super::intake::Intake;
use super::leadership::Leadership;
use super::log::{Held, ReplicaLog};
use super::machine::{Machine, StateMachine};
use super::outbound::{Followers, Outbound};
use super::pulse::{Heard, Pulse};
use super::staging::{Stage, Staged};
use super::types::{self, Types};
use crate::wire::{ReplicaId, ReplicaReport};
use crate::{GroupId, lock};

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_LEADING: Duration = Duration::from_millis(50);
/// How often a replica without a leader asks whether it is still needed.
const DOUBT_PERIOD: Duration = Duration::from_secs(2);

pub(super) type Raft = openraft::Raft<Types, StateMachine>;

pub(super) struct Replica {
    pub(super) group: GroupId,
    pub(super) id: ReplicaId,
    pub(super) machine: Arc<dyn Machine>,
    pub(super) log: ReplicaLog,
    pub(super) stage: Stage,
    /// The image that is arriving, and the time of its last step.
    pub(super) incoming: tokio::sync::Mutex<Option<(Staged, Instant)>>,
    pub(super) intake: Arc<Intake>,
    pub(super) followers: Arc<Followers>,
    pub(super) restart: Notify,
    /// The replica's task holds a receiver.
    is_stopped: watch::Sender<bool>,
    raft: Mutex<Option<Raft>>,
    /// Held by openraft's worker of the machine.
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// Withdraws the claim to a group.
struct Claimed<'a>(&'a Pulse, GroupId);

/// A majority's answer counts for the election time, which also limits the wait for a vote or a read index.
pub(super) fn config(election_time: Duration) -> openraft::Config {
    let lease_ms = election_time.as_millis() as u64;
    openraft::Config {
        // The pulse replaces heartbeats and election timers. These times remain as limits of calls.
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        heartbeat_interval: lease_ms - 2,
        election_timeout_min: lease_ms - 1,
        election_timeout_max: lease_ms,
        enable_pre_vote: Some(true),
        // A leader that starts again stands for election as a follower does, after the checks of its identity.
        enable_leader_restore: Some(false),
        // A follower that returns with an older copy of its log gets the entries again. Its
        // quarantine makes that safe.
        allow_log_reversion: Some(true),
        // The shared log decides when entries are purged.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX / 2,
        install_snapshot_timeout: 24 * 3_600_000,
        backoff: Some("50ms 100ms ...1s".into()),
        ..openraft::Config::default()
    }
}

/// The least pause before an election, after so many that have failed. Chance makes it up to three times that.
fn election_pause(election_time: Duration, failures: u32) -> Duration {
    let grown = (0..failures.min(8)).fold(election_time, |pause, _| pause * 5 / 4);
    grown / 10
}

fn failure_of(raft: &Raft) -> Box<dyn Error + Send + Sync> {
    let fatal = raft.metrics().borrow_watched().running_state.clone().err();
    fatal.map_or("openraft has stopped".into(), Into::into)
}

/// When a replica that starts stands for election.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Election {
    AtOnce,
    AfterTimeout,
}

impl Replica {
    pub(super) fn new(
        groups: &Groups,
        group: GroupId,
        id: ReplicaId,
        machine: Arc<dyn Machine>,
        held: Held,
    ) -> Arc<Self> {
        Arc::new(Self {
            group,
            id,
            machine,
            log: groups.log.part(group, id, held),
            stage: groups.stage(group),
            incoming: tokio::sync::Mutex::default(),
            intake: Arc::default(),
            followers: Arc::default(),
            restart: Notify::new(),
            is_stopped: watch::Sender::new(false),
            raft: Mutex::default(),
            turn: Arc::default(),
        })
    }

    /// `None` while it is not running.
    pub(super) fn raft(&self) -> Option<Raft> {
        lock(&self.raft).clone()
    }

    pub(super) fn term(&self) -> u64 {
        self.log.vote().map_or(0, |vote| vote.term)
    }

    pub(super) fn report(&self) -> ReplicaReport {
        let applied = self.machine.applied().unwrap_or_default();
        let metrics = self.raft().map(|raft| raft.server_metrics().borrow_watched().clone());
        let members = metrics.as_ref().map(|it| types::members(it.membership_config.membership()));
        ReplicaReport {
            group: self.group,
            replica: Some(self.id),
            term: self.term(),
            is_leader: metrics.is_some_and(|it| it.state == ServerState::Leader),
            last: self.log.last(),
            applied: applied.point,
            members: members.or(applied.members),
            outline: self.machine.outline(),
            is_quarantined: false,
        }
    }

    /// Starts the task.
    pub(super) fn spawn(self: &Arc<Self>, groups: &Arc<Groups>, election: Election) {
        self.is_stopped.send_replace(false);
        let stopped = self.is_stopped.subscribe();
        tokio::spawn(Arc::clone(self).run(Arc::clone(groups), stopped, election));
    }

    /// Completes when nothing uses the machine any more.
    pub(super) async fn stop(&self) {
        self.is_stopped.send_replace(true);
        self.is_stopped.closed().await;
        *self.incoming.lock().await = None;
        self.intake.drop_rescue();
    }

    async fn run(
        self: Arc<Self>,
        groups: Arc<Groups>,
        mut stopped: watch::Receiver<bool>,
        mut election: Election,
    ) {
        while !*stopped.borrow() {
            let outcome = match self.open(&groups).await {
                Ok(raft) => {
                    *lock(&self.raft) = Some(raft.clone());
                    let outcome = tokio::select! {
                        biased;
                        _ = stopped.wait_for(|is_stopped| *is_stopped) => Ok(()),
                        () = self.restart.notified() => Ok(()),
                        error = self.play_roles(&groups, &raft, election) => Err(error),
                    };
                    *lock(&self.raft) = None;
                    _ = raft.shutdown().await;
                    outcome
                }
                Err(error) => Err(error),
            };
            drop(self.turn.lock().await);
            election = Election::AfterTimeout;
            if let Err(error) = outcome {
                tracing::warn!(group = self.group, %error, "a replica has failed, and starts again");
                tokio::select! {
                    _ = stopped.changed() => {}
                    () = self.remove_if_obsolete(&groups, PAUSE_AFTER_FAILURE) => {}
                }
            }
            groups.pulse.begin_epoch();
        }
    }

    async fn open(&self, groups: &Arc<Groups>) -> Result<Raft, Box<dyn Error + Send + Sync>> {
        self.install_pending().await?;
        // openraft purges the log up to what the machine has applied, so that must be durable.
        if self.log.last() < self.machine.applied().and_then(|applied| applied.point) {
            groups.store.sync().await?;
        }
        let network = Outbound {
            groups: Arc::downgrade(groups),
            peers: Arc::clone(&groups.peers),
            random: Arc::clone(&groups.host.env.random),
            group: self.group,
            machine: Arc::clone(&self.machine),
            followers: Arc::clone(&self.followers),
            witness: Arc::clone(&groups.witness),
            from: self.id,
            to: self.id,
            is_for_heartbeats: false,
        };
        let machine = StateMachine {
            machine: Arc::clone(&self.machine),
            log: self.log.clone(),
            store: groups.store.clone(),
            intake: Arc::clone(&self.intake),
            _turn: Arc::clone(&self.turn).lock_owned().await,
        };
        let config = Arc::clone(&groups.config);
        Ok(Raft::new(self.id, config, network, self.log.clone(), machine).await?)
    }

    /// Returns why openraft has stopped.
    async fn play_roles(
        self: &Arc<Self>,
        groups: &Arc<Groups>,
        raft: &Raft,
        election: Election,
    ) -> Box<dyn Error + Send + Sync> {
        let mut metrics = raft.server_metrics();
        tokio::select! {
            biased;
            () = groups.witness.await_trust(self.group, self.id) => {}
            _ = metrics.wait_until(|it| it.state == ServerState::Shutdown) => return failure_of(raft),
            () = self.doubt(groups) => {}
        }
        // A copy from the time when the node was alone would elect itself beside the real leader.
        while self.was_only_voter() && groups.is_surpassed(self).await {
            self.remove_if_obsolete(groups, PAUSE_AFTER_FAILURE).await;
        }
        let is_alone = self.report().members.is_some_and(|it| it.voting().eq([self.id]));
        if election == Election::AtOnce || is_alone {
            _ = raft.trigger().elect(false).await;
        }
        let mut failures = 0;
        loop {
            let current = metrics.borrow_watched().clone();
            let term = current.vote.leader_id().term;
            let role = async {
                if current.state != ServerState::Leader {
                    return self.follow(groups, raft, term, &mut failures).await;
                }
                failures = 0;
                self.lead(groups, raft, term).await;
            };
            let next =
                metrics.wait_until(|it| (it.state, it.vote) != (current.state, current.vote));
            let has_stopped = tokio::select! {
                biased;
                next = next => next.is_err(),
                () = role => true,
            };
            if has_stopped || current.state == ServerState::Shutdown {
                return failure_of(raft);
            }
        }
    }

    /// By the applied entries. The metrics have no members right after a start.
    fn was_only_voter(&self) -> bool {
        let members = self.machine.applied().and_then(|applied| applied.members);
        members.is_some_and(|it| it.voting().eq([self.id]))
    }

    async fn lead(self: &Arc<Self>, groups: &Groups, raft: &Raft, term: u64) {
        let leadership =
            Leadership::new(Arc::clone(self), Arc::clone(&groups.pulse), raft.clone(), term);
        let work = async {
            loop {
                // Once this is applied, so is all that an earlier leader or call has proposed.
                if leadership.propose(Default::default()).await.is_ok() {
                    tracing::debug!(group = self.group, term, "leading");
                    Arc::clone(&self.machine).lead(leadership.clone()).await;
                }
                sleep(PAUSE_AFTER_LEADING).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.step_down_if_alone(&groups.pulse, &leadership) => {}
            () = leadership.hand_over_if_hung() => {}
            () = leadership.hand_over_if_unreachable() => {}
            () = self.keep_claim(&groups.pulse, raft, &leadership) => {}
        }
    }

    /// Also tells a follower that has been away who leads, and what is committed.
    async fn keep_claim(&self, pulse: &Arc<Pulse>, raft: &Raft, leadership: &Leadership) {
        let _claimed = Claimed(pulse, self.group);
        let mut metrics = raft.server_metrics();
        let mut contact = pulse.contact.subscribe();
        let mut claimed = None;
        let mut known = Vec::new();
        loop {
            let members = leadership.members();
            let epoch = |replica: ReplicaId| Some((replica, *contact.borrow().get(&replica.node)?));
            let answering: Vec<_> = members.replicas().filter_map(epoch).collect();
            let returned: Vec<_> =
                answering.iter().filter(|it| !known.contains(*it)).map(|it| it.0).collect();
            known = answering;
            if claimed.as_ref() != Some(&members) {
                pulse.claim(self.group, leadership.term(), claimed.insert(members).clone());
            }
            if !returned.is_empty() {
                _ = raft.trigger().reset_backoff(returned).await;
                _ = raft.trigger().heartbeat().await;
            }
            tokio::select! {
                _ = contact.changed() => {}
                changed = metrics.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Stands for election while no leader's pulse comes.
    async fn follow(&self, groups: &Arc<Groups>, raft: &Raft, term: u64, failures: &mut u32) {
        let mut heard = groups.pulse.heard.subscribe();
        let is_led = |heard: &Heard| heard.leader_of(self.group, self.id, term).is_some();
        loop {
            if is_led(&heard.borrow()) {
                *failures = 0;
                _ = heard.wait_for(|heard| !is_led(heard)).await;
            }
            let campaign = async {
                loop {
                    let chance = (groups.host.env.random.next_u64() % 1000) as u32;
                    let pause = election_pause(groups.peers.election_time, *failures);
                    sleep(pause + pause * chance / 500).await;
                    *failures = failures.saturating_add(1);
                    _ = raft.trigger().elect(true).await;
                }
            };
            tokio::select! {
                _ = heard.wait_for(is_led) => {}
                () = campaign => {}
                () = self.doubt(groups) => {}
            }
        }
    }

    async fn doubt(&self, groups: &Arc<Groups>) {
        loop {
            self.remove_if_obsolete(groups, DOUBT_PERIOD).await;
        }
    }

    /// After a removal it does not return, since that stops the caller.
    async fn remove_if_obsolete(&self, groups: &Arc<Groups>, pause: Duration) {
        sleep(pause).await;
        if self.machine.is_obsolete().await {
            let groups = Arc::clone(groups);
            let group = self.group;
            let id = self.id;
            tokio::spawn(async move { groups.remove_until_done(group, id).await });
            std::future::pending::<()>().await;
        }
    }

    /// Makes a leader without a majority a follower. If its group has gone on elsewhere, it might
    /// never hear of a later term.
    async fn step_down_if_alone(&self, pulse: &Pulse, leadership: &Leadership) {
        let mut contact = pulse.contact.subscribe();
        let mut gone = self.followers.gone.subscribe();
        let is_alone = || {
            let members = leadership.members();
            let is_gone = |node| {
                members
                    .voting()
                    .any(|it| it.node == node && self.followers.gone.borrow().contains(&it))
            };
            !members.has_majority(|node| pulse.answers(node) && !is_gone(node))
        };
        loop {
            if is_alone() {
                sleep(2 * pulse.election_time).await;
                if is_alone() {
                    self.restart.notify_waiters();
                }
                continue;
            }
            tokio::select! {
                _ = contact.changed() => {}
                _ = gone.changed() => {}
            }
        }
    }
}

impl Drop for Claimed<'_> {
    fn drop(&mut self) {
        self.0.disclaim(self.1);
    }
}
