//! Takes a request to the leader of its key, on this node or another.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_cluster::wire::{decode, encode};
use ferrokit_cluster::{Lane, NodeId};
use tokio::time::{Instant, sleep};

use super::context::{Context, PATIENCE};
use super::controller::{changed_starts, record_at};
use super::reads::WATCH_TIME;
use super::routes::Route;
use super::span::Side;
use super::wire::failure::Kind;
use super::wire::request::Call;
use super::wire::{Failure, Outcome, Request, Response, Span, known_node};
use crate::lock;

/// A link finds a silent node much sooner. This is for a node that hangs.
const CALL_TIME: Duration = WATCH_TIME.saturating_mul(4);
const PAUSE: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Request {
    /// Whether it does no harm if it arrives twice.
    fn is_repeatable(&self) -> bool {
        !matches!(self.call, Some(Call::Commit(_) | Call::Prepare(_) | Call::Freeze(_)))
    }
}

impl Context {
    /// Tries the nodes until the leader answers. A part that fits no range any more fails as `Moved`.
    pub(super) async fn send(&self, request: &Request) -> Outcome {
        let deadline = Instant::now() + self.cluster.patience(PATIENCE);
        let mut tries = 0;
        let mut pause = PAUSE;
        loop {
            let node = self.choose_node(request, tries);
            let failure = match self.send_to(node, request).await {
                Ok(response) if tries == 0 => return Ok(response),
                Ok(response) => {
                    self.note_leader(request, Some(node));
                    return Ok(response);
                }
                Err(failure) => failure,
            };
            failure.range.iter().for_each(|range| lock(&self.routes).learn_range(range));
            match failure.kind() {
                Kind::Elsewhere => {}
                Kind::Unknown | Kind::Moved | Kind::Yielded if request.is_repeatable() => {}
                _ => return Err(failure),
            }
            self.note_leader(request, known_node(failure.leader).filter(|it| *it != node));
            if Instant::now() >= deadline {
                return Err(if failure.kind() == Kind::Unknown {
                    Failure::no_leader()
                } else {
                    failure
                });
            }
            tries += 1;
            if tries > 2 {
                sleep(self.jitter(pause)).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
    }

    /// Sends a call to each range with keys of the span, one after another.
    pub(super) async fn send_across(&self, span: &Span, call: &Call) -> Outcome<()> {
        let mut next = span.start.clone();
        while next < span.end {
            let answer = self.send(&Request::new(&next, call.clone())).await?;
            next = answer.range.map_or(span.end.clone(), |range| range.span().end.clone());
        }
        Ok(())
    }

    pub(super) async fn send_to(&self, node: NodeId, request: &Request) -> Outcome {
        if node == self.cluster.id() {
            return self.answer(Box::new(request.clone())).await;
        }
        let is_bulk = matches!(request.call, Some(Call::ScanView(_) | Call::ReadJournal(_)));
        let lane = if is_bulk { Lane::Bulk } else { Lane::Main };
        let answer = self.cluster.call(node, lane, encode(request), CALL_TIME).await?;
        decode::<Response>(answer)
            .map_err(|error| Failure::new(Kind::Unknown, error))?
            .into_outcome()
    }

    /// Answers a request that has come to this node. It is boxed, because each future on its way
    /// would otherwise have room for two copies.
    pub(super) async fn answer(&self, request: Box<Request>) -> Outcome {
        match &request.call {
            Some(Call::AwaitFrozen(merge)) => {
                Box::pin(self.await_frozen(&request.key, merge)).await?;
                return Ok(Response::default());
            }
            Some(Call::ScanView(scan)) => {
                return Box::pin(self.views.scan(&self.store, scan)).await;
            }
            Some(Call::Timestamps(wanted)) => return self.timestamps.gather(*wanted).await,
            Some(Call::ListLocks(_)) => return Box::pin(self.list_locks()).await,
            Some(Call::KeepViews(backup)) => {
                self.views.prolong(*backup);
                return Ok(Response::default());
            }
            Some(Call::CloseViews(backup)) => {
                self.views.close(*backup);
                return Ok(Response::default());
            }
            _ => {}
        }
        let replica =
            self.replicas.find(&request.key, request.side()).ok_or_else(Failure::no_leader)?;
        let leader = lock(&replica.leader).upgrade();
        match leader {
            Some(leader) => leader.answer(request).await,
            None => Err(Failure {
                range: replica.state().map(Box::new),
                leader: self.cluster.groups().leader(replica.group).unwrap_or(0),
                ..Failure::no_leader()
            }),
        }
    }

    /// Keeps the routes as new as the range map, and wakes the stewards whose records change.
    pub(super) async fn follow_range_map(&self) {
        let mut catalog = self.cluster.catalog();
        let mut known = Arc::default();
        loop {
            let current = catalog.borrow_and_update().clone();
            for start in changed_starts(&current, &known) {
                if let Some(record) = record_at(&current, start) {
                    lock(&self.routes).learn_record(record);
                }
                let replica = self.replicas.find(start, Side::At);
                if let Some(leader) = replica.and_then(|replica| lock(&replica.leader).upgrade()) {
                    leader.has_new_record.notify_one();
                }
            }
            known = current;
            _ = catalog.changed().await;
        }
    }

    /// Without a known leader it asks the range's nodes in turn, and now and then any other.
    fn choose_node(&self, request: &Request, tries: usize) -> NodeId {
        let mut routes = lock(&self.routes);
        let nodes = match routes.find(&request.key, request.side()) {
            Some(&mut Route { leader: Some(leader), .. }) => return leader,
            Some(route) if !route.nodes.is_empty() && tries % 4 != 3 => route.nodes.clone(),
            _ => self.cluster.nodes(),
        };
        // A replica here knows of a new leader first, and costs no call.
        let own = self.cluster.id();
        let chance = self.random.next_u64() as usize;
        if nodes.contains(&own) && tries % 2 == 1 {
            own
        } else {
            nodes.get(chance % nodes.len().max(1)).copied().unwrap_or(own)
        }
    }

    fn note_leader(&self, request: &Request, leader: Option<NodeId>) {
        if let Some(route) = lock(&self.routes).find(&request.key, request.side()) {
            route.leader = leader;
        }
    }
}
