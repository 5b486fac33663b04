//! [`Replicas`]: the replicas that are connected, and what they have acknowledged.
//!
//! Lock order: the locks here are leaves.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use ferrokit_engine::Clock;
use ferrokit_protocol::SlotSet;
use ferrokit_server_core::clients::client::Client;
use ferrokit_server_core::clients::pubsub::{Kind, Relay};
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::system::lock;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::command_streams::{Edition, Ends, Handshake};
use super::message::{Ack, FromPrimary};

/// The publications that may wait for one replica. Later ones do not reach it.
const PUBLICATIONS_BYTES_MAX: usize = 32 << 20;
/// A replica that has been silent for longer delays neither other regions nor sinks.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Nothing tells when a replica has fallen silent.
const RECHECK_PERIOD: Duration = Duration::from_millis(10);

/// What a connection has said in REPLCONF.
#[derive(Debug, Default, Clone)]
pub struct Introduction {
    pub host: Option<String>,
    pub port: u16,
    pub(crate) is_ferrokit: bool,
    pub takes_tenants: bool,
    pub redis: Handshake,
    /// It has no store yet, and wants the files of a checkpoint.
    pub(crate) wants_checkpoint: bool,
    /// It wants an RDB file and no changes.
    pub(crate) wants_file: bool,
    pub(crate) wants_only_functions: bool,
    /// It knows that the file has only the default tenant.
    pub omits_tenants: bool,
    /// It wants only these slots in the file, and to be told which of them it gets.
    pub(crate) wanted_slots: Option<SlotSet>,
    pub seat: Option<Seat>,
    /// Where other regions reach it.
    pub region_address: Option<Primary>,
}

/// The place of a server in its cluster. A replica names its own, so that it follows no other
/// server that has taken its primary's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seat {
    pub cluster: String,
    /// That of the shard. No other shard ever has it.
    pub term: u64,
    pub node: u64,
}

impl Seat {
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = str::from_utf8(text).ok()?.splitn(3, ':');
        let cluster = parts.next()?.to_owned();
        Some(Self { cluster, term: parts.next()?.parse().ok()?, node: parts.next()?.parse().ok()? })
    }

    pub fn text(&self) -> String {
        format!("{}:{}:{}", self.cluster, self.term, self.node)
    }
}

/// A connected replica.
pub struct Replica {
    pub client: Arc<Client>,
    /// Where clients reach it.
    pub host: String,
    pub port: u16,
    /// Where other regions reach it, if it has said so.
    pub region_address: Option<Primary>,
    seat: Option<Seat>,
    /// Present if it runs Redis or Valkey. Its offsets are then those of that command stream.
    pub(crate) edition: Option<Edition>,
    pub takes_tenants: bool,
    /// The offset up to which it was sent the log.
    pub(crate) sent_offset: AtomicU64,
    pub(crate) is_compressed: AtomicBool,
    pub(crate) is_sweeping: AtomicBool,
    /// Its request has said so, and the feeds have not started over yet.
    pub(crate) gives_up_deliveries: AtomicBool,
    /// `None` until it has the data.
    ack: Mutex<Option<Ack>>,
    heard_at_ms: AtomicU64,
    publications: Mutex<Publications>,
    wants_sync: AtomicBool,
    /// Notified when there is more to send than changes, or when a client waits.
    pub(crate) is_urgent: Notify,
}

/// Encoded messages.
#[derive(Default)]
struct Publications {
    messages: Vec<Arc<[u8]>>,
    bytes: usize,
}

impl Replica {
    pub fn ack(&self) -> Option<Ack> {
        *lock(&self.ack)
    }

    pub fn address(&self) -> Primary {
        Primary { host: self.host.clone(), port: self.port }
    }

    pub fn is_ferrokit(&self) -> bool {
        self.edition.is_none()
    }

    fn has(&self, quorum: Quorum) -> bool {
        let end = self.edition.map_or(quorum.offset, |edition| quorum.command_ends.of(edition));
        let offset = |ack: Ack| if quorum.is_synced { ack.synced_offset } else { ack.offset };
        self.ack().is_some_and(|ack| offset(ack) >= end)
    }

    pub(crate) fn take_publications(&self) -> Vec<Arc<[u8]>> {
        std::mem::take(&mut *lock(&self.publications)).messages
    }

    /// Whether a client has begun to wait for the replica's device since the last call.
    pub(crate) fn take_sync_request(&self) -> bool {
        self.wants_sync.swap(false, Ordering::AcqRel)
    }
}

/// What WAIT or WAITAOF waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Quorum {
    pub replicas: usize,
    pub offset: u64,
    /// The same for replicas that run Redis or Valkey.
    pub command_ends: Ends,
    /// Whether their devices must have it.
    pub is_synced: bool,
}

