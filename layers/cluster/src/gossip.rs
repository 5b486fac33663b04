//! [`Gossip`]: which nodes are alive, by chitchat's phi-accrual detector.
//!
//! chitchat has no authentication, so its datagrams travel in the links of the peers. It names a
//! node by a socket address, which here is the node's id.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chitchat::transport::{Socket, Transport};
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatId, ChitchatMessage, Deserializable, FailureDetectorConfig,
    Serializable, spawn_chitchat,
};
use ferrokit_engine::{Error, ErrorKind, Result};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tonic::async_trait;

use crate::peers::{Lane, Peers, Service};
use crate::{NodeId, lock};

const ROUNDS_PER_TIMEOUT: u32 = 10;
/// The longest time between two rounds, unless the program sets another.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// Further datagrams are dropped, as a socket would.
const DATAGRAMS_MAX: usize = 256;
const CONDITION_KEY: &str = "condition";
/// How long the runs of a node before its last restart are remembered.
const MEMORY: Duration = Duration::from_secs(600);

/// How a node is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It answers, and has room.
    Alive,
    /// It answers, but its device is nearly full.
    Full,
    /// It is silent, or its storage has failed.
    Dead,
}

/// The condition of each node that is not removed.
pub type Liveness = BTreeMap<NodeId, Condition>;

type Datagram = (NodeId, Bytes);

pub(crate) struct Gossip {
    pub(crate) liveness: watch::Sender<Liveness>,
    pub(crate) own_condition: Mutex<Condition>,
    pub(crate) round_max: Mutex<Duration>,
    peers: Arc<Peers>,
    datagrams: mpsc::Sender<Datagram>,
    /// chitchat takes it at the start.
    inbox: Mutex<Option<mpsc::Receiver<Datagram>>>,
}

struct LinkSocket {
    peers: Arc<Peers>,
    inbox: mpsc::Receiver<Datagram>,
}

/// The newest run and heartbeat of each node, and when they were first seen.
type Sightings = BTreeMap<NodeId, (Option<(u64, u64)>, Instant)>;

impl Gossip {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        let (datagrams, inbox) = mpsc::channel(DATAGRAMS_MAX);
        Self {
            liveness: watch::Sender::default(),
            own_condition: Mutex::new(Condition::Alive),
            round_max: Mutex::new(ROUND_MAX),
            peers,
            datagrams,
            inbox: Mutex::new(Some(inbox)),
        }
    }

    pub(crate) fn receive(&self, from: NodeId, datagram: Bytes) {
        _ = self.datagrams.try_send((from, datagram));
    }

    /// `run` counts the starts of this node.
    pub(crate) async fn start(self: Arc<Self>, run: u64, failure_timeout: Duration) -> Result<()> {
        let round = (failure_timeout / ROUNDS_PER_TIMEOUT).min(*lock(&self.round_max));
        let address = address_of(self.peers.id());
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(self.peers.id().to_string(), run, address),
            // The links admit only nodes of this cluster.
            cluster_id: "ferrokit".into(),
            gossip_interval: round,
            listen_addr: address,
            seed_nodes: Vec::new(),
            failure_detector_config: FailureDetectorConfig {
                initial_interval: round,
                max_interval: failure_timeout,
                dead_node_grace_period: MEMORY,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: MEMORY,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let failed = |error: anyhow::Error| Error::new(ErrorKind::Io, "gossip", error.to_string());
        let handle = spawn_chitchat(config, Vec::new(), &*self).await.map_err(failed)?;
        tokio::spawn(async move {
            let mut sightings = Sightings::new();
            loop {
                let review =
                    |chitchat: &mut _| self.review(chitchat, &mut sightings, failure_timeout);
                for stranger in handle.with_chitchat(review).await {
                    _ = handle.gossip(address_of(stranger));
                }
                sleep(round).await;
            }
        });
        Ok(())
    }

    /// A node is dead once the detector suspects it and it has been silent for the timeout. So a
    /// jittery network stretches the timeout. Returns the nodes that chitchat has not heard of.
    fn review(
        &self,
        chitchat: &mut Chitchat,
        sightings: &mut Sightings,
        failure_timeout: Duration,
    ) -> Vec<NodeId> {
        let own_condition = format!("{:?}", *lock(&self.own_condition));
        chitchat.self_node_state().set(CONDITION_KEY, own_condition);
        // The runs of a node come in rising order, so the newest stays.
        let states = chitchat.node_states().iter();
        let states: BTreeMap<_, _> =
            states.map(|(id, state)| (node_at(id.gossip_advertise_addr), state)).collect();
        let trusted: Vec<_> = chitchat.live_nodes().collect();
        let mut liveness = Liveness::new();
        for node in self.peers.nodes() {
            let state = states.get(&node);
            let beat = state.map(|it| (it.chitchat_id().generation_id, it.heartbeat().into()));
            let sighting = sightings.entry(node).or_insert((beat, Instant::now()));
            if sighting.0 < beat {
                *sighting = (beat, Instant::now());
            }
            let is_suspect = !state.is_some_and(|state| trusted.contains(&state.chitchat_id()));
            let condition = match state.and_then(|state| state.get(CONDITION_KEY)) {
                _ if is_suspect && sighting.1.elapsed() >= failure_timeout => Condition::Dead,
                Some("Dead") => Condition::Dead,
                Some("Full") => Condition::Full,
                _ => Condition::Alive,
            };
            liveness.insert(node, condition);
        }
        let strangers =
            liveness.keys().copied().filter(|node| !states.contains_key(node)).collect();
        self.publish(liveness);
        strangers
    }

    fn publish(&self, liveness: Liveness) {
        self.liveness.send_if_modified(|known| {
            for (node, condition) in &liveness {
                if known.get(node).is_some_and(|before| before != condition) {
                    tracing::info!(node, ?condition, "the condition of a node has changed");
                }
            }
            std::mem::replace(known, liveness) != *known
        });
    }
}

#[async_trait]
impl Transport for Gossip {
    async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let inbox =
            lock(&self.inbox).take().ok_or_else(|| anyhow::anyhow!("gossip runs already"))?;
        Ok(Box::new(LinkSocket { peers: Arc::clone(&self.peers), inbox }))
    }
}

#[async_trait]
impl Socket for LinkSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let datagram = Bytes::from(message.serialize_to_vec());
        let peers = Arc::clone(&self.peers);
        tokio::spawn(async move {
            _ = peers.call(node_at(to), Lane::Main, Service::Gossip, datagram, ROUND_MAX).await;
        });
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        while let Some((from, datagram)) = self.inbox.recv().await {
            match ChitchatMessage::deserialize(&mut &datagram[..]) {
                Ok(message) => return Ok((address_of(from), message)),
                Err(error) => tracing::warn!(from, %error, "gossip is malformed"),
            }
        }
        anyhow::bail!("the node has stopped")
    }
}

fn address_of(node: NodeId) -> SocketAddr {
    (Ipv6Addr::from_bits(node.into()), 1).into()
}

fn node_at(address: SocketAddr) -> NodeId {
    match address.ip() {
        IpAddr::V6(ip) => ip.to_bits() as NodeId,
        IpAddr::V4(_) => 0,
    }
}
