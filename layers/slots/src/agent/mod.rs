//! [`Agent`]: what every server does about the decisions of the Raft group.
//!
//! | module | subject |
//! |---|---|
//! | `state` | the map, and the view that follows from it |
//! | `membership` | founding, joining, and what is stored for that |
//! | `calls` | calls between servers |
//! | `identity` | one process for each identity; clones |
//! | `reporting` | the sign of life, and the lease |
//! | `duty` | leading, following, and handing over |
//! | `candidates` | which replicas may take over |
//! | `departure`, `arrival` | the two sides of a move |
//! | `moving` | what a move checks, and how far it is |
//! | `custody`, `purging` | what a shard has; when the others delete their copies |
//! | `restoring` | takes the keys of a backup |
//! | `publishing` | messages of pub/sub |
//! | `meeting`, `recovery` | two clusters become one; a cluster without a majority |
//!
//! An `async fn` is compiled in each crate that awaits it. So the large futures here are boxed.

mod arrival;
mod brake;
mod calls;
mod candidates;
mod custody;
mod departure;
mod duty;
mod identity;
mod meeting;
mod membership;
mod moving;
mod publishing;
mod purging;
mod recovery;
mod reporting;
mod restoring;
mod state;

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_cluster::{Cluster, Incoming, METADATA, Network, Security};
use ferrokit_engine::{KvEngine, Result};
use ferrokit_storage::Host;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use self::arrival::Arriving;
use self::calls::Answering;
use self::meeting::Company;
use self::moving::Moving;
use self::publishing::Outboxes;
pub use self::purging::Kept;
pub use self::restoring::Restoration;
use self::state::State;
use crate::leader::MAP_KEY;
use crate::wire::request::Order;
use crate::wire::{Answer, Record, Request, SlotMap, decode, encode};
use crate::{Data, Gate, MapError, View, lock};

/// How long a request waits for a server that is starting, or changing its cluster.
const READY_TIME: Duration = Duration::from_secs(10);
/// Answers that are on their way leave before the links end.
const LINGER: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How a server takes part.
pub struct Config {
    /// The clock, the random numbers and the files.
    pub host: Host,
    /// An ordered, durable engine for the agent alone.
    pub engine: Arc<dyn KvEngine>,
    /// The directory of the Raft log.
    pub directory: String,
    /// The sockets.
    pub network: Arc<dyn Network>,
    /// How servers recognize each other.
    pub security: Security,
    /// Peer addresses. A server that is alone joins one that is not, or else the first. A member
    /// looks for its cluster there while it is cut off.
    pub seeds: Vec<String>,
    /// Usually [`PROTOCOLS`](crate::PROTOCOLS).
    pub protocols: RangeInclusive<u32>,
    /// Where keys are read and written in bulk, so that leases do not wait for that.
    pub bulk_runtime: Handle,
}

/// A server's part in a cluster. A server that knows no other is a cluster of its own.
pub struct Agent {
    config: Config,
    data: Arc<dyn Data>,
    gate: Arc<Gate>,
    record: Mutex<Record>,
    /// Tells this process from any other with the same record. It is never 0.
    run_id: u64,
    /// Absent between two clusters.
    cluster: watch::Sender<Option<Arc<Cluster>>>,
    /// Locked before the gate.
    state: Mutex<State>,
    company: Mutex<Company>,
    /// Its holder alone writes keys that this server does not serve.
    arriving: tokio::sync::Mutex<Option<Arriving>>,
    moving: Moving,
    outboxes: Outboxes,
    wants_report: Notify,
    wants_restart: Notify,
}

/// Breaks the circle of references when a run ends, however it does.
struct Running<'a>(&'a Agent);

