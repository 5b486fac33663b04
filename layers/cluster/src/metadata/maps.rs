//! [`Maps`]: a node's view of the replicated maps. It finds their leaders, and follows the metadata.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::Result;
use ferrokit_primitives::compiled_once;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::async_trait;

use super::fetch::next_state;
use super::machine::MapMachine;
use super::session::{FETCH_TIME, MapLeader, MapSession};
use super::{CONTROLLER_ROLE, Catalog, METADATA, UNKNOWN_REQUEST};
use crate::gossip::Gossip;
use crate::peers::{Lane, Peers, Service};
use crate::raft::Admit;
use crate::store::Store;
use crate::wire::map_request::Request;
use crate::wire::map_response::Response;
use crate::wire::{MapRequest, MapResponse, Members, ReplicaId, decode, encode};
use crate::{Condition, Deposed, GroupId, Groups, Machine, NodeId, lock};

/// For how many election times a request looks for a leader. One attempt may take half of that.
const ASK_ELECTIONS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(20);
/// The leader answers the fetches of all nodes, so each fetches less often in a large cluster.
const FETCH_PAUSE_PER_NODE: Duration = Duration::from_millis(1);
const FETCH_PAUSE_MAX: Duration = Duration::from_millis(100);
/// How often a waiting call checks whether its node still leads.
const RECHECK_PERIOD: Duration = Duration::from_millis(100);

/// Why a map's leader has not done something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MapError {
    /// The leader will not do it.
    #[error("{0}")]
    Refused(String),
    /// No leader with a majority was reached. The request may have had its effect.
    #[error("the node cannot reach a majority of the cluster")]
    Unavailable,
}

/// A program on a cluster.
#[async_trait]
pub trait Application: Send + Sync {
    /// Makes an empty machine, unless there is no room for its [outline](Machine::outline). Without
    /// one, the replica was there before the node's start. It must not call the cluster.
    fn admit(
        &self,
        group: GroupId,
        replica: ReplicaId,
        outline: Option<&Bytes>,
    ) -> Option<Arc<dyn Machine>>;

    /// Answers a [`call`](crate::Cluster::call).
    async fn answer(&self, request: Bytes) -> Bytes;

    /// Answers a [`visit`](crate::visit). `None` refuses it.
    async fn answer_visit(&self, _request: Bytes) -> Option<Bytes> {
        None
    }

    /// Begins to lead the metadata or one of the program's maps.
    fn lead(&self, group: GroupId, session: Arc<MapSession>) -> Arc<dyn MapLeader>;

    /// Whether a leaving node may still have a replica of one of the program's machines.
    fn has_data_on(&self, catalog: &Catalog, node: NodeId) -> bool;
}

type Office = (Arc<MapSession>, Arc<dyn MapLeader>);

pub(crate) struct Maps {
    /// The newest known state of the metadata.
    pub(crate) catalog: watch::Sender<Arc<Catalog>>,
    pub(crate) is_draining: watch::Sender<bool>,
    /// When the metadata's leader has last answered.
    pub(crate) last_fetch: Mutex<Option<Instant>>,
    pub(super) store: Store,
    pub(super) peers: Arc<Peers>,
    pub(super) gossip: Arc<Gossip>,
    groups: Arc<Groups>,
    /// The role of each map's nodes.
    roles: BTreeMap<GroupId, &'static str>,
    application: Mutex<Option<Arc<dyn Application>>>,
    offices: Mutex<BTreeMap<GroupId, Office>>,
    /// The node that has last answered as each map's leader.
    leaders: Mutex<BTreeMap<GroupId, NodeId>>,
    /// The nodes of each map, as its leader has last told them.
    hosts: Mutex<BTreeMap<GroupId, Vec<NodeId>>>,
}

