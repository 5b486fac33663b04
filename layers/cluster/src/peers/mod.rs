//! [`Peers`]: calls to the other nodes. The calls of one [`Class`] to one node share a gRPC stream, so
//! that those of one moment share a system call.

mod detours;
mod dialer;
mod keyring;
mod link;
mod listener;
mod meter;
mod network;
mod outbox;
#[cfg(test)]
mod tests;
mod tunnel;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_primitives::compiled_once;
use tokio::runtime::Handle;
use tokio::sync::{SetOnce, watch};

use self::detours::Reach;
pub(crate) use self::dialer::{Dialer, VERSIONS};
pub use self::dialer::{PeerTls, Security};
pub(crate) use self::keyring::Keyring;
pub(crate) use self::link::Link;
use self::link::Route;
pub(crate) use self::listener::{
    Handler, IS_FOREIGN, NO_SUCH_SERVICE, WAS_REMOVED, removal_notice, serve,
};
pub(crate) use self::meter::transfer_time;
pub use self::network::{Incoming, Network, Socket, Tcp};
use self::tunnel::Tunnel;
use crate::planted::{self, Fault};
use crate::wire::{Contacts, Hello, Identity};
use crate::{NodeId, lock};

/// The election time unless the program sets another.
pub const ELECTION_TIME: Duration = Duration::from_secs(1);
/// A larger call goes with the long transfers, so that small ones do not wait for it.
const LARGE_BYTES: usize = 256 << 10;

/// What a call is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    Ping = 0,
    Raft = 1,
    Pulse = 2,
    Gossip = 3,
    Map = 4,
    Join = 5,
    Survey = 6,
    Application = 7,
    Visit = 8,
    Contacts = 9,
    Path = 10,
    Meeting = 11,
    Inquiry = 12,
}

/// Each lane has a connection of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// For calls that a client waits for.
    Main,
    /// For long transfers.
    Bulk,
}

/// The connection that a call takes.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Class {
    /// For heartbeats and votes, which never wait behind data.
    Control,
    Main,
    Bulk,
}

/// Why a call has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// It had no effect.
    #[error("{0}")]
    NotTaken(String),
    /// It had no effect, and the peer will never talk to this node as it is set up.
    #[error("{0}")]
    Rejected(String),
    /// It may have had an effect, or may still have one.
    #[error("{0}")]
    Lost(String),
}

pub(crate) struct Peers {
    pub(crate) identity: Identity,
    pub(crate) contacts: watch::Sender<Contacts>,
    /// Why this node makes and takes no more calls: it was removed, or its twin runs.
    pub(crate) retirement: Arc<SetOnce<String>>,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) election_time: Duration,
    address: String,
    /// The nodes that have told their addresses themselves in this run.
    greeted: Mutex<BTreeSet<NodeId>>,
    /// Locked before `reach`.
    links: Mutex<HashMap<(NodeId, Class), Arc<Link>>>,
    reach: Mutex<BTreeMap<NodeId, Reach>>,
    calls_sent: [AtomicU64; Service::ALL.len()],
    runtime: Handle,
}

impl Peers {
    pub(crate) fn new(
        identity: Identity,
        address: String,
        contacts: Contacts,
        dialer: Arc<Dialer>,
    ) -> Self {
        Self {
            identity,
            contacts: watch::Sender::new(contacts),
            retirement: Arc::default(),
            address,
            dialer,
            greeted: Mutex::default(),
            election_time: ELECTION_TIME,
            links: Mutex::default(),
            reach: Mutex::default(),
            calls_sent: Default::default(),
            runtime: Handle::current(),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.identity.node
    }

    /// All known nodes that are not removed, with this one.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.contacts.borrow().addresses.keys().copied().collect()
    }

    pub(crate) fn hello(&self, target: NodeId) -> Hello {
        let Identity { cluster, node } = self.identity.clone();
        Hello { cluster, node, address: self.address.clone(), target, ..Hello::default() }
    }