impl Agent {
    /// Reads what the server has stored, and counts this start.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn open(config: Config, data: Arc<dyn Data>, gate: Arc<Gate>) -> Result<Arc<Self>> {
        let record = membership::begin_run(&config).await?;
        Ok(Arc::new(Self {
            run_id: config.host.env.random.next_u64().max(1),
            config,
            data,
            gate,
            record: Mutex::new(record),
            cluster: watch::Sender::default(),
            state: Mutex::default(),
            company: Mutex::default(),
            arriving: tokio::sync::Mutex::default(),
            moving: Moving::default(),
            outboxes: Outboxes::default(),
            wants_report: Notify::new(),
            wants_restart: Notify::new(),
        }))
    }

    /// Takes part in one cluster, until `stop` completes or the server changes its cluster. The
    /// caller must then end the runtime, whose tasks hold the links. It may run again on a new one.
    ///
    /// # Errors
    /// Those of the engine and of the Raft log; `InvalidArgument` if the cluster rejects the server.
    pub async fn run(
        self: &Arc<Self>,
        incoming: Incoming,
        stop: impl Future<Output = ()>,
    ) -> Result<()> {
        let _running = Running(self);
        let mut stop = std::pin::pin!(stop);
        let cluster = tokio::select! {
            cluster = self.enter_cluster() => cluster?,
            () = &mut stop => return Ok(()),
        };
        self.serve(&cluster, incoming).await?;
        tokio::select! {
            () = self.work(&cluster) => {}
            () = self.wants_restart.notified() => sleep(LINGER).await,
            () = stop => cluster.drain(Duration::from_secs(1)).await,
        }
        cluster.close().await
    }

    fn serve<'a>(
        self: &'a Arc<Self>,
        cluster: &'a Arc<Cluster>,
        incoming: Incoming,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            cluster.run(Arc::new(Answering::new(self, cluster)), Vec::new(), incoming).await?;
            self.outboxes.open(cluster);
            self.cluster.send_replace(Some(Arc::clone(cluster)));
            Ok(())
        })
    }

    fn work<'a>(self: &'a Arc<Self>, cluster: &'a Cluster) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            tokio::join!(
                self.follow_catalog(cluster),
                self.note_removal(cluster),
                self.keep_map_stored(),
                self.report_for_ever(),
                self.keep_duty(),
                self.keep_candidates(),
                self.meet_seeds(),
                self.in_bulk(async |agent| agent.send_slots().await),
                self.in_bulk(async |agent| agent.keep_record().await),
                self.in_bulk(async |agent| agent.keep_tidy().await),
            );
        })
    }

    /// The server's id for clients.
    pub fn name(&self) -> String {
        lock(&self.record).name.clone()
    }

    /// Asks the leader for a change. When it completes, the view has that change.
    ///
    /// # Errors
    /// The leader's refusal; `Unavailable`, after which the change may still come.
    pub async fn order(&self, order: Order) -> Result<(), MapError> {
        self.await_admission().await?;
        // An election, or a slow device, is no reason to fail.
        let deadline = Instant::now() + READY_TIME;
        loop {
            match self.ask_leader(order.clone()).await {
                Err(MapError::Unavailable)
                    if Instant::now() < deadline && !self.gate.is_down(self.now()) =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                answered => return answered.map(drop),
            }
        }
    }

    /// Completes with the first view that fits, or with `None` after `time`.
    pub async fn await_view(
        &self,
        time: Duration,
        fits: impl Fn(&View) -> bool,
    ) -> Option<Arc<View>> {
        let mut views = self.gate.subscribe();
        let view = timeout(time, views.wait_for(|view| fits(view))).await.ok()?.ok()?;
        Some(Arc::clone(&view))
    }

    /// Whether the server's state of the Raft group is a copy, which has no vote yet.
    pub fn is_quarantined(&self) -> bool {
        let reports = self.current_cluster().map(|cluster| cluster.groups().reports());
        reports.iter().flatten().any(|report| report.is_quarantined)
    }

    #[cfg(test)]
    pub(crate) fn leads_raft_group(&self) -> bool {
        self.current_cluster().is_ok_and(|it| it.groups().leader(METADATA) == Some(it.id()))
    }

    #[cfg(test)]
    pub(crate) fn offer_map(&self, map: SlotMap) {
        self.current_cluster().iter().for_each(|cluster| self.adopt(cluster, map.clone()));
    }

    /// Completes when the leader has heard this run of the server, in its present cluster.
    async fn await_admission(&self) -> Result<(), MapError> {
        let mut views = self.gate.subscribe();
        let admitted = async {
            while !lock(&self.state).is_admitted {
                _ = views.changed().await;
            }
        };
        let refusal =
            || lock(&self.state).refusal.clone().map_or(MapError::Unavailable, MapError::Refused);
        timeout(READY_TIME, admitted).await.map_err(|_| refusal())
    }

    /// Returns the lease, which only the answer to a report has.
    fn ask_leader(&self, order: Order) -> BoxFuture<'_, Result<Duration, MapError>> {
        Box::pin(async move {
            let cluster = self.current_cluster()?;
            let request =
                Request { node: cluster.id(), epoch: self.map().epoch, order: Some(order) };
            let answer = cluster.ask(METADATA, encode(&request)).await?;
            let answer: Answer = decode(answer).map_err(|_| MapError::Unavailable)?;
            answer.map.into_iter().for_each(|map| self.adopt(&cluster, map));
            Ok(Duration::from_micros(answer.lease_micros))
        })
    }

    fn current_cluster(&self) -> Result<Arc<Cluster>, MapError> {
        self.cluster.borrow().clone().ok_or(MapError::Unavailable)
    }

    fn now(&self) -> Duration {
        self.config.host.env.clock.monotonic()
    }

    async fn follow_catalog(&self, cluster: &Cluster) {
        let mut catalogs = cluster.catalog();
        loop {
            let map: Option<SlotMap> = catalogs.borrow_and_update().get(MAP_KEY);
            map.into_iter().for_each(|map| self.adopt(cluster, map));
            if catalogs.changed().await.is_err() {
                return;
            }
        }
    }

    /// Runs `work` on the runtime for bulk work. It ends with the future.
    async fn in_bulk<T, F>(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) -> F) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let mut task = tokio::task::JoinSet::new();
        task.spawn_on(work(Arc::clone(self)), &self.config.bulk_runtime);
        match task.join_next().await {
            Some(Ok(outcome)) => outcome,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The process is about to end.
            _ => std::future::pending().await,
        }
    }

    /// Runs `work` for as long as the views fit.
    async fn while_so<T>(
        &self,
        fits: impl Fn(&View) -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut views = self.gate.subscribe();
        // Not `wait_for`: it would hold the gate's lock while `fits` locks the state.
        let change = async {
            while fits(&self.gate.view()) {
                _ = views.changed().await;
            }
        };
        tokio::select! {
            biased;
            () = change => None,
            outcome = work => Some(outcome),
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.outboxes.close();
        self.0.cluster.send_replace(None);
        self.0.suspend();
    }
}
