//! [`Routing`]: what a session keeps for cluster mode, and the errors that redirect a request.

use std::cell::Cell;
use std::time::Duration;

use ferrokit_redis::Refusal;
use ferrokit_slots::wire::Server;
use ferrokit_slots::{Gate, Pass, Slot, View, slot_of};

use super::Clustering;
use super::endpoints::Endpoints;
use super::forwarding::Forwarder;

pub(crate) const CROSS_SLOT: Refusal =
    Refusal::text("CROSSSLOT Keys in request don't hash to the same slot");
pub(crate) const UNASSIGNED: Refusal = Refusal::text("CLUSTERDOWN Hash slot not served");
pub(crate) const DOWN: Refusal = Refusal::text("CLUSTERDOWN The cluster is down");
pub(crate) const DOWN_FOR_WRITES: Refusal =
    Refusal::text("CLUSTERDOWN The cluster is down and only accepts read commands");
pub(crate) const TRY_AGAIN: Refusal = Refusal::text("TRYAGAIN The slot is changing its owner");

/// Views do not tell when a lease lapses or a hold ends, so a wait looks this often.
const RECHECK_PERIOD: Duration = Duration::from_millis(20);
const BLOCKED_RECHECK_PERIOD: Duration = Duration::from_secs(1);

pub(crate) fn moved(slot: Slot, server: &Server, endpoints: Endpoints<'_>) -> Refusal {
    let host = endpoints.host(server).unwrap_or_default();
    Refusal::Text(format!("MOVED {slot} {host}:{}", endpoints.port(server)).into())
}

/// Whether the slot of a key belongs to this server's shard.
pub(crate) fn owns(view: &View, key: &[u8]) -> bool {
    view.owner(slot_of(key)).zip(view.shard()).is_some_and(|(owner, own)| owner.id == own.id)
}

/// The state of a session in cluster mode.
#[derive(Default)]
pub(crate) struct Routing {
    /// Present while a batch of the client's requests runs.
    pub(crate) pass: Option<Pass>,
    /// Those of its last view.
    serial: u64,
    tenure: u64,
    /// The slot of the current request, to which a script's commands must keep.
    pub(crate) slot: Cell<Option<Slot>>,
    /// The tenure of the first command that has run as the primary, and has not been answered.
    unconfirmed: Cell<Option<u64>>,
    /// The same since the last WAIT.
    unawaited: Option<u64>,
    /// The last WAIT has found that writes may be lost. Repeating it does not change that.
    is_in_doubt: bool,
    /// The current batch has sent a message to other servers.
    pub(crate) has_published: bool,
    /// Present once a request of the client was forwarded.
    pub(crate) forwarder: Option<Box<Forwarder>>,
    /// The client is another server that forwards.
    pub(crate) is_forwarded: bool,
}

impl Routing {
    #[inline]
    pub(crate) fn begin(&mut self, gate: &Gate, worker: usize) {
        let pass = gate.pass(worker);
        self.serial = pass.serial;
        self.tenure = pass.tenure();
        self.pass = Some(pass);
    }

    #[inline]
    pub(crate) fn end(&mut self) {
        self.pass = None;
    }

    /// The shard of this server, if another server is its primary.
    pub(crate) fn shard_as_replica(&self) -> Option<u64> {
        let pass = self.pass.as_ref()?;
        pass.shard().filter(|shard| shard.primary != pass.node).map(|shard| shard.id)
    }

    pub(crate) fn slot_watched_elsewhere(&self) -> Option<Slot> {
        self.forwarder.as_ref()?.watched_slot()
    }

    pub(crate) fn unwatch_elsewhere(&mut self) {
        self.forwarder.iter_mut().for_each(|forwarder| forwarder.unwatch());
    }

    pub(crate) fn serial(&self) -> u64 {
        self.serial
    }

    pub(crate) fn tenure(&self) -> u64 {
        self.tenure
    }

    /// The last command has done nothing, and goes on waiting.
    pub(crate) fn forget_served(&self) {
        self.unconfirmed.set(None);
    }

    /// Notes that a command runs as the primary.
    #[inline]
    pub(crate) fn note_served(&self, pass: &Pass) {
        self.unconfirmed.set(self.unconfirmed.get().or(Some(pass.tenure())));
    }

    /// Whether the replies so far may be sent. If not, another server may have taken over.
    #[inline]
    pub(crate) async fn confirm(
        &mut self,
        cluster: &Clustering,
        now: impl Fn() -> Duration,
    ) -> bool {
        if std::mem::take(&mut self.has_published) {
            Box::pin(cluster.pace_publisher()).await;
        }
        let Some(tenure) = self.unconfirmed.take() else { return true };
        self.unawaited.get_or_insert(tenure);
        loop {
            match cluster.gate.confirms(tenure, now()) {
                Some(is_confirmed) => return is_confirmed,
                // Boxed, since it would make every connection larger.
                None => Box::pin(tokio::time::sleep(RECHECK_PERIOD)).await,
            }
        }
    }

    /// The tenure of the first command that has run here since the last WAIT.
    fn first_unawaited(&self) -> Option<u64> {
        self.unawaited.or(self.unconfirmed.get())
    }

    pub(crate) fn has_unawaited(&self) -> bool {
        self.first_unawaited().is_some()
    }

    /// Whether a failover may have lost a write that has run here since the last WAIT.
    pub(crate) fn has_lost_tenure(&self) -> bool {
        self.first_unawaited().is_some_and(|tenure| tenure != self.tenure)
    }

    pub(crate) fn forget_unawaited(&mut self) {
        self.unawaited = None;
    }

    /// Whether the primaries have stayed since the client's first write after its last WAIT.
    /// Otherwise that write may be lost, whatever the replicas have now.
    pub(crate) fn begin_wait(&mut self) -> bool {
        let here = self.first_unawaited().map(|tenure| tenure == self.tenure);
        let elsewhere = self.forwarder.as_mut().and_then(|it| it.begin_wait());
        if here.is_some() || elsewhere.is_some() {
            self.is_in_doubt = here == Some(false) || elsewhere == Some(false);
        }
        if self.is_in_doubt {
            self.forget_unawaited();
        }
        !self.is_in_doubt
    }

    /// Completes when a request that was held should be routed again.
    pub(crate) fn may_be_decided<'g>(&self, gate: &'g Gate) -> impl Future<Output = ()> + use<'g> {
        await_other_view(gate, self.serial, RECHECK_PERIOD)
    }

    /// Completes when a command that waits for a key, or for replicas, should be routed again.
    pub(crate) fn rerouting<'c>(
        &self,
        cluster: Option<&'c Clustering>,
        was_served: bool,
    ) -> impl Future<Output = ()> + use<'c> {
        let serial = self.serial;
        let period = if was_served { BLOCKED_RECHECK_PERIOD } else { RECHECK_PERIOD };
        async move {
            match cluster {
                Some(cluster) => await_other_view(&cluster.gate, serial, period).await,
                None => std::future::pending().await,
            }
        }
    }
}

async fn await_other_view(gate: &Gate, serial: u64, time_max: Duration) {
    let mut views = gate.subscribe();
    _ = tokio::time::timeout(time_max, views.wait_for(|view| view.serial != serial)).await;
}
