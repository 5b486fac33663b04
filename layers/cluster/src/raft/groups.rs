//! [`Groups`]: the replicas of a node.
//!
//! A removed replica leaves a tombstone. Without it, a late call could make the replica anew, and
//! that would vote as if it had never acknowledged an entry.

use std::collections::BTreeMap;
use std::ops::RangeFrom;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Durability, Error, ErrorKind, Result, WriteBatch};
use ferrokit_primitives::compiled_once;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Host, remove_temporary_files};
use tokio::sync::Semaphore;

use super::compaction;
use super::identity::{Standing, Witness};
use super::log::{Held, Recovered, SharedLog};
use super::log_start::LogStart;
use super::machine::Machine;
use super::pulse::Pulse;
use super::replica::{self, Election, Replica};
use super::space::Space;
use super::staging::Stage;
use crate::peers::{Lane, Peers, Service};
use crate::store::{Store, numbered};
use crate::wire::entry::Payload;
use crate::wire::{
    self, LogPoint, LogRecord, Members, PulseAnswer, ReplicaId, ReplicaReport, Survey, Voters,
    decode,
};
use crate::{GroupId, METADATA, NodeId, lock};

const TOMBSTONE_PREFIX: &[u8] = b"tombstone/";
const LOG_DIRECTORY: &str = "log";
const IMAGE_DIRECTORY: &str = "images";
/// The images that a node takes at a time.
const IMAGES_MAX: usize = 3;
/// A seizure skips so many terms, to pass those that only lost replicas have seen.
const SEIZURE_TERMS: u64 = 1 << 16;
const SURVEY_TIME: Duration = Duration::from_secs(1);

/// Makes the empty machine of a replica, unless there is no room for its outline. The outline is
/// `None` for a replica that was empty before the node's start.
pub(crate) type Admit =
    Arc<dyn Fn(GroupId, ReplicaId, Option<&Bytes>) -> Option<Arc<dyn Machine>> + Send + Sync>;

/// The replicas of a node.
pub struct Groups {
    pub(super) host: Host,
    pub(crate) store: Store,
    pub(crate) peers: Arc<Peers>,
    pub(super) pulse: Arc<Pulse>,
    pub(super) log: Arc<SharedLog>,
    pub(super) witness: Arc<Witness>,
    pub(crate) space: Arc<Space>,
    pub(super) log_start: LogStart,
    pub(super) config: Arc<openraft::Config>,
    pub(super) image_places: Arc<Semaphore>,
    directory: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    replicas: BTreeMap<GroupId, Arc<Replica>>,
    /// The last removed replica of each group.
    tombstones: BTreeMap<GroupId, ReplicaId>,
    /// Emptied at the start.
    recovered: Recovered,
    admit: Option<Admit>,
}

/// Makes the directory of a node that is about to get its identity.
pub(crate) fn prepare_directory(host: &Host, directory: &str) -> Result<()> {
    host.fs.create_dir_all(&join(directory, LOG_DIRECTORY))
}

/// Refuses a log that was deleted or emptied. Opening it would make a new one.
pub(crate) fn check_log_exists(
    host: &Host,
    node: NodeId,
    directory: &str,
    last_run: Option<u64>,
) -> Result<()> {
    let path = join(directory, LOG_DIRECTORY);
    if !host.fs.exists(&path)? {
        return Err(lost_log(node, directory, "it is missing"));
    }
    let is_segment = |name: &str| name.starts_with("log-") || name.starts_with("next-");
    if last_run.is_some() && !host.fs.list(&path)?.iter().any(|file| is_segment(&file.name)) {
        return Err(lost_log(node, directory, "it is empty"));
    }
    Ok(())
}

pub(super) fn lost_log(node: NodeId, directory: &str, why: &str) -> Error {
    let remedy = "remove it from the cluster by force, and let it join with an empty store";
    Error::invalid(
        "cluster",
        format!("node {node} has lost its Raft log in {directory} ({why}): {remedy}"),
    )
}

impl ReplicaReport {
    /// Whether the group may ever have been given to one survivor.
    pub fn was_seized(&self) -> bool {
        self.term >= SEIZURE_TERMS
    }
}

