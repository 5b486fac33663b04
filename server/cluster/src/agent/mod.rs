//! The threads of cluster mode. One runs the agent and the Raft group, and one moves and purges keys.
//!
//! | module | subject |
//! |---|---|
//! | `member` | the server, as the agent sees it |
//! | `holdings` | which slots the store has keys of; their moves and their purge |
//! | `regions` | the share of the region in a move |
//! | `room` | whether the keys of a move fit |
//! | `tenants` | the share of the tenants in moves and purges |
//! | `terms` | the position of the store in the history of its shard |

mod holdings;
mod member;
mod regions;
mod room;
mod tenants;
mod terms;

pub use tenants::tenant_chunk;

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_cluster::{Incoming, PeerTls, Security, Tcp};
use ferrokit_engine::{Error, KvEngine, Result};
use ferrokit_server_core::commands::{Services, ServicesWith};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::{listening, tls};
use ferrokit_server_core::system::pool::{self, Lane, Stop};
use ferrokit_server_replication::parameters::ReplicationSettings;
use ferrokit_slots::{Agent, Config, PROTOCOLS, View, slot_of};
use ferrokit_storage::atomic_file::join;
use futures_util::StreamExt;
use futures_util::stream::select_all;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::member::Member;
use crate::parameters::{ClusterSettings, PEER_PORT_OFFSET};
use crate::state::Clustering;

/// Both threads have runtimes of their own, whose end also ends the tasks of Raft and of gRPC.
pub(crate) const LANE: Lane = Lane::new("ferrokit-cluster", 2);
const OPERATION: &str = "cluster";
/// The agent stores little.
const ENGINE_OPTIONS: &str = "memory=16MiB&log_segment=1MiB";
/// How long the start waits for a server that is alone to serve, or for one that is joining.
const START_TIME: Duration = Duration::from_secs(5);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// What cluster mode needs before the engine is open.
pub(crate) struct Preparation {
    listeners: Vec<TcpListener>,
    security: Security,
    directory: String,
}

fn failed(error: std::io::Error) -> Error {
    Error::io(OPERATION, error)
}

impl Preparation {
    /// Checks the parameters, and listens for the other servers.
    pub(crate) fn new(services: &Services, has_free_port: bool) -> Result<Self> {
        let settings = &services.settings;
        if settings.replication().replicaof.get().0.is_some() {
            let why = "in a cluster, CLUSTER REPLICATE makes a replica";
            return Err(Error::invalid("--replicaof", why));
        }
        let listeners = listen_for_peers(settings, has_free_port)?;
        let security = security(settings)?;
        let is_local = settings.bind.get().0.iter().all(|it| it.address.is_loopback());
        let is_open = services.access.users.default_user().permissions().is_open();
        if security.tokens.is_empty()
            && security.tls.is_none()
            && !is_local
            && (!is_open || settings.protected_mode.get())
        {
            let why =
                "any machine could join this server's cluster, and read its data: give a secret";
            return Err(Error::invalid("--cluster-secret", why));
        }
        let name = format!("{}.d", settings.cluster().config_file.to_text());
        let directory =
            if name.starts_with('/') { name } else { join(&settings.dir.to_text(), &name) };
        Ok(Self { listeners, security, directory })
    }

    fn incoming(&self) -> Result<Incoming> {
        let incoming = |listener: &TcpListener| {
            Ok(Tcp::incoming(tokio::net::TcpListener::from_std(listener.try_clone()?)?))
        };
        let all: std::io::Result<Vec<_>> = self.listeners.iter().map(incoming).collect();
        Ok(select_all(all.map_err(failed)?).boxed())
    }
}

fn security(settings: &Settings) -> Result<Security> {
    let mut tokens = settings.cluster().secret.get().0.clone();
    let mut passwords = [&settings.replication().masterauth, &settings.requirepass].into_iter();
    if tokens.is_empty() {
        tokens.extend(passwords.find(|it| !it.is_empty()).map(|it| it.to_text()));
    }
    let files = settings.tls_cluster.get().then(|| tls::peer_files(settings)).transpose();
    let files = files.map_err(|why| Error::invalid("--tls-cluster", why))?;
    let tls = files.map(|[certificate_pem, key_pem, ca_pem]| PeerTls {
        certificate_pem,
        key_pem,
        ca_pem,
    });
    Ok(Security { tokens, tls })
}

/// Runs until the stop. The engine must be open. `started` gets the outcome of the start.
pub(crate) fn run(
    services: &Arc<ClusterServices>,
    preparation: &Preparation,
    stop: &Stop,
    started: oneshot::Sender<Result<()>>,
) {
    let mut started = Some(started);
    if let Err(error) = run_with_threads(services, preparation, stop, &mut started) {
        match started {
            Some(started) => _ = started.send(Err(error)),
            None => tracing::error!(%error, "the state of the cluster was not closed"),
        }
    }
}

