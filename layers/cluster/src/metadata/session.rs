//! [`MapSession`]: the leader of a map.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::async_trait;

use super::machine::MapMachine;
use super::maps::{MapError, Maps};
use super::{Catalog, METADATA, Placement, fetch, members, orders};
use crate::wire::map_request::Request;
use crate::wire::{MapChange, MapChanges, Members, encode};
use crate::{Deposed, GroupId, Leadership, NodeId, Placing, lock};

/// How long a fetch waits for a change. A link that is silent for a second also sends a ping.
pub(super) const FETCH_TIME: Duration = Duration::from_millis(950);
const REVIEW_PERIOD: Duration = Duration::from_millis(500);
const PLACING_PERIOD: Duration = Duration::from_millis(50);

/// What the program does while this node leads a map.
#[async_trait]
pub trait MapLeader: Send + Sync {
    /// Answers a call of [`Cluster::ask`](crate::Cluster::ask). A request may come more than once.
    async fn answer(&self, request: Bytes) -> Result<Bytes, MapError>;

    /// Works in the background. If it returns, the session ends.
    async fn run(&self);
}

/// Reads and changes a map as its leader.
pub struct MapSession {
    machine: Arc<MapMachine>,
    leadership: Leadership,
    draft: Mutex<Draft>,
    /// The nodes of the group at the last review. This one is last, as callers ask them when it fails.
    hosts: Mutex<Vec<NodeId>>,
    has_drafted: Notify,
    /// A node has joined, or is leaving.
    wants_review: Notify,
    /// How many of the decisions that change the map are applied.
    applied: watch::Sender<u64>,
    /// Set when the outcome of a change is unknown, and when the leadership ends.
    has_ended: watch::Sender<bool>,
}

/// The map after all decisions, applied or not.
struct Draft {
    catalog: Catalog,
    /// Those that are not proposed yet.
    changes: Vec<MapChange>,
    decisions: u64,
}

/// Ends the session, and withdraws it from the node's maps.
struct Ending<'a>(&'a MapSession);

impl MapSession {
    /// The map. It is the newest after [`confirm`](Self::confirm).
    pub fn catalog(&self) -> Arc<Catalog> {
        self.machine.current()
    }

