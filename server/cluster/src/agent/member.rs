//! [`Member`]: the server, as the agent sees it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_server_core::clients::pubsub::Kind;
use ferrokit_server_core::configuration::config::AppendFsync;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_replication::state::replicas::{Replica, Seat};
use ferrokit_server_replication::state::role::Order;
use ferrokit_server_replication::state::stream::changes_of;
use ferrokit_slots::wire::{Holdings, Profile, Progress, Provenance, Publication};
use ferrokit_slots::{
    Arrival, Data, Departure, Duty, Follower, NodeId, Precision, SlotSet, Volume,
};

use super::{ClusterServices, holdings, room, tenants, terms};
use crate::state::endpoints::Announcer;
use crate::state::slot_keys::{has_keys, holdings_of};

const FULFILMENT_POLL_TIME: Duration = Duration::from_millis(1);

pub(super) struct Member {
    services: Arc<ClusterServices>,
    announcer: Announcer,
    is_intact: bool,
    is_blank: bool,
}

impl Member {
    pub(crate) async fn new(services: &Arc<ClusterServices>, peer_port: u16) -> Result<Self> {
        let is_blank = services.store().shard_record().await?.is_none();
        // WAIT syncs the log of such a server.
        let is_intact = services.persistence.is_durable()
            && services.settings.appendfsync.get() != AppendFsync::No
            && !is_blank;
        Ok(Self {
            services: Arc::clone(services),
            announcer: Announcer::new(peer_port),
            is_intact,
            is_blank,
        })
    }

    fn seat(&self, term: u64) -> Seat {
        let view = self.services.state.gate.view();
        Seat { cluster: view.cluster.clone(), term, node: view.node }
    }

    fn order_for(&self, duty: Duty) -> Order {
        let primary = |host, port| Some(Primary { host, port: u16::try_from(port).unwrap_or(0) });
        let confirmed = Order { is_confirmed: true, ..Order::default() };
        match duty {
            Duty::StandBy => Order { is_standing_by: true, ..confirmed },
            Duty::Lead { source, .. } => {
                // Each restart and failover repeats this duty. Only REPLICAOF confirms the source.
                let primary = source.and_then(|it| primary(it.host, it.port));
                Order { primary, ..Order::default() }
            }
            Duty::Follow { term, primary: it } => {
                let uses_tls = self.services.settings.tls_replication.get();
                let port = if uses_tls { it.tls_port } else { it.port };
                Order { primary: primary(it.host, port), seat: Some(self.seat(term)), ..confirmed }
            }
        }
    }
}

#[async_trait]
impl Data for Member {
    fn profile(&self, toward: &str) -> Profile {
        self.announcer.profile(&self.services.settings, toward)
    }

    fn is_intact(&self) -> bool {
        self.is_intact
    }

    fn is_blank(&self) -> bool {
        self.is_blank
    }

    async fn claim(&self) -> Result<SlotSet> {
        holdings::claim(self.services.store()).await
    }

    async fn has_keys(&self) -> Result<bool> {
        has_keys(self.services.store(), SlotSet::all()).await
    }

    async fn assume(&self, duty: Duty) {
        let replication = &self.services.state.replication;
        match duty {
            Duty::Lead { term, .. } => replication.replicas.set_seat(Some(self.seat(term))),
            Duty::Follow { .. } => replication.replicas.set_seat(None),
            Duty::StandBy => {}
        }
        let order = replication.role.assign(self.order_for(duty));
        while order.primary.is_none() && !replication.role.is_fulfilled(&order) {
            tokio::time::sleep(FULFILMENT_POLL_TIME).await;
        }
    }

    async fn begin_term(&self, shard: u64, term: u64) -> Result<()> {
        terms::begin(&self.services, shard, term).await?;
        // The last primary may have ended just after a switch. Its record of the slots tries again.
        _ = holdings::follow_slots(&self.services).await;
        Ok(())
    }

    async fn progress(&self) -> Progress {
        terms::progress(&self.services, self.is_intact).await.unwrap_or_else(|error| {
            tracing::error!(%error, "the position of the store cannot be read");
            Progress::default()
        })
    }

    fn offset(&self) -> u64 {
        changes_of(self.services.store()).map_or(0, |changes| changes.position().0)
    }

    fn followers(&self) -> Vec<Follower> {
        let replicas = &self.services.state.replication.replicas;
        let follower = |replica: &Arc<Replica>| {
            let node = replicas.node_of(replica)?;
            let offset = replica.ack()?.offset;
            Some(Follower { node, offset, silence: replicas.silence_of(replica) })
        };
        replicas.all().iter().filter_map(follower).collect()
    }

    fn require(&self, replicas: Vec<NodeId>) {
        self.services.state.replication.replicas.require(replicas);
    }

    async fn replicated(&self, to: Option<NodeId>) {
        self.services.state.replication.replicas.reached_by(to, self.offset()).await;
    }

    async fn note_owned(&self, slots: &SlotSet) -> Result<SlotSet> {
        holdings::note_owned(&self.services, slots).await
    }

    async fn holdings(&self) -> Result<Holdings> {
        Ok(holdings_of(self.services.store()).await?.unwrap_or_default())
    }

    async fn note_arrived(&self, slots: &SlotSet, provenances: &[Provenance]) -> Result<()> {
        holdings::change(&self.services, |record| record.seal(slots, provenances)).await.map(drop)
    }

    async fn has_keys_in(&self, slots: &SlotSet) -> Result<bool> {
        has_keys(self.services.store(), slots.clone()).await
    }

    async fn measure(&self, slots: &SlotSet, precision: Precision) -> Result<Volume> {
        let store = self.services.store();
        self.services.state.keys.list(store, slots.clone()).await?.measure(store, precision).await
    }

    fn lack_of_room(&self, bytes: u64) -> Option<String> {
        room::lack(&self.services, bytes)
    }

    async fn measure_tenants(&self, slots: &SlotSet, precision: Precision) -> Result<Volume> {
        tenants::measure(&self.services, slots, precision).await
    }

    fn lack_on_device(&self, bytes: u64) -> Option<String> {
        room::lack_on_device(&self.services, bytes)
    }

    async fn purge(&self, slots: &SlotSet) -> Result<()> {
        holdings::purge(&self.services, slots).await
    }

    async fn depart(&self, slots: &SlotSet) -> Result<Box<dyn Departure>> {
        holdings::depart(&self.services, slots).await
    }

    async fn arrive(&self, slots: &SlotSet) -> Result<Box<dyn Arrival>> {
        holdings::arrive(&self.services, slots).await
    }

    fn deliver(&self, publication: &Publication) {
        let kind = if publication.is_sharded { Kind::ShardChannel } else { Kind::Channel };
        let tenant = Some(publication.tenant.as_bytes()).filter(|name| !name.is_empty());
        self.services.deliver(tenant, kind, &publication.channel, &publication.text);
    }
}