impl Maps {
    pub(crate) fn new(
        groups: Arc<Groups>,
        gossip: Arc<Gossip>,
        further: &[(GroupId, &'static str)],
    ) -> Self {
        Self {
            catalog: watch::Sender::default(),
            is_draining: watch::Sender::new(false),
            last_fetch: Mutex::default(),
            store: groups.store.clone(),
            peers: Arc::clone(&groups.peers),
            gossip,
            groups,
            roles: further.iter().copied().chain([(METADATA, CONTROLLER_ROLE)]).collect(),
            application: Mutex::default(),
            offices: Mutex::default(),
            leaders: Mutex::default(),
            hosts: Mutex::default(),
        }
    }

    /// Returns the stored replicas.
    pub(crate) async fn load(
        self: &Arc<Self>,
        application: Arc<dyn Application>,
    ) -> Result<Vec<(GroupId, ReplicaId, Arc<dyn Machine>)>> {
        *lock(&self.application) = Some(application);
        let mut machines = Vec::new();
        for group in self.roles.keys().copied() {
            if let Some(machine) = MapMachine::load(self, group).await? {
                machines.push((group, machine.replica, Arc::new(machine) as _));
            }
        }
        Ok(machines)
    }

    /// Makes the empty replicas of maps, and leaves other groups to the program.
    pub(crate) fn admission(self: &Arc<Self>, application: &Arc<dyn Application>) -> Admit {
        let maps = Arc::clone(self);
        let application = Arc::clone(application);
        Arc::new(move |group, id, outline| match maps.roles.contains_key(&group) {
            true => Some(Arc::new(MapMachine::empty(Arc::clone(&maps), group, id))),
            false => application.admit(group, id, outline),
        })
    }

    /// The metadata as this node has stored it, even without a leader. `None` without a replica.
    pub(crate) async fn stored_catalog(self: &Arc<Self>) -> Option<Arc<Catalog>> {
        Some(MapMachine::load(self, METADATA).await.ok()??.current())
    }

    /// Lets go of the program, which refers back to this.
    pub(crate) fn release(&self) {
        let application = lock(&self.application).take();
        drop(application);
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.borrow())
    }

    /// Sends a request to the leader of a map, again and again until one answers.
    pub(crate) fn ask(
        &self,
        group: GroupId,
        request: Request,
    ) -> impl Future<Output = Result<Bytes, MapError>> {
        compiled_once(async move {
            let deadline = Instant::now() + self.peers.patience(ASK_ELECTIONS);
            let request = MapRequest { group, request: Some(request), takes_pages: true };
            let mut next = self.leader(group);
            let mut guesses = 0;
            for attempt in 0.. {
                let node = next.take().or_else(|| self.guess_leader(group, &mut guesses));
                let node = node.ok_or(MapError::Unavailable)?;
                match self.ask_node(node, &request).await {
                    Some(Response::Answer(answer)) => {
                        lock(&self.leaders).insert(group, node);
                        return Ok(answer);
                    }
                    Some(Response::Refusal(why)) => return Err(MapError::Refused(why)),
                    Some(Response::Redirection(other)) if other != 0 && other != node => {
                        next = Some(other)
                    }
                    _ => drop(lock(&self.leaders).remove(&group)),
                }
                if Instant::now() >= deadline {
                    break;
                }
                if attempt > 0 {
                    sleep(PAUSE).await;
                }
                next = next.or_else(|| self.groups.leader(group).filter(|leader| *leader != node));
            }
            Err(MapError::Unavailable)
        })
    }

    pub(crate) async fn answer(&self, call: MapRequest) -> MapResponse {
        let office = lock(&self.offices).get(&call.group).cloned();
        let hosts = office.as_ref().map(|(session, _)| session.hosts()).unwrap_or_default();
        let answer = match (office, call.request) {
            (Some((session, leader)), Some(request)) => {
                session.answer(&*leader, request, call.takes_pages).await
            }
            (Some(_), None) => Err(MapError::Refused(UNKNOWN_REQUEST.into())),
            (None, _) => Err(MapError::Unavailable),
        };
        let response = match answer {
            Ok(answer) => Response::Answer(answer),
            Err(MapError::Refused(why)) => Response::Refusal(why),
            Err(MapError::Unavailable) => {
                Response::Redirection(self.leader(call.group).unwrap_or(0))
            }
        };
        MapResponse { response: Some(response), hosts }
    }

    /// Keeps the catalog and the addresses up to date.
    pub(crate) async fn follow(self: Arc<Self>) {
        loop {
            let known = self.catalog();
            let began = Instant::now();
            let ask = |request| async { decode(self.ask(METADATA, request).await.ok()?).ok() };
            let Some(catalog) = next_state(&known, ask).await else {
                sleep(FETCH_TIME / 10).await;
                continue;
            };
            *lock(&self.last_fetch) = Some(Instant::now());
            if catalog.version != known.version {
                self.learn_contacts(&known, &catalog);
                self.catalog.send_replace(Arc::new(catalog));
            }
            // Changes within this time share a fetch.
            if began.elapsed() < FETCH_TIME {
                let pause = FETCH_PAUSE_PER_NODE * self.peers.nodes().len() as u32;
                sleep(pause.clamp(PAUSE, FETCH_PAUSE_MAX)).await;
            }
        }
    }

    fn learn_contacts(&self, known: &Catalog, catalog: &Catalog) {
        if !catalog.has_other_members_than(known) {
            return;
        }
        let mut contacts = catalog.contacts();
        // A node's own greeting has a newer address than a catalog in which that has not changed.
        let before = known.contacts().addresses;
        contacts.addresses.retain(|node, address| match before.get(node) {
            Some(earlier) => earlier != address,
            None => !self.peers.has_greeted(*node),
        });
        self.peers.learn(contacts.addresses, &contacts.removed);
    }

    pub(super) async fn members_of(&self, group: GroupId) -> Result<Members, MapError> {
        decode(self.ask(group, Request::Members(true)).await?).map_err(|_| MapError::Unavailable)
    }

    pub(super) fn further_groups(&self) -> impl Iterator<Item = GroupId> {
        self.roles.keys().copied().filter(|group| *group != METADATA)
    }

    pub(super) fn role_of(&self, group: GroupId) -> &'static str {
        self.roles.get(&group).copied().unwrap_or(CONTROLLER_ROLE)
    }