impl Groups {
    pub(crate) async fn open(
        host: &Host,
        store: Store,
        peers: Arc<Peers>,
        directory: &str,
        log_bytes: u64,
    ) -> Result<Arc<Self>> {
        let mut tombstones = BTreeMap::new();
        for (group, replica) in store.list(TOMBSTONE_PREFIX).await? {
            let group = GroupId::from_be_bytes(group[..].try_into().unwrap_or_default());
            tombstones.insert(group, decode(replica)?);
        }
        let images = join(directory, IMAGE_DIRECTORY);
        host.fs.create_dir_all(&images)?;
        remove_temporary_files(&*host.fs, &images)?;
        let fs = Arc::clone(&host.fs);
        let log_start = LogStart { fs, directory: directory.to_owned(), store: store.clone() };
        let start = log_start.load().await?;
        let opened = SharedLog::open(host, &join(directory, LOG_DIRECTORY), start, log_bytes);
        let (log, recovered) = opened.map_err(|error| match error.kind() {
            ErrorKind::NotFound => lost_log(peers.id(), directory, &error.to_string()),
            _ => error,
        })?;
        let files = Arc::clone(&log.files);
        let witness =
            Witness::open(host, store.clone(), Arc::clone(&peers), files, directory).await?;
        let space = Space::open(Arc::clone(&log.files), log_bytes);
        store.reserve.get_or_init(|| Arc::clone(log.files.reserve()));
        let config = replica::config(peers.election_time).validate();
        Ok(Arc::new(Self {
            host: host.clone(),
            store,
            pulse: Pulse::start(Arc::clone(&peers), &*host.env.random),
            peers,
            log,
            witness: Arc::new(witness),
            space,
            log_start,
            config: Arc::new(config.map_err(|error| Error::invalid("cluster", error.to_string()))?),
            image_places: Arc::new(Semaphore::new(IMAGES_MAX)),
            directory: images,
            state: Mutex::new(State { tombstones, recovered, ..State::default() }),
        }))
    }

    /// Runs the stored machines, and the empty replicas that have voted.
    pub(crate) async fn run(
        self: &Arc<Self>,
        stored: Vec<(GroupId, ReplicaId, Arc<dyn Machine>)>,
        admit: Admit,
        log_bytes: u64,
    ) -> Result<()> {
        let mut recovered = std::mem::take(&mut lock(&self.state).recovered);
        for (group, id, machine) in stored {
            if self.is_gone(group, id) {
                self.stage(group).discard()?;
                self.store.with_room(|| machine.erase()).await?;
                continue;
            }
            self.register(group, id, machine, recovered.remove(&(group, id)).unwrap_or_default());
        }
        for ((group, id), held) in recovered {
            if !self.is_gone(group, id)
                && let Some(machine) = admit(group, id, None)
            {
                self.register(group, id, machine, held);
            }
        }
        lock(&self.state).admit = Some(admit);
        if let Err(error) = compaction::make_room_to_start(self).await {
            tracing::warn!(%error, "the Raft log cannot be shortened");
        }
        self.witness.renew_seal().await?;
        // An installation can remove other replicas, and holds no reservation now. So all come first.
        for replica in self.all() {
            // The replica tries again, and reports its failure.
            _ = replica.stage.finish_installation(&*replica.machine).await;
        }
        self.meet_at_start().await;
        let groups = Arc::clone(self);
        tokio::spawn(async move { tokio::join!(groups.keep_meeting(), groups.keep_quarantine()) });
        self.all().iter().for_each(|replica| replica.spawn(self, Election::AfterTimeout));
        let start = self.log_start.load().await?;
        tokio::spawn(Arc::clone(self).watch_device());
        tokio::spawn(compaction::run(Arc::clone(self), start, log_bytes));
        Ok(())
    }

    /// Whether [`start`](Self::start) would take a replica of the group.
    pub fn is_vacant(&self, group: GroupId) -> bool {
        let state = lock(&self.state);
        !state.replicas.contains_key(&group) && !state.tombstones.contains_key(&group)
    }

    /// Runs the founding replica of a new group, whose machine is stored. An eager one stands for
    /// election at once.
    pub fn start(self: &Arc<Self>, group: GroupId, machine: Arc<dyn Machine>, is_eager: bool) {
        let id = ReplicaId::founder(self.peers.id());
        let election = if is_eager { Election::AtOnce } else { Election::AfterTimeout };
        self.register(group, id, machine, Held::default()).spawn(self, election);
    }

    /// Stops a replica for good, and adds its tombstone to `batch`. The caller takes over its state.
    pub async fn absorb(&self, group: GroupId, id: ReplicaId, batch: &mut WriteBatch) {
        self.store.put(batch, &numbered(TOMBSTONE_PREFIX, group), &id);
        self.condemn(group, id).await;
    }

