//! [`Timestamps`]: a node's access to the coordinator.
//!
//! A node has one request in flight, which serves all callers that were waiting when it left. In a
//! large cluster the request goes to a *gatherer*, which batches those of several nodes in the same
//! way. No timestamp is kept for a later caller, so timestamps follow real time on either path.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_cluster::wire::{decode, encode};
use ferrokit_cluster::{Cluster, Lane, MapError, NodeId};
use ferrokit_engine::Stats;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::context::{COORDINATOR, PATIENCE};
use super::coordinator::read_timestamp;
use super::wire::request::Call;
use super::wire::{Duties, Failure, Grant, Outcome, Request, Response, TimestampRequest};

/// A busy gatherer lets so much time pass between two requests. As its nodes wait for their answers,
/// this bounds their rate too.
const PACE: Duration = Duration::from_millis(1);
/// After so long without the gatherer's answer, a node also asks the coordinator.
const HEDGE_TIME: Duration = Duration::from_millis(100);
/// How long a node avoids a gatherer that has failed, or was slower than the coordinator.
const BYPASS_TIME: Duration = Duration::from_secs(5);

type Waiter = (TimestampRequest, oneshot::Sender<Grant>);

pub(super) struct Timestamps {
    own: mpsc::UnboundedSender<Waiter>,
    /// The requests that this node has got as a gatherer.
    gathered: mpsc::UnboundedSender<Waiter>,
    /// The greatest that this node has got.
    newest: AtomicU64,
    pub(super) counters: Counters,
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) to_gatherer: AtomicU64,
    pub(super) to_coordinator: AtomicU64,
    /// How often this node has given up on its gatherer.
    pub(super) bypasses: AtomicU64,
}

/// The receiving ends, for [`Timestamps::serve`].
pub(super) struct Queues {
    own: mpsc::UnboundedReceiver<Waiter>,
    gathered: mpsc::UnboundedReceiver<Waiter>,
}

impl Timestamps {
    pub(super) fn new() -> (Self, Queues) {
        let (own, own_queue) = mpsc::unbounded_channel();
        let (gathered, gathered_queue) = mpsc::unbounded_channel();
        let timestamps = Self { own, gathered, newest: 0.into(), counters: Counters::default() };
        (timestamps, Queues { own: own_queue, gathered: gathered_queue })
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest.load(Ordering::SeqCst)
    }

    /// The first of `count` timestamps, or a read timestamp for 0. They are greater than `after`,
    /// and than all that any node had got when the call began.
    pub(super) async fn take(&self, count: u64, after: u64) -> Outcome<u64> {
        let grant = wait_in(&self.own, TimestampRequest { count, after }).await?;
        Ok(if count == 0 { grant.read } else { grant.first })
    }

    /// Answers as a gatherer. The request goes to the coordinator next, so it cannot run in a circle
    /// while nodes disagree about the gatherers.
    pub(super) async fn gather(&self, request: TimestampRequest) -> Outcome {
        let grant = wait_in(&self.gathered, request).await?;
        Ok(Response { grant: Some(grant), ..Response::default() })
    }

    pub(super) async fn serve(&self, cluster: &Cluster, queues: Queues) {
        let own = self.serve_own(cluster, queues.own);
        tokio::join!(own, self.serve_gathered(cluster, queues.gathered));
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        let Counters { to_gatherer, to_coordinator, bypasses } = &self.counters;
        stats.push("cluster_gatherer_requests", to_gatherer.load(Ordering::Relaxed));
        stats.push("cluster_gatherer_bypasses", bypasses.load(Ordering::Relaxed));
        stats.push("cluster_coordinator_requests", to_coordinator.load(Ordering::Relaxed));
    }