fn run_with_threads(
    services: &Arc<ClusterServices>,
    preparation: &Preparation,
    stop: &Stop,
    started: &mut Option<oneshot::Sender<Result<()>>>,
) -> Result<()> {
    let host = &services.host;
    host.wait(holdings::check_store(services.store()))?;
    host.wait(tenants::check_stores(services))?;
    host.fs.create_dir_all(&preparation.directory)?;
    let url = format!("lsm:?{ENGINE_OPTIONS}");
    let engine = ferrokit_engines::open_at(host, &url, join(&preparation.directory, "state"))?;

    let bulk = pool::runtime().map_err(failed)?;
    let handle = bulk.handle().clone();
    let mover = services.pool.spawn_blocking(LANE, move |stop| bulk.block_on(stop.requested()))?;
    let outcome = open_agent(services, preparation, &engine, handle)
        .and_then(|agent| run_agent(services, preparation, &agent, stop, started));
    host.wait(mover.finish());
    outcome.and(host.wait(engine.close()))
}

fn open_agent(
    services: &Arc<ClusterServices>,
    preparation: &Preparation,
    engine: &Arc<dyn KvEngine>,
    bulk_runtime: Handle,
) -> Result<Arc<Agent>> {
    let cluster = &services.state;
    let config = Config {
        host: services.host.clone(),
        engine: Arc::clone(engine),
        directory: join(&preparation.directory, "raft"),
        network: Arc::new(Tcp),
        security: preparation.security.clone(),
        seeds: services.settings.cluster().seeds.get().peer_addresses.clone(),
        protocols: PROTOCOLS,
        bulk_runtime,
    };
    let address = preparation.listeners.first().map(TcpListener::local_addr).transpose();
    let peer_port = address.map_err(failed)?.map_or(0, |address| address.port());
    let member = Arc::new(services.host.wait(Member::new(services, peer_port))?);
    let agent = services.host.wait(Agent::open(config, member, Arc::clone(&cluster.gate)))?;
    cluster.agent.get_or_init(|| Arc::downgrade(&agent));
    Ok(agent)
}

/// Each cluster that the server takes part in has a runtime of its own, whose end closes the links.
fn run_agent(
    services: &ClusterServices,
    preparation: &Preparation,
    agent: &Arc<Agent>,
    stop: &Stop,
    started: &mut Option<oneshot::Sender<Result<()>>>,
) -> Result<()> {
    while !stop.is_requested() {
        let runtime = pool::runtime().map_err(failed)?;
        let ended = runtime.block_on(async {
            let beside = async {
                report_start(agent, started).await;
                close_moved_channels(services).await;
            };
            tokio::select! {
                ended = Box::pin(agent.run(preparation.incoming()?, stop.requested())) => ended,
                () = beside => Ok(()),
            }
        });
        runtime.shutdown_background();
        match ended {
            Ok(()) => {}
            Err(error) if started.is_some() => {
                let directory = &preparation.directory;
                let why = format!("{error}. Without {directory} the server leaves its cluster");
                return Err(Error::new(error.kind(), OPERATION, why));
            }
            Err(error) => {
                tracing::error!(%error, "the server cannot take part in its cluster");
                services.host.wait(services.host.env.timer.sleep(PAUSE_AFTER_FAILURE));
            }
        }
    }
    Ok(())
}

async fn report_start(agent: &Agent, started: &mut Option<oneshot::Sender<Result<()>>>) {
    if started.is_some() {
        let is_ready = |view: &View| view.is_serving || view.map.servers.len() > 1;
        agent.await_view(START_TIME, is_ready).await;
        _ = started.take().map(|started| started.send(Ok(())));
    }
}

/// Ends the subscriptions to shard channels whose slots belong to other shards, and their statistics.
async fn close_moved_channels(services: &ClusterServices) {
    let mut views = services.state.gate.subscribe();
    let mut foreign = views.borrow().foreign.clone();
    while views.changed().await.is_ok() {
        let before = std::mem::replace(&mut foreign, views.borrow_and_update().foreign.clone());
        if !(&foreign - &before).is_empty() {
            services.state.usage.reset(&foreign);
            let awake = services.awake_tenants.all();
            for services in awake.iter().chain([&services.core]) {
                let pubsub = &services.clients.pubsub;
                pubsub.close_shard_channels(|name| foreign.contains(slot_of(name)));
            }
        }
    }
}

pub(crate) type ClusterServices = ServicesWith<Clustering>;

/// The sockets for the other servers of a cluster. Beside a free port they take a free one too.
fn listen_for_peers(settings: &Settings, has_free_port: bool) -> Result<Vec<TcpListener>> {
    let [port, tls_port, peer_port] =
        [&settings.port, &settings.tls_port, &settings.cluster().port]
            .map(|it| u16::try_from(it.get()).unwrap_or(0));
    let base =
        if port == 0 || settings.tls_cluster.get() && tls_port != 0 { tls_port } else { port };
    if base == 0 {
        return Err(Error::invalid("--cluster-enabled", "a cluster needs a port or a tls-port"));
    }
    let port = match base.checked_add(PEER_PORT_OFFSET) {
        _ if peer_port != 0 || has_free_port => peer_port,
        Some(port) => port,
        None => {
            return Err(Error::invalid("--cluster-port", "it is needed with a port above 55535"));
        }
    };
    let advise = |error: Error| Error::new(error.kind(), "--cluster-port", error.to_string());
    listening::listen_beside(settings, port).map_err(advise)
}
