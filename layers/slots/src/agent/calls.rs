//! Calls between servers: how they are made and answered.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ferrokit_cluster::wire::ReplicaId;
use ferrokit_cluster::{
    Application, Catalog, Cluster, GroupId, Lane, Machine, MapLeader, MapSession,
};
use ferrokit_engine::Error;
use ferrokit_primitives::compiled_once;
use futures_util::future::{BoxFuture, join_all};
use prost::Message;

use super::Agent;
use super::moving::Room;
use crate::leader::Leader;
use crate::wire::call::Subject;
use crate::wire::{Call, Reply, SlotMap, decode, encode};
use crate::{MapError, NodeId, lock};

pub(super) const UNKNOWN_CALL: &str = "the server does not know this call";
const MAP_TIME: Duration = Duration::from_millis(500);

/// Why a call, or the work behind it, has failed.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) why: String,
    /// The same call may succeed soon.
    pub(super) is_busy: bool,
}

impl Fault {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_busy: false }
    }

    pub(super) fn busy(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_busy: true }
    }

    /// What a [`Reply`] says.
    pub(super) fn or_answer_in(reply: Bytes) -> Result<Bytes, Self> {
        let Reply { answer, refusal, is_busy } = decode(reply)?;
        if refusal.is_empty() { Ok(answer) } else { Err(Self { why: refusal, is_busy }) }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::new(error.to_string())
    }
}

impl From<MapError> for Fault {
    fn from(error: MapError) -> Self {
        Self { why: error.to_string(), is_busy: error == MapError::Unavailable }
    }
}

impl From<Fault> for MapError {
    fn from(fault: Fault) -> Self {
        Self::Refused(fault.why)
    }
}

fn reply(outcome: Result<Bytes, Fault>) -> Bytes {
    encode(&match outcome {
        Ok(answer) => Reply { answer, ..Reply::default() },
        Err(Fault { why, is_busy }) => Reply { refusal: why, is_busy, ..Reply::default() },
    })
}

pub(super) fn call(
    cluster: &Cluster,
    node: NodeId,
    subject: Subject,
    time: Duration,
) -> impl Future<Output = Result<Bytes, Fault>> {
    compiled_once(async move {
        let is_bulk = matches!(subject, Subject::Transfer(_) | Subject::Publications(_));
        let lane = if is_bulk { Lane::Bulk } else { Lane::Main };
        let reply = cluster.call(node, lane, encode(&Call { subject: Some(subject) }), time).await;
        Fault::or_answer_in(reply.map_err(|error| Fault::new(error.to_string()))?)
    })
}

/// A [`call`] whose answer is a message.
pub(super) async fn ask<M: Message + Default>(
    cluster: &Cluster,
    node: NodeId,
    subject: Subject,
    time: Duration,
) -> Result<M, Fault> {
    Ok(decode(call(cluster, node, subject, time).await?)?)
}

impl Agent {
    /// Gives a server the current map sooner than the leader would.
    pub(super) async fn send_map_to(&self, node: NodeId) -> Result<(), Fault> {
        let subject = Subject::NewerMap(SlotMap::clone(&self.map()));
        call(&*self.current_cluster()?, node, subject, MAP_TIME).await.map(drop)
    }

    /// Completes when all servers that answer in time have this server's map.
    pub fn spread_map(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let view = self.gate.view();
            let others =
                view.map.servers.values().filter(|it| it.node != view.node && !it.is_failed);
            join_all(others.map(|server| self.send_map_to(server.node))).await;
        })
    }
}

/// The agent, as `ferrokit-cluster` sees it.
pub(super) struct Answering {
    agent: Arc<Agent>,
    cluster: Weak<Cluster>,
}

impl Answering {
    pub(super) fn new(agent: &Arc<Agent>, cluster: &Arc<Cluster>) -> Self {
        Self { agent: Arc::clone(agent), cluster: Arc::downgrade(cluster) }
    }

    async fn answer_call(&self, request: Bytes) -> Result<Bytes, Fault> {
        let agent = &self.agent;
        match decode::<Call>(request)?.subject {
            Some(Subject::Progress(_)) => return Ok(encode(&agent.progress().await)),
            Some(Subject::Map(_)) => return Ok(encode(&*agent.map())),
            Some(Subject::NewerMap(map)) => agent.adopt(&*agent.current_cluster()?, map),
            Some(Subject::Transfer(transfer)) => {
                agent.in_bulk(async |agent| agent.receive(transfer).await).await?;
            }
            Some(Subject::Publications(it)) => {
                it.all.iter().chain(&it.of_tenants).for_each(|it| agent.data.deliver(it))
            }
            Some(Subject::Custody(wanted)) => {
                let custody = agent.in_bulk(async move |agent| agent.answer_custody(wanted).await);
                return Ok(encode(&custody.await?));
            }
            Some(Subject::Room(bytes)) => return Ok(agent.lack_of_room(Room::Store, bytes)),
            Some(Subject::DeviceRoom(bytes)) => return Ok(agent.lack_of_room(Room::Device, bytes)),
            Some(Subject::MoveProgress(_)) => return Ok(encode(&*lock(&agent.moving.progress))),
            None => return Err(Fault::new(UNKNOWN_CALL)),
        }
        Ok(Bytes::new())
    }
}

#[async_trait]
impl Application for Answering {
    fn admit(&self, _: GroupId, _: ReplicaId, _: Option<&Bytes>) -> Option<Arc<dyn Machine>> {
        None
    }

    async fn answer(&self, request: Bytes) -> Bytes {
        reply(self.answer_call(request).await)
    }

    async fn answer_visit(&self, request: Bytes) -> Option<Bytes> {
        Some(reply(async { self.agent.receive_visit(decode(request)?).await }.await))
    }

    fn lead(&self, _: GroupId, session: Arc<MapSession>) -> Arc<dyn MapLeader> {
        let cluster = self.cluster.upgrade().expect("a cluster that elects a leader is running");
        Arc::new(Leader::new(cluster, session))
    }

    fn has_data_on(&self, _: &Catalog, _: NodeId) -> bool {
        false
    }
}