    /// Ends an [`absorb`](Self::absorb) whose batch is written.
    pub fn forget(&self, group: GroupId) {
        lock(&self.state).replicas.remove(&group);
    }

    /// Stops a replica for good, and erases its state.
    ///
    /// # Errors
    /// Those of the engine. The call can be repeated.
    pub fn remove(&self, group: GroupId, id: ReplicaId) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let Some(replica) = self.condemn(group, id).await else { return Ok(()) };
            let _turn = replica.incoming.lock().await;
            if self.get(group).is_none_or(|current| current.id != id) {
                return Ok(());
            }
            self.store.save(&numbered(TOMBSTONE_PREFIX, group), &id).await?;
            replica.stage.discard()?;
            self.store.with_room(|| replica.machine.erase()).await?;
            self.forget(group);
            tracing::debug!(group, "a replica was removed");
            Ok(())
        })
    }

    /// The node that leads a group with a replica here, as far as this node knows.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        let replica = self.get(group)?;
        // A new leader's first entry comes before its claim.
        let voted =
            replica.log.vote().filter(|vote| vote.is_committed).and_then(|vote| vote.candidate);
        self.leader_of(&replica).or(voted.map(|leader| leader.node))
    }

    /// The failure of the log, which lasts until a restart.
    pub fn failure(&self) -> Option<Error> {
        self.log.files.poison()
    }

    /// The state of each replica.
    pub fn reports(&self) -> Vec<ReplicaReport> {
        self.all().iter().map(|replica| self.report_of(replica)).collect()
    }

    pub(super) fn report_of(&self, replica: &Replica) -> ReplicaReport {
        let is_quarantined = self.witness.standing(replica.group, replica.id) != Standing::Trusted;
        ReplicaReport { is_quarantined, ..replica.report() }
    }

    /// The [outlines](Machine::outline) of the replicas of these groups.
    pub fn outlines(&self, groups: RangeFrom<GroupId>) -> Vec<Bytes> {
        let replicas = self.all().into_iter().filter(|replica| groups.contains(&replica.group));
        replicas.map(|replica| replica.machine.outline()).collect()
    }

    pub(super) async fn remove_until_done(&self, group: GroupId, id: ReplicaId) {
        while let Err(error) = self.remove(group, id).await {
            tracing::warn!(group, %error, "a replica cannot be removed yet");
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    }

    /// Makes the replica here the only voter. Entries that only the others have are lost.
    pub(crate) async fn seize(self: &Arc<Self>, group: GroupId) -> Result<()> {
        let absent = || Error::new(ErrorKind::NotFound, "cluster", "there is no such replica");
        let replica = self.get(group).ok_or_else(absent)?;
        replica.stop().await;
        let term = replica.term() + SEIZURE_TERMS;
        let index = replica.log.last().unwrap_or_default().index + 1;
        let members =
            Members { voters: vec![Voters { replicas: vec![replica.id] }], learners: Vec::new() };
        let entry = wire::Entry {
            point: Some(LogPoint { term, index }),
            payload: Some(Payload::Members(members)),
        };
        let vote = Some(wire::Vote { term, candidate: Some(replica.id), is_committed: false });
        let written = replica
            .log
            .write(LogRecord { vote, entries: vec![entry], ..LogRecord::default() })
            .await;
        replica.spawn(self, Election::AtOnce);
        written?;
        replica.log.flushed().await
    }

    /// Tells the other leaders not to hand over to this node.
    pub(crate) fn begin_drain(&self) {
        lock(&self.pulse.draining).insert(self.peers.id());
    }

    /// Whether this node leads a group that another could lead.
    pub(crate) fn can_hand_over(&self) -> bool {
        let has_successor =
            |members: &Members| members.voting().any(|voter| self.pulse.could_lead(voter.node));
        self.reports()
            .iter()
            .any(|report| report.is_leader && report.members.iter().any(has_successor))
    }

    /// Stops all replicas, and keeps their state.
    pub(crate) async fn halt(&self) {
        futures_util::future::join_all(self.all().iter().map(|replica| replica.stop())).await;
    }

    /// Stops all replicas, and closes the log.
    pub(crate) async fn close(&self) -> Result<()> {
        let replicas = self.all();
        self.release();
        futures_util::future::join_all(replicas.iter().map(|replica| replica.stop())).await;
        self.log.files.sync(Durability::Synced).await?;
        if let Err(error) = self.witness.renew_seal().await {
            tracing::warn!(%error, "the directory keeps its old seal");
        }
        self.log.files.close().await
    }

    /// Lets go of the machines, which refer back to this.
    pub(crate) fn release(&self) {
        let mut state = lock(&self.state);
        let released = (std::mem::take(&mut state.replicas), state.admit.take());
        drop(state);
        drop(released);
    }

    pub(crate) fn receive_pulse(&self, from: NodeId, pulse: wire::Pulse) -> PulseAnswer {
        let mut answer = self.pulse.receive(from, pulse);
        // A quarantined replica would refuse a hand-over.
        answer.is_draining |= !self.quarantined().is_empty();
        answer
    }

    pub(super) fn all(&self) -> Vec<Arc<Replica>> {
        lock(&self.state).replicas.values().cloned().collect()
    }

    pub(super) fn get(&self, group: GroupId) -> Option<Arc<Replica>> {
        lock(&self.state).replicas.get(&group).cloned()
    }

    pub(super) fn tombstone(&self, group: GroupId) -> Option<ReplicaId> {
        lock(&self.state).tombstones.get(&group).copied()
    }

    pub(super) fn is_gone(&self, group: GroupId, id: ReplicaId) -> bool {
        lock(&self.state).tombstones.get(&group).is_some_and(|last| id <= *last)
    }

    /// Whether a running node has applied entries of the metadata that `replica` lacks.
    pub(super) async fn is_surpassed(&self, replica: &Replica) -> bool {
        if replica.group != METADATA {
            return false;
        }
        let own = replica.report();
        let last = own.last.max(own.applied);
        let mut nodes = self.peers.nodes();
        nodes.retain(|node| *node != self.peers.id() && self.peers.has_greeted(*node));
        let ask =
            |node| self.peers.call(node, Lane::Main, Service::Survey, Bytes::new(), SURVEY_TIME);
        let answers = futures_util::future::join_all(nodes.into_iter().map(ask)).await;
        let surveys = answers.into_iter().filter_map(|answer| decode::<Survey>(answer.ok()?).ok());
        surveys.flat_map(|it| it.replicas).any(|it| it.group == METADATA && it.applied > last)
    }

    /// The leader by the pulse.
    pub(super) fn leader_of(&self, replica: &Replica) -> Option<NodeId> {
        if self.pulse.leads(replica.group) {
            return Some(self.peers.id());
        }
        let term = replica.term();
        self.pulse.heard.borrow().leader_of(replica.group, replica.id, term)
    }

    /// Makes an empty replica, which can vote and take an image.
    pub(super) async fn introduce(
        self: &Arc<Self>,
        group: GroupId,
        id: ReplicaId,
        outline: &Bytes,
    ) -> Result<()> {
        let refusal = |why| Err(Error::new(ErrorKind::Busy, "cluster", why));
        if let Some(older) =
            self.get(group).filter(|it| it.id < id && it.machine.applied().is_none())
        {
            self.remove(group, older.id).await?;
        }
        let mut state = lock(&self.state);
        match state.replicas.get(&group) {
            Some(replica) if replica.id == id => return Ok(()),
            Some(_) => return refusal("the node still has another replica of the group"),
            None if state.tombstones.get(&group) >= Some(&id) => {
                return refusal("the replica was removed");
            }
            None => {}
        }
        let Some(machine) = state.admit.as_ref().and_then(|admit| admit(group, id, Some(outline)))
        else {
            return refusal("the node has no room for the replica");
        };
        let replica = Replica::new(self, group, id, machine, Held::default());
        replica.spawn(self, Election::AfterTimeout);
        state.replicas.insert(group, replica);
        Ok(())
    }

    pub(super) fn stage(&self, group: GroupId) -> Stage {
        let fs = Arc::clone(&self.host.fs);
        Stage { fs, directory: self.directory.clone(), group, store: self.store.clone() }
    }

    fn register(
        &self,
        group: GroupId,
        id: ReplicaId,
        machine: Arc<dyn Machine>,
        held: Held,
    ) -> Arc<Replica> {
        let replica = Replica::new(self, group, id, machine, held);
        lock(&self.state).replicas.insert(group, Arc::clone(&replica));
        replica
    }

    /// Refuses further calls to a replica, and stops it.
    async fn condemn(&self, group: GroupId, id: ReplicaId) -> Option<Arc<Replica>> {
        let replica = self.get(group).filter(|replica| replica.id == id)?;
        lock(&self.state).tombstones.insert(group, id);
        replica.stop().await;
        Some(replica)
    }
}