    async fn serve_own(&self, cluster: &Cluster, mut queue: mpsc::UnboundedReceiver<Waiter>) {
        let mut catalog = cluster.catalog();
        catalog.mark_changed();
        let mut gatherer = None;
        let mut bypass_end = Instant::now();
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, usize::MAX).await > 0 {
            if catalog.has_changed().unwrap_or(false) {
                let duties = Duties::of(&catalog.borrow_and_update());
                gatherer = duties.gatherer_of(cluster.id(), &cluster.nodes());
            }
            let request = sum(&batch);
            let grant = match gatherer.filter(|_| Instant::now() >= bypass_end) {
                Some(node) => self.ask_hedged(cluster, node, request, &mut bypass_end).await,
                None => self.ask_coordinator(cluster, request).await,
            };
            self.divide(grant, &mut batch);
        }
    }

    async fn serve_gathered(&self, cluster: &Cluster, mut queue: mpsc::UnboundedReceiver<Waiter>) {
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, usize::MAX).await > 0 {
            let began = Instant::now();
            let grant = self.ask_coordinator(cluster, sum(&batch)).await;
            // A single node that asks again and again gains nothing from a pause.
            let is_busy = batch.len() + queue.len() > 1;
            self.divide(grant, &mut batch);
            if is_busy && began.elapsed() < PACE {
                sleep_until(began + PACE).await;
            }
        }
    }

    /// Takes the first answer of the gatherer or the coordinator. The other's timestamps stay unused.
    async fn ask_hedged(
        &self,
        cluster: &Cluster,
        gatherer: NodeId,
        request: TimestampRequest,
        bypass_end: &mut Instant,
    ) -> Option<Grant> {
        let mut gathered = pin!(self.ask_gatherer(cluster, gatherer, request));
        let prompt_answer = timeout(HEDGE_TIME, &mut gathered).await;
        if let Ok(Some(grant)) = prompt_answer {
            return Some(grant);
        }
        let grant = tokio::select! {
            biased;
            Some(grant) = gathered, if prompt_answer.is_err() => return Some(grant),
            grant = self.ask_coordinator(cluster, request) => grant?,
        };
        tracing::debug!(gatherer, "asking the coordinator directly for a while");
        self.counters.bypasses.fetch_add(1, Ordering::Relaxed);
        *bypass_end = Instant::now() + BYPASS_TIME;
        Some(grant)
    }

    /// A node of an older version answers at once, without a grant.
    async fn ask_gatherer(
        &self,
        cluster: &Cluster,
        gatherer: NodeId,
        request: TimestampRequest,
    ) -> Option<Grant> {
        self.counters.to_gatherer.fetch_add(1, Ordering::Relaxed);
        if gatherer == cluster.id() {
            return wait_in(&self.gathered, request).await.ok();
        }
        let request = Request { call: Some(Call::Timestamps(request)), ..Request::default() };
        let answer = cluster
            .call(gatherer, Lane::Main, encode(&request), cluster.patience(PATIENCE))
            .await
            .ok()?;
        decode::<Response>(answer).ok()?.grant
    }

    async fn ask_coordinator(&self, cluster: &Cluster, request: TimestampRequest) -> Option<Grant> {
        self.counters.to_coordinator.fetch_add(1, Ordering::Relaxed);
        let answer = cluster.ask(COORDINATOR, encode(&request)).await.ok()?;
        let first = decode(answer).ok()?;
        Some(Grant { first, read: read_timestamp(first, request.count) })
    }

    /// Empties the batch. Without a grant its callers fail.
    fn divide(&self, grant: Option<Grant>, batch: &mut Vec<Waiter>) {
        let Some(mut grant) = grant else { return batch.clear() };
        self.newest.fetch_max(grant.read, Ordering::SeqCst);
        for (request, waiter) in batch.drain(..) {
            _ = waiter.send(grant);
            grant.first += request.count;
        }
    }
}

async fn wait_in(
    queue: &mpsc::UnboundedSender<Waiter>,
    request: TimestampRequest,
) -> Outcome<Grant> {
    let (waiter, grant) = oneshot::channel();
    _ = queue.send((request, waiter));
    grant.await.map_err(|_| Failure::from(MapError::Unavailable))
}

fn sum(batch: &[Waiter]) -> TimestampRequest {
    let count = batch.iter().map(|(request, _)| request.count).sum();
    let after = batch.iter().map(|(request, _)| request.after).max().unwrap_or(0);
    TimestampRequest { count, after }
}