/// All connected replicas.
pub struct Replicas {
    list: ArcSwap<Vec<Arc<Replica>>>,
    /// The length of the list, which every PUBLISH reads.
    count: AtomicUsize,
    changing: Mutex<()>,
    acknowledged: Notify,
    /// Present while this server is the primary of a shard.
    seat: Mutex<Option<Seat>>,
    /// The nodes that may take over. A write counts as replicated only if all of them have it.
    required: Mutex<Vec<u64>>,
    pub(crate) dropped_publications: AtomicU64,
    clock: Arc<dyn Clock>,
}

/// Keeps a replica in the list.
pub struct Membership<'r> {
    all: &'r Replicas,
    pub replica: Arc<Replica>,
}

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        self.all.change(|list| list.retain(|other| !Arc::ptr_eq(other, &self.replica)));
    }
}

impl Replicas {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            list: ArcSwap::default(),
            count: AtomicUsize::new(0),
            changing: Mutex::default(),
            acknowledged: Notify::new(),
            seat: Mutex::default(),
            required: Mutex::default(),
            dropped_publications: AtomicU64::new(0),
            clock,
        }
    }

    pub fn add(
        &self,
        client: Arc<Client>,
        introduction: &Introduction,
        edition: Option<Edition>,
    ) -> Membership<'_> {
        let replica = Arc::new(Replica {
            host: introduction.host.clone().unwrap_or_else(|| client.peer.host()),
            port: introduction.port,
            region_address: introduction.region_address.clone(),
            seat: introduction.seat.clone(),
            takes_tenants: introduction.takes_tenants,
            edition,
            client,
            sent_offset: AtomicU64::new(u64::MAX),
            is_sweeping: AtomicBool::default(),
            gives_up_deliveries: AtomicBool::default(),
            is_compressed: AtomicBool::new(false),
            ack: Mutex::default(),
            heard_at_ms: AtomicU64::new(self.now_ms()),
            publications: Mutex::default(),
            wants_sync: AtomicBool::new(false),
            is_urgent: Notify::new(),
        });
        self.change(|list| list.push(Arc::clone(&replica)));
        Membership { all: self, replica }
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Arc<Replica>>)) {
        let _changing = lock(&self.changing);
        let mut list = Vec::clone(&self.list.load());
        change(&mut list);
        self.count.store(list.len(), Ordering::Release);
        self.list.store(Arc::new(list));
    }

    pub fn all(&self) -> Arc<Vec<Arc<Replica>>> {
        self.list.load_full()
    }

    pub fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    fn now_ms(&self) -> u64 {
        self.clock.monotonic().as_millis() as u64
    }

    /// Records a message of a replica.
    pub(crate) fn note_heard(&self, replica: &Replica, ack: Option<Ack>) {
        replica.heard_at_ms.store(self.now_ms(), Ordering::Relaxed);
        *lock(&replica.ack) = ack;
        self.acknowledged.notify_waiters();
    }

    /// How long ago a replica was last heard.
    pub fn silence_of(&self, replica: &Replica) -> Duration {
        let heard_at = replica.heard_at_ms.load(Ordering::Relaxed);
        Duration::from_millis(self.now_ms().saturating_sub(heard_at))
    }

    /// The replicas that have the data, and were heard within so many whole seconds.
    pub(super) fn count_heard_within(&self, secs: u64) -> usize {
        let is_good = |it: &Replica| it.ack().is_some() && self.silence_of(it).as_secs() <= secs;
        self.list.load().iter().filter(|replica| is_good(replica)).count()
    }

    pub fn set_seat(&self, seat: Option<Seat>) {
        *lock(&self.seat) = seat;
    }

    /// Whether this server is the primary of a replica with this seat.
    pub(crate) fn expects(&self, seat: &Seat) -> bool {
        lock(&self.seat)
            .as_ref()
            .is_some_and(|own| own.cluster == seat.cluster && own.term == seat.term)
    }

    /// The node of a replica, if it belongs to this server's shard.
    pub fn node_of(&self, replica: &Replica) -> Option<u64> {
        replica.seat.as_ref().filter(|seat| self.expects(seat)).map(|seat| seat.node)
    }

    pub fn require(&self, nodes: Vec<u64>) {
        *lock(&self.required) = nodes;
        self.acknowledged.notify_waiters();
    }

    /// The replicas that have what a quorum asks for. None count while a required one lacks it.
    pub fn count_having(&self, quorum: Quorum) -> usize {
        if !self.do_required_have(quorum) {
            return 0;
        }
        self.list.load().iter().filter(|replica| replica.has(quorum)).count()
    }

    fn do_required_have(&self, quorum: Quorum) -> bool {
        let required = lock(&self.required).clone();
        required.iter().all(|node| self.does_node_have(*node, quorum))
    }

    fn does_node_have(&self, node: u64, quorum: Quorum) -> bool {
        self.list.load().iter().any(|it| self.node_of(it) == Some(node) && it.has(quorum))
    }

    /// Completes when enough replicas have it.
    pub async fn reached(&self, quorum: Quorum) {
        self.urge_until(quorum, || self.count_having(quorum) >= quorum.replicas).await;
    }

    /// Completes when a node has the writes before an offset. `None`: all required ones.
    pub async fn reached_by(&self, node: Option<u64>, offset: u64) {
        let quorum = Quorum { offset, ..Quorum::default() };
        let is_reached = || match node {
            Some(node) => self.does_node_have(node, quorum),
            None => self.do_required_have(quorum),
        };
        self.urge_until(quorum, is_reached).await;
    }

    /// Completes when the required replicas have the writes before an offset, and all that could
    /// take over and were heard lately. Only an acknowledgement makes it look again.
    pub async fn reached_by_online(&self, offset: u64, silence_max: Duration) {
        let quorum = Quorum { offset, ..Quorum::default() };
        self.urge_until(quorum, || self.do_online_have(quorum, silence_max)).await;
    }

    /// Like [`reached_by_online`](Self::reached_by_online), but it also notices a replica that falls
    /// silent.
    pub async fn secured(&self, offset: u64) {
        let quorum = Quorum { offset, ..Quorum::default() };
        let mut reached = pin!(self.reached_by_online(offset, SILENCE_MAX));
        while timeout(RECHECK_PERIOD, &mut reached).await.is_err()
            && !self.do_online_have(quorum, SILENCE_MAX)
        {}
    }

    /// Whether [`secured`](Self::secured) has any replica to wait for.
    pub fn has_online(&self) -> bool {
        self.list.load().iter().any(|it| self.is_online(it, SILENCE_MAX))
    }

    fn is_online(&self, replica: &Replica, silence_max: Duration) -> bool {
        replica.is_ferrokit() && replica.ack().is_some() && self.silence_of(replica) <= silence_max
    }

    fn do_online_have(&self, quorum: Quorum, silence_max: Duration) -> bool {
        self.do_required_have(quorum)
            && self.list.load().iter().all(|it| it.has(quorum) || !self.is_online(it, silence_max))
    }

    async fn urge_until(&self, quorum: Quorum, is_reached: impl Fn() -> bool) {
        // By their clients' ids. A replica may connect while this waits.
        let mut urged = Vec::new();
        loop {
            let acknowledged = self.acknowledged.notified();
            if is_reached() {
                return;
            }
            let list = self.all();
            for replica in list.iter().filter(|it| !urged.contains(&it.client.id)) {
                replica.wants_sync.fetch_or(quorum.is_synced, Ordering::AcqRel);
                replica.is_urgent.notify_one();
            }
            urged = list.iter().map(|replica| replica.client.id).collect();
            acknowledged.await;
        }
    }
}