    pub(super) fn has_data_on(&self, catalog: &Catalog, node: NodeId) -> bool {
        let application = lock(&self.application).clone();
        application.is_none_or(|application| application.has_data_on(catalog, node))
    }

    pub(super) fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// Waits, but no longer than until a drain begins.
    pub(super) async fn pause(&self, time: Duration) {
        _ = timeout(time, self.is_draining.subscribe().changed()).await;
    }

    pub(super) fn enter(
        &self,
        group: GroupId,
        session: &Arc<MapSession>,
    ) -> Option<Arc<dyn MapLeader>> {
        let application = lock(&self.application).clone()?;
        let leader = application.lead(group, Arc::clone(session));
        lock(&self.offices).insert(group, (Arc::clone(session), Arc::clone(&leader)));
        Some(leader)
    }

    pub(super) fn leave(&self, group: GroupId) {
        let office = lock(&self.offices).remove(&group);
        drop(office);
    }

    fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.groups.leader(group).or_else(|| lock(&self.leaders).get(&group).copied())
    }

    /// The map's own nodes hear of a new leader first, so every second guess is one of them. The other
    /// guesses find a map that has moved.
    fn guess_leader(&self, group: GroupId, guesses: &mut usize) -> Option<NodeId> {
        let guess = std::mem::replace(guesses, *guesses + 1);
        let hosts = lock(&self.hosts).get(&group).cloned();
        let (mut nodes, turn) = match hosts {
            Some(hosts) if guess.is_multiple_of(2) => (hosts, guess / 2),
            Some(_) => (self.peers.nodes(), guess / 2),
            None => (self.peers.nodes(), guess),
        };
        // A call to a dead node may take half of the time that the request has.
        let liveness = self.gossip.liveness.borrow();
        nodes.sort_by_key(|node| liveness.get(node) == Some(&Condition::Dead));
        nodes.get(turn % nodes.len().max(1)).copied()
    }

    async fn ask_node(&self, node: NodeId, request: &MapRequest) -> Option<Response> {
        let time = self.peers.patience(ASK_ELECTIONS) / 2;
        if node == self.peers.id() {
            return timeout(time, self.answer(request.clone())).await.ok()?.response;
        }
        let call = self.peers.call(node, Lane::Main, Service::Map, encode(request), time);
        // A machine that has lost its power does not close its connections.
        let leader = self.groups.leader(request.group);
        let change_of_leader = async {
            if self.groups.is_vacant(request.group) {
                return std::future::pending().await;
            }
            while self.groups.leader(request.group) == leader {
                sleep(RECHECK_PERIOD).await;
            }
        };
        let answer: MapResponse = tokio::select! {
            biased;
            answer = call => decode(answer.ok()?).ok()?,
            () = change_of_leader => return None,
        };
        if !answer.hosts.is_empty() {
            lock(&self.hosts).insert(request.group, answer.hosts);
        }
        answer.response
    }
}

impl From<Deposed> for MapError {
    fn from(_: Deposed) -> Self {
        Self::Unavailable
    }
}
