//! [`Cluster`]: puts the parts of a node together.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{KeyspaceId, KvEngine, Result};
use ferrokit_storage::Host;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::census::CensusState;
use crate::discovery::{Leads, introduce};
use crate::founding::{CONTACTS_KEY, IDENTITY_KEY, join, refusal};
use crate::gossip::Gossip;
use crate::metadata::{Maps, UNKNOWN_REQUEST};
use crate::peers::{self, Dialer, ELECTION_TIME, Handler, Keyring, Peers, Service, VERSIONS};
use crate::raft::check_log_exists;
use crate::retirement::check_not_removed;
use crate::store::Store;
use crate::wire::map_request::Request;
use crate::wire::map_response::Response;
use crate::wire::order::Action;
use crate::wire::{Contacts, Identity, MapResponse, Member, Order, ReplicaId, decode, encode};
use crate::{
    Application, CallError, Catalog, Condition, GroupId, Groups, Incoming, Lane, Liveness,
    METADATA, Machine, MapError, Network, NodeId, Security, Space, lock,
};

const RUNS_KEY: &[u8] = b"runs";
/// After so many election times without the metadata's leader, a node counts as cut off.
const ISOLATION_ELECTIONS: u32 = 5;
/// A node whose device hangs for so many failure timeouts counts as dead.
const HANG_TIMEOUTS: u32 = 4;
const DRAIN_PERIOD: Duration = Duration::from_millis(10);
/// How long a node stays after its last hand-over, for the others to learn of it. A call that is cut
/// off has an unknown outcome.
const LINGER: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How a node takes part in a cluster.
#[derive(Clone)]
pub struct Config {
    /// An ordered, durable engine. The machines keep their state in it too.
    pub engine: Arc<dyn KvEngine>,
    /// The keyspace of this crate.
    pub keyspace: KeyspaceId,
    /// The directory of the Raft log and of arriving images.
    pub directory: String,
    /// What the others learn of this node. Its id and state are ignored.
    pub member: Member,
    /// Addresses of nodes. A new node joins through them. A member greets them while it is cut off.
    pub seeds: Vec<String>,
    /// The sockets.
    pub network: Arc<dyn Network>,
    /// How nodes recognize each other.
    pub security: Security,
    /// The program's own maps, each with the role of the nodes that may have a replica.
    pub maps: Vec<(GroupId, &'static str)>,
    /// How long a node is silent at least before it counts as dead.
    pub failure_timeout: Duration,
    /// The size of the Raft log, on the device and in memory. A replica that is behind by more than
    /// half of it may need an image.
    pub log_bytes: u64,
}

/// The settings that have defaults.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// See [`Cluster::open_with_hints`].
    pub hints: Vec<String>,
    /// How long a leader is silent before its followers elect another. The time limits of links and
    /// calls follow it. It should be ten round trips at least, and the same on all nodes.
    pub election_time: Duration,
}

impl Options {
    /// The election times that are allowed.
    pub const ELECTION_TIMES: RangeInclusive<Duration> =
        Duration::from_millis(500)..=Duration::from_secs(10);
}

impl Default for Options {
    fn default() -> Self {
        Self { hints: Vec::new(), election_time: ELECTION_TIME }
    }
}

/// A node's part in a cluster. Its tasks run on the tokio runtime that opens it, and end with that.
pub struct Cluster {
    pub(crate) store: Store,
    pub(crate) peers: Arc<Peers>,
    pub(crate) groups: Arc<Groups>,
    gossip: Arc<Gossip>,
    pub(crate) maps: Arc<Maps>,
    pub(crate) census: Mutex<CensusState>,
    config: Config,
    hints: Vec<String>,
    /// Greater than in any earlier run of the node.
    run: u64,
}

/// Breaks the circles of references when the runtime ends.
struct Release(Arc<Cluster>);

impl Config {
    pub(crate) fn store(&self) -> Store {
        Store { engine: Arc::clone(&self.engine), keyspace: self.keyspace, reserve: Arc::default() }
    }

    pub(crate) fn dialer(&self) -> Result<Arc<Dialer>> {
        let network = Arc::clone(&self.network);
        let keyring = Keyring::new(self.security.clone())?;
        let dialer = Dialer { network, keyring, versions: VERSIONS };
        self.seeds.iter().chain([&self.member.peer_address]).try_for_each(|it| dialer.check(it))?;
        Ok(Arc::new(dialer))
    }
}

