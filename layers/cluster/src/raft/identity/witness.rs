//! [`Witness`]: a node's own lineage and quarantine, and its sightings of the others.
//!
//! Each Raft call names the runs of both ends, and is taken only if those have accepted each other.
//! A node accepts one run of each peer at a time. So a process whose clone was accepted counts no more.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Durability, ErrorKind, Result, WriteOptions};
use ferrokit_storage::{Host, Log};
use tokio::sync::{SetOnce, watch};
use tokio::time::Instant;

use crate::peers::Peers;
use crate::planted::{self, Fault};
use crate::raft::groups::lost_log;
use crate::store::Store;
use crate::wire::{
    Lineage, LogPoint, Mark, Quarantine, ReplicaId, Seal, Sighting, WitnessRecord, encode,
};
use crate::{GroupId, NodeId, lock};

const RECORD_KEY: &[u8] = b"witness";

/// What a replica may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum Standing {
    /// Nothing, because it does not know what it has forgotten.
    Isolated,
    /// It takes entries. It supports only a candidate whose log reaches this point.
    CatchingUp(Option<LogPoint>),
    Trusted,
}

pub(in crate::raft) struct Witness {
    /// Changes with the standing of any replica.
    pub(super) standings: watch::Sender<()>,
    /// A node that hears another process with this node's identity.
    pub(super) twin_seen_by: SetOnce<NodeId>,
    pub(super) peers: Arc<Peers>,
    pub(super) state: Mutex<State>,
    /// When the last meeting with each node ended. Locked during a meeting.
    pub(super) meetings: Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
    /// Locked before `state`.
    saved: tokio::sync::Mutex<WitnessRecord>,
    host: Host,
    store: Store,
    log: Arc<Log>,
    directory: String,
}

pub(super) struct State {
    pub(super) lineage: Lineage,
    pub(super) run_began: Instant,
    pub(super) quarantine: Option<Quarantine>,
    /// What the quarantined replicas must reach, as far as that is known.
    pub(super) floors: BTreeMap<(GroupId, ReplicaId), Option<LogPoint>>,
    pub(super) sightings: BTreeMap<NodeId, Sighting>,
    /// When each sighted run was last met.
    pub(super) last_met: BTreeMap<NodeId, Instant>,
    seal: Option<Seal>,
}

impl State {
    pub(super) fn standing(&self, group: GroupId, id: ReplicaId) -> Standing {
        if self.quarantine.as_ref().is_none_or(|it| it.released.get(&group) == Some(&id)) {
            return Standing::Trusted;
        }
        self.floors.get(&(group, id)).map_or(Standing::Isolated, |last| Standing::CatchingUp(*last))
    }

    /// Returns whether `mark` is of the accepted run of the node.
    pub(super) fn advance(&mut self, node: NodeId, mark: Mark) -> bool {
        let known = self.sightings.get_mut(&node).and_then(|sighting| sighting.mark.as_mut());
        let Some(known) = known.filter(|known| known.run == mark.run) else { return false };
        known.position = known.position.max(mark.position);
        true
    }
}

impl Witness {
    /// Begins a run, before the log is written. No peer may learn of the run until
    /// [`renew_seal`](Self::renew_seal) has stored it.
    pub(in crate::raft) async fn open(
        host: &Host,
        store: Store,
        peers: Arc<Peers>,
        log: Arc<Log>,
        directory: &str,
    ) -> Result<Self> {
        let record: WitnessRecord = store.get(RECORD_KEY).await?.unwrap_or_default();
        if log.end().0 < record.position {
            return Err(lost_log(peers.id(), directory, "it is older than the engine"));
        }
        let is_intact = record.seal.map_or(Ok(true), |it| it.is_intact(&*host.fs, directory))?;
        let mut lineage = record.lineage.clone().unwrap_or_default();
        lineage.begin_run(&host.env, log.end().0);
        let state = State {
            lineage,
            run_began: Instant::now(),
            quarantine: record.quarantine.clone(),
            floors: BTreeMap::new(),
            sightings: record.sightings.clone(),
            last_met: BTreeMap::new(),
            seal: record.seal,
        };
        let witness = Self {
            standings: watch::Sender::new(()),
            twin_seen_by: SetOnce::new(),
            peers,
            state: Mutex::new(state),
            meetings: Mutex::default(),
            saved: tokio::sync::Mutex::new(record),
            host: host.clone(),
            store,
            log,
            directory: directory.to_owned(),
        };
        if !is_intact {
            witness.begin_quarantine(&mut lock(&witness.state), 0, "its files were copied".into());
        }
        Ok(witness)
    }

