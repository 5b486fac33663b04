//! [`Leader`]: what the leader of the Raft group decides.
//!
//! | module | subject |
//! |---|---|
//! | `edits` | the steps that decisions are made of |
//! | `copies` | which copy of a shard leads, and which replicas may give theirs up |
//! | `orders` | what an operator or a server asks for |
//! | `reports` | what follows from a server's sign of life |
//! | `rebalancing` | the steps towards a plan |
//! | `review` | servers that are silent |
//!
//! A lease is granted, and a primary is replaced, within one [`MapSession::update`] each. So no
//! lease is granted on a map that a decision has outdated.

mod copies;
mod edits;
mod orders;
mod rebalancing;
mod reports;
mod review;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ferrokit_cluster::wire::MapChange;
use ferrokit_cluster::{Cluster, MapLeader, MapSession};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use self::reports::{check_claim, check_protocols};
use crate::wire::request::Order;
use crate::wire::{Answer, Report, Request, Server, SlotMap, decode, encode};
use crate::{MapError, NodeId, lock, refuse};

/// The entry of the metadata that has the map.
pub(crate) const MAP_KEY: &[u8] = b"slots/map";
/// A lease is shorter than the leader's wait by this share, for clocks that run at different rates.
const DRIFT_SHARE: u32 = 20;
/// The leadership is confirmed again when this share of a lease has passed.
const CONFIRMATION_SHARE: u32 = 8;

pub(crate) struct Leader {
    cluster: Arc<Cluster>,
    session: Arc<MapSession>,
    /// The start of the last call that has confirmed this leader.
    confirmed: Mutex<Option<Instant>>,
    state: Mutex<State>,
    has_changed: Notify,
}

struct State {
    /// After all decisions, applied or not.
    map: SlotMap,
    /// When each server that was heard fails. Its lease ends before.
    deadlines: BTreeMap<NodeId, Instant>,
}

impl Leader {
    pub(crate) fn new(cluster: Arc<Cluster>, session: Arc<MapSession>) -> Self {
        let map: SlotMap = session.catalog().get(MAP_KEY).unwrap_or_default();
        // No earlier leader has had a majority after this.
        let began = Instant::now();
        let inherited = |server: &Server| (server.node, began + server.profile().lease());
        let deadlines = map.servers.values().map(inherited).collect();
        #[cfg(test)]
        let deadlines = crate::simulation::planted::inherited(deadlines);
        Self {
            cluster,
            session,
            confirmed: Mutex::default(),
            state: Mutex::new(State { map, deadlines }),
            has_changed: Notify::new(),
        }
    }

    /// Lets `decide` change the map. It completes when that and all earlier changes are applied, and
    /// returns the map if it is newer than `known_epoch`.
    async fn decide<T>(
        &self,
        known_epoch: u64,
        decide: impl FnOnce(&mut SlotMap, &mut BTreeMap<NodeId, Instant>) -> Result<T, MapError>,
    ) -> Result<(T, Option<SlotMap>), MapError> {
        let update = self.session.update(|_, changes| {
            let state = &mut *lock(&self.state);
            let mut map = state.map.clone();
            let decision = decide(&mut map, &mut state.deadlines)?;
            if map != state.map {
                grant_time_to_resume(&state.map, &mut map, &mut state.deadlines);
                rebalancing::advance(&mut map);
                map.epoch += 1;
                changes.push(MapChange::put(MAP_KEY, &map));
                state.map = map;
                self.has_changed.notify_one();
            }
            Ok((decision, (state.map.epoch > known_epoch).then(|| state.map.clone())))
        });
        update.await
    }

    /// Returns a time after which this node has been the leader. It is at most `age` ago.
    async fn confirm(&self, age: Duration) -> Result<Instant, MapError> {
        let now = Instant::now();
        if let Some(confirmed) = lock(&self.confirmed).filter(|it| now <= *it + age) {
            return Ok(confirmed);
        }
        self.session.confirm().await?;
        let mut confirmed = lock(&self.confirmed);
        *confirmed = Some(now).max(*confirmed);
        Ok(now)
    }

    async fn hear(&self, node: NodeId, epoch: u64, report: &Report) -> Result<Answer, MapError> {
        let profile = report.server.as_ref().map(Server::profile).cloned().unwrap_or_default();
        let confirmed = self.confirm(profile.lease() / CONFIRMATION_SHARE).await?;
        let decision = self.decide(epoch, |map, deadlines| {
            let now = Instant::now();
            let has_lease = deadlines.get(&node).is_some_and(|deadline| now < *deadline);
            reports::check_run(map, node, report, has_lease)?;
            reports::apply(map, node, epoch, report)?;
            let deadline = deadlines.entry(node).or_insert(now);
            if map.shard_led_by(node).is_some_and(|shard| shard.is_being_deposed()) {
                return Ok(Duration::ZERO);
            }
            *deadline = (now + profile.timeout()).max(*deadline);
            #[cfg(test)]
            crate::simulation::planted::at_deadline(deadline, profile.lease());
            // A later leader waits for a whole lease from its own start, which is after `confirmed`.
            let until = confirmed + profile.lease() - profile.lease() / DRIFT_SHARE;
            Ok(until.saturating_duration_since(now))
        });
        let (lease, map) = decision.await?;
        Ok(Answer { map, lease_micros: lease.as_micros() as u64 })
    }
}

/// The reports of a stale primary have not moved its deadline. If it resumes, it must not be replaced
/// before its next report.
fn grant_time_to_resume(
    before: &SlotMap,
    map: &mut SlotMap,
    deadlines: &mut BTreeMap<NodeId, Instant>,
) {
    for node in before.shards.values().filter(|it| it.is_primary_stale).map(|it| it.primary) {
        let has_resumed = map.shard_led_by(node).is_some_and(|it| !it.is_primary_stale);
        if let Some(server) = map.servers.get_mut(&node).filter(|_| has_resumed) {
            server.is_failed = false;
            deadlines.insert(node, Instant::now() + server.profile().timeout());
        }
    }
}

#[async_trait]
impl MapLeader for Leader {
    async fn answer(&self, request: Bytes) -> Result<Bytes, MapError> {
        let Ok(Request { node, epoch, order: Some(order) }) = decode(request) else {
            return refuse("the leader does not know this request: finish the upgrade first");
        };
        if let Order::Report(report) = &order {
            return Ok(encode(&self.hear(node, epoch, report).await?));
        }
        self.session.confirm().await?;
        let ((), map) = self.decide(epoch, |map, _| orders::apply(map, node, order)).await?;
        Ok(encode(&Answer { map, lease_micros: 0 }))
    }

    async fn run(&self) {
        _ = self.review_for_ever().await;
    }
}