impl Cluster {
    /// Whether the store has founded or joined a cluster.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn is_member(config: &Config) -> Result<bool> {
        Ok(config.store().get::<Identity>(IDENTITY_KEY).await?.is_some())
    }

    /// The identity that the store has, and the last addresses that it knows.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn stored_membership(config: &Config) -> Result<Option<(Identity, Contacts)>> {
        let identity = config.store().get(IDENTITY_KEY).await?;
        let contacts = config.store().get(CONTACTS_KEY).await?.unwrap_or_default();
        Ok(identity.map(|identity| (identity, contacts)))
    }

    /// Joins a cluster if the store belongs to none, and reads the Raft log.
    ///
    /// # Errors
    /// `InvalidArgument` if the cluster rejects the node; `Io` if no seed answers for a minute;
    /// those of the engine and the log.
    pub async fn open(host: &Host, config: Config) -> Result<Arc<Self>> {
        Self::open_with_hints(host, config, Vec::new()).await
    }

    /// Like [`open`](Self::open), with further addresses at which the node looks for the members of
    /// its cluster. Unlike seeds they may belong to other clusters, and the node joins through none.
    ///
    /// # Errors
    /// As `open`.
    pub async fn open_with_hints(
        host: &Host,
        config: Config,
        hints: Vec<String>,
    ) -> Result<Arc<Self>> {
        Self::open_with(host, config, Options { hints, ..Options::default() }).await
    }

    /// Like [`open`](Self::open), with further settings.
    ///
    /// # Errors
    /// As `open`; `InvalidArgument` for an election time that is not allowed.
    pub fn open_with(
        host: &Host,
        config: Config,
        options: Options,
    ) -> BoxFuture<'_, Result<Arc<Self>>> {
        Box::pin(async move {
            let Options { hints, election_time } = options;
            if !Options::ELECTION_TIMES.contains(&election_time) {
                let allowed = Options::ELECTION_TIMES;
                return Err(refusal(format!(
                    "the election time is {election_time:?}, not in {allowed:?}"
                )));
            }
            let store = config.store();
            let dialer = config.dialer()?;
            let identity = match store.get(IDENTITY_KEY).await? {
                Some(identity) => identity,
                None => join(host, &config, &dialer).await?,
            };
            let Identity { node, .. } = identity;
            check_not_removed(&store).await?;
            let last_run = store.get::<u64>(RUNS_KEY).await?;
            check_log_exists(host, node, &config.directory, last_run)?;
            let address = config.member.peer_address.clone();
            let mut contacts: Contacts = store.get(CONTACTS_KEY).await?.unwrap_or_default();
            let former_address = contacts.addresses.insert(node, address.clone());
            let leads = Leads {
                seeds: &config.seeds,
                hints: if last_run.is_some() { &hints } else { &[] },
                former_address: former_address.filter(|former| *former != address),
            };
            let mut peers = Peers::new(identity, address, contacts, dialer);
            peers.election_time = election_time;
            let peers = Arc::new(peers);
            introduce(&peers, leads).await?;
            // The count alone would go back with an older copy of the store, and gossip would
            // ignore it.
            let run = (last_run.unwrap_or_default() + 1).max(host.env.clock.now().0);

            let Config { ref directory, log_bytes, .. } = config;
            let groups =
                Groups::open(host, store.clone(), Arc::clone(&peers), directory, log_bytes).await?;
            let gossip = Arc::new(Gossip::new(Arc::clone(&peers)));
            let maps = Maps::new(Arc::clone(&groups), Arc::clone(&gossip), &config.maps);
            Ok(Arc::new(Self {
                store,
                peers,
                groups,
                gossip,
                maps: Arc::new(maps),
                census: Mutex::default(),
                config,
                hints,
                run,
            }))
        })
    }

    /// Lets so much time pass between two rounds of gossip, instead of a second. A round still takes
    /// at most a tenth of the failure timeout. Call it before [`run`](Self::run).
    pub fn slow_gossip_to(&self, round: Duration) {
        *lock(&self.gossip.round_max) = round;
    }

    /// Starts the replicas, and serves the other nodes. `stored` are the program's machines.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn run(
        self: &Arc<Self>,
        application: Arc<dyn Application>,
        mut stored: Vec<(GroupId, ReplicaId, Arc<dyn Machine>)>,
        incoming: Incoming,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let release = Release(Arc::clone(self));
            tokio::spawn(async move { release.0.keep_records().await });
            stored.extend(self.maps.load(Arc::clone(&application)).await?);
            let admit = self.maps.admission(&application);
            self.groups.run(stored, admit, self.config.log_bytes).await?;

            self.store.save(RUNS_KEY, &self.run).await?;
            Arc::clone(&self.gossip).start(self.run, self.config.failure_timeout).await?;
            tokio::spawn(Arc::clone(&self.maps).follow());
            let cluster = Arc::clone(self);
            tokio::spawn(async move { cluster.retire_when_due().await });
            peers::serve(Arc::clone(&self.peers), self.handler(application), incoming);
            Ok(())
        })
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.peers.id()
    }

    /// Takes other tokens and certificates. The node's own links are opened again with them, and
    /// lose no call. The links of callers whose token or authority is gone are closed.
    ///
    /// # Errors
    /// `InvalidArgument` for certificates that would not work, and for a change that turns TLS on
    /// or off or removes all tokens. The old secrets then stay.
    pub fn replace_security(&self, security: Security) -> Result<()> {
        self.peers.replace_security(security)
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> Bytes {
        self.peers.identity.cluster.clone()
    }

    /// The nodes that are not removed, as far as this one knows.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.peers.nodes()
    }

    /// The nodes that this one reaches only through others.
    pub fn cut_links(&self) -> Vec<NodeId> {
        self.peers.cut_links()
    }

    /// The version of the protocol that a node speaks with this one, if a link to it is open.
    pub fn protocol_of(&self, node: NodeId) -> Option<u32> {
        self.peers.protocol_of(node)
    }

    /// The calls that this node has made to others, by the name of the service, such as `raft`.
    pub fn calls_sent(&self) -> BTreeMap<String, u64> {
        self.peers.calls_sent()
    }

    /// A time limit that outlasts so many elections.
    pub fn patience(&self, elections: u32) -> Duration {
        self.peers.patience(elections)
    }

    /// The replicas of this node.
    pub fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// The room on this node's device.
    pub fn space(&self) -> &Space {
        &self.groups.space
    }

    /// Limits the groups that [`Placement`](crate::Placement) gives this node, also after a restart.
    ///
    /// # Errors
    /// `Unavailable` after some seconds.
    pub async fn set_share(&self, share: u32) -> Result<(), MapError> {
        let member = Member { id: self.id(), share: Some(share), ..self.config.member.clone() };
        self.maps.ask(METADATA, Request::Join(member)).await.map(drop)
    }

    /// Follows the metadata. It is empty until its leader has answered.
    pub fn catalog(&self) -> watch::Receiver<Arc<Catalog>> {
        self.maps.catalog.subscribe()
    }

    /// Follows the conditions of the nodes.
    pub fn liveness(&self) -> watch::Receiver<Liveness> {
        self.gossip.liveness.subscribe()
    }

    /// Follows whether this node is giving up its leaderships.
    pub fn draining(&self) -> watch::Receiver<bool> {
        self.maps.is_draining.subscribe()
    }

    /// Tells the others how this node is doing.
    pub fn set_condition(&self, condition: Condition) {
        let is_hung = self.groups.hang_time() >= Some(HANG_TIMEOUTS * self.config.failure_timeout);
        *lock(&self.gossip.own_condition) = if is_hung { Condition::Dead } else { condition };
    }

    /// Whether another node has said that this one was removed.
    pub fn is_removed(&self) -> bool {
        self.peers.was_removed()
    }

    /// Why this node cannot serve: it has retired, its log has failed or hangs, its directory is a
    /// copy that has not caught up, or it is cut off.
    pub fn problem(&self) -> Option<String> {
        let is_in_touch = self.has_heard_leader_within(self.patience(ISOLATION_ELECTIONS));
        let failure = self.groups.failure().map(|error| error.to_string());
        let hang = self.groups.hang_time().map(|_| "the device of the Raft log hangs".to_owned());
        let isolation = (!is_in_touch).then(|| MapError::Unavailable.to_string());
        let quarantine = self.groups.quarantine_problem();
        self.retirement().map(str::to_owned).or(failure).or(hang).or(quarantine).or(isolation)
    }

    /// Sends a request to the program on another node, at most once.
    ///
    /// # Errors
    /// If there is no answer within `time`, or the link fails. Large messages get more time.
    pub async fn call(
        &self,
        node: NodeId,
        lane: Lane,
        request: Bytes,
        time: Duration,
    ) -> Result<Bytes, CallError> {
        self.peers.call(node, lane, Service::Application, request, time).await
    }

    /// Sends a request to the program's [leader](crate::MapLeader) of a map, perhaps more than once.
    ///
    /// # Errors
    /// The leader's; `Unavailable` after some seconds.
    pub async fn ask(&self, group: GroupId, request: Bytes) -> Result<Bytes, MapError> {
        self.maps.ask(group, Request::Application(request)).await
    }

    /// Marks a node as leaving. It is removed once its replicas are elsewhere. Groups shrink if too
    /// few nodes are left, which [`order`](Self::order) prevents.
    ///
    /// # Errors
    /// `Refused` for an unknown node, and for the last one with a role.
    pub async fn decommission(&self, node: NodeId) -> Result<(), MapError> {
        self.maps.ask(METADATA, Request::Decommission(node)).await.map(drop)
    }

    /// Carries out a command of the operator.
    ///
    /// # Errors
    /// `Refused` if it would leave fewer replicas and is not forced, or if the leader does not know it.
    pub async fn order(&self, order: Order) -> Result<(), MapError> {
        // Leaders of all releases know this form.
        if let (Some(Action::Decommission(node)), true) = (order.action, order.is_forced) {
            return self.decommission(node).await;
        }
        match self.maps.ask(METADATA, Request::Order(order)).await {
            Err(MapError::Refused(why)) if why == UNKNOWN_REQUEST => Err(MapError::Refused(
                "the controller's leader runs an older release, which takes only a forced decommission: finish the upgrade first".into(),
            )),
            answer => answer.map(drop),
        }
    }

    /// Gives the leaders here up to `time` to hand over.
    pub async fn drain(&self, time: Duration) {
        self.groups.begin_drain();
        self.maps.is_draining.send_replace(true);
        let quiet = async {
            let mut last_lead = Instant::now();
            while last_lead.elapsed() < LINGER {
                sleep(DRAIN_PERIOD).await;
                if self.groups.can_hand_over() {
                    last_lead = Instant::now();
                }
            }
        };
        _ = timeout(time, quiet).await;
    }

    /// Stops the replicas, and closes the Raft log. The engine stays open.
    ///
    /// # Errors
    /// Those of the log.
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.groups.close())
    }

    pub(crate) fn has_heard_leader_within(&self, time: Duration) -> bool {
        lock(&self.maps.last_fetch).is_some_and(|it| it.elapsed() < time)
    }

    fn handler(self: &Arc<Self>, application: Arc<dyn Application>) -> Handler {
        let cluster = Arc::clone(self);
        Arc::new(move |from, service, body| {
            if service == Service::Visit {
                let application = Arc::clone(&application);
                let refusal = || "the program takes no visits".to_owned();
                return Box::pin(async move {
                    application.answer_visit(body).await.ok_or_else(refusal)
                });
            }
            if service == Service::Application {
                let application = Arc::clone(&application);
                return Box::pin(async move { Ok(application.answer(body).await) });
            }
            let cluster = Arc::clone(&cluster);
            Box::pin(async move {
                cluster.answer(from, service, body).await.map_err(|error| error.to_string())
            })
        })
    }

    /// Only Raft's future is inline, as each call pays for copies of the largest.
    async fn answer(
        &self,
        from: NodeId,
        service: Service,
        body: Bytes,
    ) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        Ok(match service {
            Service::Raft => encode(&self.groups.answer(from, decode(body)?).await?),
            Service::Pulse => encode(&self.groups.receive_pulse(from, decode(body)?)),
            Service::Map => encode(&Box::pin(self.maps.answer(decode(body)?)).await),
            Service::Survey => encode(&Box::pin(self.answer_survey(decode(body)?)).await?),
            Service::Join => {
                let admission = Box::pin(self.maps.ask(METADATA, Request::Join(decode(body)?)));
                let response = match admission.await {
                    Ok(admission) => Some(Response::Answer(admission)),
                    Err(MapError::Refused(why)) => Some(Response::Refusal(why)),
                    Err(MapError::Unavailable) => None,
                };
                encode(&MapResponse { response, ..MapResponse::default() })
            }
            Service::Meeting => {
                encode(&Box::pin(self.groups.answer_meeting(from, decode(body)?)).await)
            }
            Service::Inquiry => encode(&Box::pin(self.groups.testify(from, decode(body)?)).await?),
            Service::Contacts => encode(&*self.peers.contacts.borrow()),
            Service::Gossip => {
                self.gossip.receive(from, body);
                Bytes::new()
            }
            Service::Ping | Service::Path | Service::Application | Service::Visit => Bytes::new(),
        })
    }

    /// Tells the metadata of this node's settings, and finds and stores the addresses of the others.
    async fn keep_records(&self) {
        let announce = async {
            let member = Member { id: self.id(), ..self.config.member.clone() };
            // A clone of this node may have announced its own address.
            let is_wrong = |catalog: &Arc<Catalog>| {
                catalog.member(member.id).is_some_and(|it| it.peer_address != member.peer_address)
            };
            loop {
                let announced = self.maps.ask(METADATA, Request::Join(member.clone())).await;
                sleep(RETRY_PAUSE).await;
                match announced {
                    Ok(_) => _ = self.catalog().wait_for(is_wrong).await,
                    Err(MapError::Unavailable) => {}
                    Err(MapError::Refused(_)) => return,
                }
            }
        };
        let store_contacts = async {
            let mut contacts = self.peers.contacts.subscribe();
            loop {
                let current = contacts.borrow_and_update().clone();
                match self.store.save(CONTACTS_KEY, &current).await {
                    Ok(()) => _ = contacts.changed().await,
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        let seeds = [self.config.seeds.as_slice(), &self.hints].concat();
        tokio::join!(announce, store_contacts, self.search_for_ever(&seeds));
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        self.0.groups.release();
        self.0.maps.release();
    }
}
