//! How a store becomes the first node of a cluster, and how a node starts.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::{Applied, Member, ReplicaId, decode, encode};
use ferrokit_cluster::{
    Application, Catalog, Cluster, Condition, Founding, GroupId, Incoming, Machine, MapLeader,
    MapSession, Network, NodeId, Options, Security,
};
use ferrokit_engine::{Durability, Error, KeyspaceId, Result, WriteBatch};
use ferrokit_proto::v1::Reason;
use ferrokit_storage::Host;
use ferrokit_storage::atomic_file::join;
use tokio::runtime::Handle;
use tonic::async_trait;

use super::Ranges;
use super::context::{COORDINATOR, Context, FIRST_RANGE};
use super::controller::{Controller, Occupancy};
use super::coordinator::{Coordinator, window_end};
use super::data::{self, CLUSTER};
use super::machine::{Replica, put_state};
use super::reshape::UNMEASURED;
use super::span::ALL;
use super::timestamps::Timestamps;
use super::window::Memory;
use super::wire::{Failure, RangeState, Response};
use crate::config::{ClusterConfig, Config, Role};
use crate::journal::{self, JOURNAL, Retention};
use crate::lock;
use crate::store::{Format, Store, is_empty, parse_url, repeat};

/// Within the engine's directory, so that the two are moved and wiped together.
const DIRECTORY: &str = "raft";
/// More than the largest prepared part.
const LOCK_BYTES_MAX: usize = 32 << 20;
const REVIEW_PERIOD: Duration = Duration::from_millis(250);

/// The engine of a node of a cluster, before the node runs.
pub(crate) struct Opened {
    pub(crate) store: Arc<Store>,
    host: Host,
    path: String,
    version_bytes: usize,
    transaction_age: Duration,
    retention: Retention,
    config: ClusterConfig,
}

/// The addresses that a node has bound.
#[derive(Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) clients: SocketAddr,
    pub(crate) peers: SocketAddr,
}

struct Program(Arc<Context>, Occupancy);

/// Breaks the circle of references when the runtime ends.
struct Release(Arc<Context>);

impl Opened {
    /// It blocks while the engine recovers.
    pub(crate) fn open(host: &Host, config: &Config, cluster: &ClusterConfig) -> Result<Self> {
        let url = parse_url(&config.engine)?;
        if url.take("mvcc_versions").is_some() {
            return Err(Error::invalid(
                "node",
                "a cluster limits its versions by mvcc_version_memory alone",
            ));
        }
        let version_bytes = url
            .take_bytes("mvcc_version_memory")?
            .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let store = Store::open(host, &url, config)?;
        let capabilities = store.engine.capabilities();
        if capabilities.max_value_bytes < LOCK_BYTES_MAX {
            store.close_refused(host);
            return Err(Error::invalid(
                "node",
                "a cluster stores prepared commits as values, and needs a value_max of 32 MiB",
            ));
        }
        let is_durable = store.write_options.durability == Durability::Synced;
        if !(capabilities.ordered
            && capabilities.snapshots
            && is_durable
            && capabilities.max_keyspaces > JOURNAL.0)
        {
            store.close_refused(host);
            return Err(data::unfit());
        }
        Ok(Self {
            store,
            host: host.clone(),
            path: url.path().to_owned(),
            version_bytes: version_bytes.unwrap_or(config.version_bytes),
            transaction_age: config.transaction_age,
            retention: Retention::of(config),
            config: cluster.clone(),
        })
    }

    /// Makes the store's data the one range of a new cluster, in one atomic write. The cluster's
    /// timestamps come after `timestamp`.
    pub(crate) async fn bootstrap(
        &self,
        network: Arc<dyn Network>,
        bound: Bound,
        replicas: u32,
        timestamp: u64,
    ) -> Result<()> {
        if let Some(role) = [Role::Controller, Role::Coordinator, Role::Storage]
            .iter()
            .find(|it| !self.config.roles.contains(it))
        {
            return Err(Error::invalid(
                "node",
                format!("the first node needs the role {}", role.name()),
            ));
        }
        // Clients know the cluster by the store's id. But copies of a store found different clusters.
        let salt = self.host.env.random.next_u64().to_le_bytes();
        let cluster = [&self.store.id[..], &salt].concat().into();
        let founding =
            Founding { cluster, replicas, entries: vec![(COORDINATOR, window_end(timestamp + 1))] };
        let mut batch = WriteBatch::new();
        let node = ferrokit_cluster::found(
            &self.host,
            &self.cluster_config(network, bound),
            founding,
            &mut batch,
        )
        .await?;
        let state = RangeState {
            id: FIRST_RANGE,
            span: Some(ALL.clone()),
            generation: 1,
            last_timestamp: timestamp,
            churn: UNMEASURED,
            ..RangeState::default()
        };
        put_state(&mut batch, ReplicaId::founder(node), &state, &Applied::founding(&[node]));
        self.store.mark_as_clustered(&mut batch);
        self.store.engine.write(&batch, &self.store.write_options).await?;
        journal::discard_standalone(&self.store).await
    }