struct TenantRelay {
    replicas: Arc<Replicas>,
    /// `None` is the default one.
    tenant: Option<Arc<str>>,
}

impl Relay for TenantRelay {
    fn relay(&self, kind: Kind, channel: &[u8], text: &[u8]) {
        self.replicas.publish(self.tenant.as_deref().map(str::as_bytes), kind, channel, text);
    }
}

impl Replicas {
    /// Takes the messages of a tenant to the replicas.
    pub(crate) fn relay_of(self: &Arc<Self>, tenant: Option<&Arc<str>>) -> Arc<dyn Relay> {
        Arc::new(TenantRelay { replicas: Arc::clone(self), tenant: tenant.cloned() })
    }

    pub fn publish(&self, tenant: Option<&[u8]>, kind: Kind, channel: &[u8], text: &[u8]) {
        if self.count() == 0 {
            return;
        }
        let mut message = Vec::new();
        let is_sharded = kind == Kind::ShardChannel;
        FromPrimary::Publication { tenant, is_sharded, channel, text }.encode(&mut message);
        let message: Arc<[u8]> = message.into();
        for replica in self.list.load().iter().filter(|it| it.is_ferrokit()) {
            let mut waiting = lock(&replica.publications);
            if waiting.bytes > PUBLICATIONS_BYTES_MAX {
                self.dropped_publications.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            waiting.bytes += message.len();
            waiting.messages.push(Arc::clone(&message));
            if waiting.messages.len() == 1 {
                replica.is_urgent.notify_one();
            }
        }
    }
}