    /// `time` is for a small call with a small answer. Large ones get more.
    pub(crate) fn call(
        self: &Arc<Self>,
        node: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        time: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> {
        let class = match (service, lane) {
            (Service::Pulse | Service::Gossip | Service::Contacts, _) => Class::Control,
            (_, Lane::Main) => Class::for_data(body.len()),
            (_, Lane::Bulk) => Class::Bulk,
        };
        self.call_in(node, class, service, body, time)
    }

    pub(crate) fn call_in(
        self: &Arc<Self>,
        node: NodeId,
        class: Class,
        service: Service,
        body: Bytes,
        time: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> {
        compiled_once(async move {
            let class = if planted::is(Fault::HeartbeatsBehindData) { Class::Main } else { class };
            self.check_not_retired()?;
            let link = self.link(node, class)?;
            self.calls_sent[service as usize].fetch_add(1, Ordering::Relaxed);
            let heard = link.bytes_heard();
            let answer = link.call(service, body, time).await;
            if answer.is_err() && link.bytes_heard() == heard {
                self.doubt(node, class);
            }
            answer
        })
    }

    /// A short election time does not shorten time limits, since they also cover work.
    pub(crate) fn patience(&self, elections: u32) -> Duration {
        elections * self.election_time.max(ELECTION_TIME)
    }

    /// By the name of the service.
    pub(crate) fn calls_sent(&self) -> BTreeMap<String, u64> {
        let names = Service::ALL.iter().map(|service| format!("{service:?}").to_lowercase());
        names.zip(self.calls_sent.iter().map(|count| count.load(Ordering::Relaxed))).collect()
    }

    /// The version of the protocol on an open link to the node.
    pub(crate) fn protocol_of(&self, node: NodeId) -> Option<u32> {
        if node == self.id() {
            return Some(*self.dialer.versions.end());
        }
        let links = lock(&self.links);
        let own = Class::ALL.iter().filter_map(|class| links.get(&(node, *class)));
        let greeting = own.filter(|link| !link.is_spent()).find_map(|link| link.greeting())?;
        Some(greeting.newest_version)
    }

    /// Notes the address that a node has given for itself.
    pub(crate) fn note_greeting(&self, hello: &Hello) {
        lock(&self.greeted).insert(hello.node);
        self.learn([(hello.node, hello.address.clone())].into(), &[]);
    }

    pub(crate) fn has_greeted(&self, node: NodeId) -> bool {
        lock(&self.greeted).contains(&node)
    }

    /// Notes where nodes listen, and which are removed.
    pub(crate) fn learn(&self, addresses: BTreeMap<NodeId, String>, removed: &[NodeId]) {
        self.contacts.send_if_modified(|contacts| {
            let before = contacts.clone();
            contacts.addresses.extend(addresses.into_iter().filter(|(node, _)| *node != self.id()));
            contacts.removed.extend(removed);
            contacts.removed.sort_unstable();
            contacts.removed.dedup();
            contacts.addresses.retain(|node, _| contacts.removed.binary_search(node).is_err());
            *contacts != before
        });
        for (_, link) in lock(&self.links).extract_if(|(node, _), _| removed.contains(node)) {
            link.close();
        }
    }

    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.contacts.borrow().removed.binary_search(&node).is_ok()
    }

    /// Whether this node has retired because it was removed.
    pub(crate) fn was_removed(&self) -> bool {
        self.retirement.get().is_some_and(|why| why.contains(WAS_REMOVED))
    }

    fn check_not_retired(&self) -> Result<(), CallError> {
        self.retirement.get().map_or(Ok(()), |why| Err(CallError::Rejected(why.clone())))
    }

    fn address_of(&self, node: NodeId) -> Result<String, CallError> {
        let address = self.contacts.borrow().addresses.get(&node).cloned();
        address.ok_or_else(|| CallError::NotTaken(format!("node {node} is unknown")))
    }

    fn link(self: &Arc<Self>, node: NodeId, class: Class) -> Result<Arc<Link>, CallError> {
        let mut links = lock(&self.links);
        if let Some(link) = links.get(&(node, class)).filter(|link| !link.is_spent()) {
            return Ok(Arc::clone(link));
        }
        let link = self.open_link(node, self.path_to(node))?;
        links.insert((node, class), Arc::clone(&link));
        Ok(link)
    }

    fn open_link(
        self: &Arc<Self>,
        node: NodeId,
        path: Vec<NodeId>,
    ) -> Result<Arc<Link>, CallError> {
        self.check_not_retired()?;
        let connect_time = self.connect_time(&path);
        let network = match path.len() {
            1 => Arc::clone(&self.dialer.network),
            _ => Arc::new(Tunnel { peers: Arc::clone(self), path }),
        };
        let route = Route {
            network,
            address: self.address_of(node)?,
            connect_time,
            ping_period: self.patience(1),
        };
        // The link must outlive the runtime of a caller.
        let _context = self.runtime.enter();
        Ok(Link::open_on(&self.dialer, route, self.hello(node), Arc::clone(&self.retirement)))
    }

    /// Each relay adds a handshake.
    fn connect_time(&self, path: &[NodeId]) -> Duration {
        self.patience(3 + path.len() as u32) / 2
    }

    fn take_links(&self, node: NodeId) -> Vec<Arc<Link>> {
        let mut links = lock(&self.links);
        Class::ALL.iter().filter_map(|class| links.remove(&(node, *class))).collect()
    }
}

impl Class {
    const ALL: [Self; 3] = [Self::Control, Self::Main, Self::Bulk];

    pub(crate) fn for_data(bytes: usize) -> Self {
        if bytes > LARGE_BYTES { Self::Bulk } else { Self::Main }
    }
}

impl Service {
    /// In the order of their numbers.
    const ALL: &[Self] = &[
        Self::Ping,
        Self::Raft,
        Self::Pulse,
        Self::Gossip,
        Self::Map,
        Self::Join,
        Self::Survey,
        Self::Application,
        Self::Visit,
        Self::Contacts,
        Self::Path,
        Self::Meeting,
        Self::Inquiry,
    ];

    fn of(number: u32) -> Option<Self> {
        Self::ALL.get(number as usize).copied()
    }
}