    /// Joins the cluster if that is still to do. The node's tasks run on the current runtime.
    pub(crate) async fn start(
        self,
        network: Arc<dyn Network>,
        incoming: Incoming,
        bound: Bound,
    ) -> Result<Ranges> {
        let cluster = self.enter_cluster(self.cluster_config(network, bound)).await?;
        let (timestamps, waiters) = Timestamps::new();
        let context = Arc::new(Context {
            store: self.store,
            cluster,
            config: self.config,
            transaction_age: self.transaction_age,
            retention: self.retention,
            erasures: 0.into(),
            random: Arc::clone(&self.host.env.random),
            runtime: Handle::current(),
            replicas: Default::default(),
            routes: Mutex::default(),
            timestamps,
            memory: Arc::new(Memory { used: 0.into(), max: self.version_bytes }),
            views: Default::default(),
            condition: Mutex::new(Condition::Alive),
        });
        let release = Release(Arc::clone(&context));
        tokio::spawn(async move {
            let context = &release.0;
            tokio::join!(
                context.timestamps.serve(&context.cluster, waiters),
                context.follow_range_map(),
                context.cluster.yield_to_twin(),
                context.keep_share(),
                repeat(REVIEW_PERIOD, || async { review(context) }),
            )
        });
        let replicas = Replica::load_all(&context).await?;
        let stored =
            replicas.into_iter().map(|replica| (replica.group, replica.id, replica as _)).collect();
        context
            .cluster
            .run(Arc::new(Program(Arc::clone(&context), Occupancy::default())), stored, incoming)
            .await?;
        let counter = Arc::clone(&context);
        tokio::spawn(async move { counter.keep_census().await });
        Ok(Ranges(context))
    }

    async fn enter_cluster(&self, config: ferrokit_cluster::Config) -> Result<Arc<Cluster>> {
        let engine = &*self.store.engine;
        let may_enter = Cluster::is_member(&config).await?
            || (is_empty(engine, KeyspaceId(0)).await? && is_empty(engine, KeyspaceId(1)).await?);
        if !may_enter {
            return Err(Error::invalid(
                "node",
                "the store has data: bootstrap it as a first node, or join with an empty one",
            ));
        }
        let mut options = Options::default();
        options.election_time = self.config.election_time;
        let cluster = Cluster::open_with(&self.host, config, options).await?;
        if self.store.format == Format::Standalone {
            let mut batch = WriteBatch::new();
            self.store.mark_as_clustered(&mut batch);
            engine.write(&batch, &self.store.write_options).await?;
        }
        Ok(cluster)
    }

    fn cluster_config(&self, network: Arc<dyn Network>, bound: Bound) -> ferrokit_cluster::Config {
        let config = &self.config;
        let peer_address = config.peer_address.clone().unwrap_or_else(|| bound.peers.to_string());
        let client_address = match peer_address.rsplit_once(':') {
            Some((host, _)) if bound.clients.ip().is_unspecified() => {
                format!("{host}:{}", bound.clients.port())
            }
            _ => bound.clients.to_string(),
        };
        let member = Member {
            store: self.store.id.clone(),
            peer_address,
            client_address: config.client_address.clone().unwrap_or(client_address),
            zone: config.zone.clone(),
            roles: config.roles.iter().map(|role| role.name().to_owned()).collect(),
            ..Member::default()
        };
        ferrokit_cluster::Config {
            engine: Arc::clone(&self.store.engine),
            keyspace: CLUSTER,
            directory: join(&self.path, DIRECTORY),
            member,
            seeds: config.join.clone(),
            network,
            security: Security { tokens: config.tokens.clone(), tls: config.tls.clone() },
            maps: vec![(COORDINATOR, Role::Coordinator.name())],
            failure_timeout: config.failure_timeout,
            log_bytes: config.log_bytes,
        }
    }
}

/// Tells the cluster how the engine and the device are doing.
fn review(context: &Context) {
    let health = &context.store.health;
    let space = context.cluster.space();
    space.set_engine_full(health.problem().is_some());
    let condition = if health.has_failed() || context.cluster.groups().failure().is_some() {
        Condition::Dead
    } else if space.is_full() {
        Condition::Full
    } else {
        Condition::Alive
    };
    *lock(&context.condition) = condition;
    context.cluster.set_condition(condition);
    context.views.expire();
}

#[async_trait]
impl Application for Program {
    fn admit(
        &self,
        group: GroupId,
        replica: ReplicaId,
        outline: Option<&Bytes>,
    ) -> Option<Arc<dyn Machine>> {
        let has_room = |outline: &Bytes| {
            decode(outline.clone()).is_ok_and(|range| self.0.replicas.has_room(&range))
        };
        outline.is_none_or(has_room).then(|| Replica::new(&self.0, group, replica, None) as _)
    }

    async fn answer(&self, request: Bytes) -> Bytes {
        let outcome = match decode(request) {
            Ok(request) => self.0.answer(request).await,
            Err(error) => Err(Failure::refused(Reason::Invalid, error.to_string())),
        };
        encode(
            &outcome.unwrap_or_else(|failure| Response {
                failure: Some(failure),
                ..Response::default()
            }),
        )
    }

    fn lead(&self, group: GroupId, session: Arc<MapSession>) -> Arc<dyn MapLeader> {
        match group {
            COORDINATOR => Arc::new(Coordinator::new(session)),
            _ => Arc::new(Controller { session, liveness: self.0.cluster.liveness() }),
        }
    }

    fn has_data_on(&self, catalog: &Catalog, node: NodeId) -> bool {
        self.1.has_data_on(catalog, node)
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        self.0.replicas.release();
    }
}