    /// Follows the map.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Catalog>> {
        self.machine.catalog.subscribe()
    }

    /// The nodes that vote in the map's group, in rising order. `None` while they change.
    pub fn voters(&self) -> Option<Vec<NodeId>> {
        Some(self.leadership.members()).filter(Members::is_settled).map(|it| it.nodes())
    }

    /// Completes if this node has been the leader after the call began.
    ///
    /// # Errors
    /// If it cannot tell.
    pub async fn confirm(&self) -> Result<(), Deposed> {
        self.leadership.confirm().await?;
        if *self.has_ended.borrow() { Err(Deposed) } else { Ok(()) }
    }

    /// Lets `decide` see the map after all earlier decisions. It completes when those and its own
    /// changes are applied. Decisions that come while an entry is in flight share the next one.
    ///
    /// # Errors
    /// That of `decide`; `Unavailable`, after which the changes may still be applied.
    pub async fn update<T>(
        &self,
        decide: impl FnOnce(&Catalog, &mut Vec<MapChange>) -> Result<T, MapError>,
    ) -> Result<T, MapError> {
        let mut changes = Vec::new();
        let (decision, decisions) = {
            let mut draft = lock(&self.draft);
            let decision = decide(&draft.catalog, &mut changes);
            if decision.is_ok() && !changes.is_empty() {
                draft.catalog.change(changes.iter().cloned());
                draft.changes.append(&mut changes);
                draft.decisions += 1;
                self.has_drafted.notify_one();
            }
            (decision, draft.decisions)
        };
        let mut has_ended = self.has_ended.subscribe();
        let mut applied = self.applied.subscribe();
        tokio::select! {
            biased;
            _ = has_ended.wait_for(|has_ended| *has_ended) => Err(Deposed.into()),
            _ = applied.wait_for(|applied| *applied >= decisions) => decision,
        }
    }

    /// The replicas of another map, from its leader.
    ///
    /// # Errors
    /// `Unavailable` after some seconds.
    pub async fn members_of(&self, group: GroupId) -> Result<Members, MapError> {
        self.machine.maps.members_of(group).await
    }

    pub(super) fn hosts(&self) -> Vec<NodeId> {
        lock(&self.hosts).clone()
    }

    async fn propose_changes(&self) -> Result<Infallible, Deposed> {
        loop {
            self.has_drafted.notified().await;
            let (changes, decisions) = {
                let mut draft = lock(&self.draft);
                (std::mem::take(&mut draft.changes), draft.decisions)
            };
            if changes.is_empty() {
                continue;
            }
            self.leadership.propose(encode(&MapChanges { changes })).await?;
            lock(&self.draft).catalog.version = self.catalog().version;
            self.applied.send_replace(decisions);
        }
    }

    pub(super) async fn run(machine: Arc<MapMachine>, leadership: Leadership) {
        let catalog = Catalog::clone(&machine.current());
        let session = Arc::new(Self {
            machine,
            leadership,
            draft: Mutex::new(Draft { catalog, changes: Vec::new(), decisions: 0 }),
            hosts: Mutex::default(),
            has_drafted: Notify::new(),
            wants_review: Notify::new(),
            applied: watch::Sender::new(0),
            has_ended: watch::Sender::new(false),
        });
        let maps = &session.machine.maps;
        let Some(leader) = maps.enter(session.machine.group, &session) else { return };
        let _ending = Ending(&session);
        tokio::select! {
            _ = session.propose_changes() => {}
            () = leader.run() => {}
            _ = session.review(maps) => {}
        }
    }

    pub(super) async fn answer(
        &self,
        leader: &dyn MapLeader,
        request: Request,
        takes_pages: bool,
    ) -> Result<Bytes, MapError> {
        match request {
            Request::Fetch(version) => {
                let mut catalog = self.subscribe();
                _ = timeout(FETCH_TIME, catalog.wait_for(|it| it.version != version)).await;
                Ok(encode(&match self.machine.changes_since(version) {
                    Some(changes) => changes,
                    None if takes_pages => fetch::page(&self.catalog(), Bytes::new()),
                    None => fetch::whole(&self.catalog()),
                }))
            }
            Request::Page(start) => Ok(encode(&fetch::page(&self.catalog(), start))),
            Request::Members(_) => {
                self.confirm().await?;
                Ok(encode(&self.leadership.members()))
            }
            Request::Join(member) => {
                self.confirm().await?;
                let admission =
                    self.update(|catalog, changes| members::admit(catalog, member, changes));
                let admission = admission.await?;
                self.wants_review.notify_one();
                Ok(encode(&admission))
            }
            Request::Decommission(node) => {
                self.confirm().await?;
                self.update(|catalog, changes| orders::dismiss(catalog, node, changes)).await?;
                self.wants_review.notify_one();
                Ok(Bytes::new())
            }
            Request::Order(order) => {
                self.confirm().await?;
                let maps = &self.machine.maps;
                self.update(|catalog, changes| orders::obey(maps, catalog, &order, changes))
                    .await?;
                self.wants_review.notify_one();
                Ok(Bytes::new())
            }
            Request::Application(request) => leader.answer(request).await,
        }
    }

    /// Keeps the group on live nodes. It also ends a session that has lost its majority, whose
    /// fetches would otherwise show that nothing changes.
    async fn review(&self, maps: &Maps) -> Result<(), MapError> {
        let group = self.machine.group;
        loop {
            self.confirm().await?;
            let catalog = if group == METADATA { self.catalog() } else { maps.catalog() };
            let members = self.leadership.members();
            let mut hosts = members.nodes();
            hosts.sort_by_key(|node| *node == maps.peers.id());
            *lock(&self.hosts) = hosts;
            let placement =
                Placement::new(&catalog, &maps.gossip.liveness.borrow(), maps.role_of(group));
            let nodes = placement.keep(group, &members.nodes());
            let mut placing = self.leadership.place(&nodes).await?;
            let others = || nodes.iter().copied().filter(|node| *node != maps.peers.id());
            if maps.is_draining()
                && let Some(successor) = others().find(|node| self.leadership.can_succeed(*node))
            {
                placing = Placing::HandOver(successor);
            }
            match placing {
                Placing::HandOver(successor) => self.leadership.hand_over(successor).await,
                Placing::UnderWay => sleep(PLACING_PERIOD).await,
                Placing::Done => {
                    if group == METADATA {
                        members::remove_vacated(self, maps, &members).await?;
                    }
                    tokio::select! {
                        biased;
                        () = maps.pause(REVIEW_PERIOD) => {}
                        () = self.wants_review.notified() => {}
                    }
                }
            }
        }
    }
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.has_ended.send_replace(true);
        self.0.machine.maps.leave(self.0.machine.group);
    }
}