    pub(in crate::raft) fn standing(&self, group: GroupId, id: ReplicaId) -> Standing {
        lock(&self.state).standing(group, id)
    }

    pub(in crate::raft) async fn await_trust(&self, group: GroupId, id: ReplicaId) {
        let mut standings = self.standings.subscribe();
        while self.standing(group, id) != Standing::Trusted {
            _ = standings.changed().await;
        }
    }

    /// This node's mark, and the one that it has of `node`.
    pub(in crate::raft) fn marks(&self, node: NodeId) -> (Mark, Option<Mark>) {
        let state = lock(&self.state);
        let own = Mark { run: state.lineage.current().id, position: self.position() };
        (own, state.sightings.get(&node).and_then(|sighting| sighting.mark))
    }

    /// Whether a call with these marks may be taken. A node of an earlier release sends none.
    pub(in crate::raft) fn admits(
        &self,
        from: NodeId,
        sender: Option<Mark>,
        receiver: Option<Mark>,
    ) -> bool {
        let Some(sender) = sender else { return true };
        let mut state = lock(&self.state);
        let run = state.lineage.current().id;
        receiver.is_some_and(|it| it.run == run && it.position <= self.position())
            && state.advance(from, sender)
    }

    /// Notes how far a node's log was durable when it answered.
    pub(in crate::raft) fn note_answer(&self, node: NodeId, mark: Mark) {
        lock(&self.state).advance(node, mark);
    }

    pub(in crate::raft) fn position(&self) -> u64 {
        self.log.durable(Durability::Synced).0
    }

    /// Also saves the record. A full device keeps its old seal.
    pub(in crate::raft) async fn renew_seal(&self) -> Result<()> {
        let fs = &*self.host.fs;
        let old = lock(&self.state).seal.unwrap_or_default();
        let seal = match old.create_next(fs, &self.directory).await {
            Err(error) if error.kind() == ErrorKind::OutOfSpace => return self.save().await,
            seal => seal?,
        };
        lock(&self.state).seal = Some(seal);
        self.save().await?;
        seal.remove_others(fs, &self.directory)
    }

    /// Isolates all replicas, and goes on in a generation beyond `seen`.
    pub(super) fn begin_quarantine(&self, state: &mut State, seen: u64, evidence: String) {
        state.lineage.generation = state.lineage.generation.max(seen) + 1;
        state.lineage.begin_run(&self.host.env, self.position());
        state.run_began = Instant::now();
        if planted::is(Fault::CopyVotes) {
            return;
        }
        state.floors.clear();
        state.quarantine = Some(Quarantine { evidence, released: BTreeMap::new() });
        self.standings.send_replace(());
    }

    /// Stores the record if it has changed. New positions alone are worth neither a sync of the engine
    /// nor the reserve of a full device.
    pub(super) async fn save(&self) -> Result<()> {
        let mut saved = self.saved.lock().await;
        let record = self.record();
        if record == *saved {
            return Ok(());
        }
        if without_positions(&record) == without_positions(&saved) {
            let Store { engine, keyspace, .. } = &self.store;
            let options = WriteOptions::with_durability(Durability::Os);
            _ = engine.put(*keyspace, RECORD_KEY, &encode(&record), None, &options).await;
        } else {
            self.store.save(RECORD_KEY, &record).await?;
        }
        *saved = record;
        Ok(())
    }

    fn record(&self) -> WitnessRecord {
        let mut state = lock(&self.state);
        state.sightings.retain(|node, _| !self.peers.is_removed(*node));
        WitnessRecord {
            lineage: Some(state.lineage.clone()),
            position: self.position(),
            seal: state.seal,
            quarantine: state.quarantine.clone(),
            sightings: state.sightings.clone(),
        }
    }
}

fn without_positions(record: &WitnessRecord) -> WitnessRecord {
    let mut record = WitnessRecord { position: 0, ..record.clone() };
    for mark in record.sightings.values_mut().filter_map(|sighting| sighting.mark.as_mut()) {
        mark.position = 0;
    }
    record
}
