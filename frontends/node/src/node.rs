//! [`Node`]: puts the parts together, runs them on threads, and stops them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{JoinHandle, available_parallelism};
use std::time::Duration;

use ferrokit_cluster::{Security, Tcp};
use ferrokit_engine::{Error, ErrorKind, Result, block_on};
use ferrokit_storage::{Host, IoBackend};

use crate::backend::Backend;
use crate::config::{ClusterConfig, Config, check_replicas};
use crate::drain::Drain;
use crate::health::HealthService;
use crate::monitor::Monitor;
use crate::proxy::{ClusterService, Proxy};
use crate::ranges::{Bound, Opened, Ranges};
use crate::standalone::Standalone;
use crate::transport::{Access, Budget, Listener, Routes, Transport};
use crate::worker::Worker;

const DRAIN_PERIOD: Duration = Duration::from_millis(10);
/// How long a draining node waits for others to take over its leaderships.
const HAND_OVER_TIME: Duration = Duration::from_secs(3);

type Thread = (Worker, JoinHandle<()>);

/// The node's part in a cluster, with the threads that run it.
struct Membership {
    ranges: Ranges,
    address: SocketAddr,
    pool: Thread,
}

/// A running node. Dropping it drains it without grace.
pub struct Node {
    addresses: Vec<SocketAddr>,
    access: Arc<Access>,
    backend: Arc<dyn Backend>,
    membership: Option<Membership>,
    drain: Arc<Drain>,
    budget: Arc<Budget>,
    monitor: Monitor,
    threads: Vec<Thread>,
    host: Host,
    is_stopped: bool,
}

impl Node {
    /// Binds the addresses, opens the engine, and serves. It blocks while the engine recovers, and
    /// while an empty store joins its cluster.
    ///
    /// # Errors
    /// `InvalidArgument` for a wrong setting, and for a store with the data of another program,
    /// and for one that the cluster rejects; `Io` if an address cannot be bound, or no node to join
    /// answers; the errors of the engine.
    pub fn start(config: Config) -> Result<Self> {
        Self::start_on(Host::system(IoBackend::Auto)?, config)
    }

    /// Like [`start`](Self::start), with the files and the clock of `host`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_on(host: Host, config: Config) -> Result<Self> {
        config.check()?;
        let access = Arc::new(Access::new(&config)?);
        let listeners = config.listen.iter().map(Listener::bind).collect::<Result<Vec<_>>>()?;
        let cores = available_parallelism().map_or(1, usize::from);
        let workers = match config.threads {
            0 if config.cluster.is_some() => cores.div_ceil(2),
            0 => cores,
            threads => threads,
        };
        let join =
            |cluster| Membership::start(&host, &config, cluster, listeners[0].address, workers);
        let membership = config.cluster.as_ref().map(join).transpose()?;
        let ranges = membership.as_ref().map(|membership| membership.ranges.clone());
        let backend: Arc<dyn Backend> = match ranges.clone() {
            Some(ranges) => Arc::new(ranges),
            None => Arc::new(Standalone::open(&host, &config)?),
        };
        let budget = Arc::new(Budget::new(&config));
        let drain = Arc::new(Drain::default());
        let clock = Arc::clone(&host.env.clock);
        let monitor = Monitor::new(
            Arc::clone(&backend),
            Arc::clone(&drain),
            Arc::clone(&budget),
            clock,
            workers,
        );
        let proxy = Proxy::new(
            Arc::clone(&backend),
            Arc::clone(&drain),
            &config,
            host.env.clone(),
            monitor.clone(),
        );
        let mut node = Self {
            addresses: listeners.iter().map(|listener| listener.address).collect(),
            access: Arc::clone(&access),
            backend: Arc::clone(&backend),
            membership,
            drain: Arc::clone(&drain),
            budget,
            monitor,
            threads: Vec::new(),
            host,
            is_stopped: false,
        };

        let health = HealthService { monitor: node.monitor(), drain: Arc::clone(&drain) };
        let cluster = ClusterService { ranges, drain: Arc::clone(&drain) };
        let transport = Arc::new(Transport {
            routes: Routes::new(proxy, cluster, health)?,
            access,
            budget: Arc::clone(&node.budget),
            drain: Arc::clone(&drain),
            monitor: node.monitor(),
            stall_timeout: config.stall_timeout,
        });
        let control = node.spawn_thread("node-control")?;
        let workers = node.start_workers(workers)?;
        control.spawn(async move {
            tokio::select! {
                biased;
                _ = drain.begun() => {}
                () = backend.maintain() => {}
            }
        });
        for listener in listeners {
            listener.serve(&control, Arc::clone(&transport), workers.clone())?;
        }
        Ok(node)
    }

    /// Makes the store of `config` the first node of a new cluster, whose groups get `replicas` each.
    /// The store may be new, or have served one machine. It is not running meanwhile.
    ///
    /// # Errors
    /// `InvalidArgument` if the store, or a node that it would join, belongs to a cluster already;
    /// otherwise as [`start`](Self::start).
    pub fn bootstrap(config: &Config, replicas: u32) -> Result<()> {
        config.check()?;
        check_replicas(replicas).map_err(|why| Error::invalid("node", why))?;
        let host = Host::system(IoBackend::Auto)?;
        let standalone = Standalone::open(&host, config)?;
        let timestamp = host.wait(standalone.next_timestamp());
        host.wait(standalone.close())?;
        let timestamp = timestamp
            .map_err(|status| Error::new(ErrorKind::Io, "node", status.message().to_owned()))?;

        let cluster = config.cluster.clone().unwrap_or_default();
        let bound = Bound { clients: config.listen[0], peers: cluster.peer_listen };
        let opened = Opened::open(&host, config, &cluster)?;
        let store = Arc::clone(&opened.store);
        let thread = Worker::start(&host.env, "node-bootstrap")?;
        let outcome = thread.0.run(async move {
            opened.bootstrap(Arc::new(Tcp), bound, replicas, timestamp.0).await
        });
        stop_threads(vec![thread]);
        outcome.and(host.wait(store.engine.close()))
    }

    /// The id of a node of a cluster, and where it accepts the other nodes.
    pub fn membership(&self) -> Option<(u64, SocketAddr)> {
        self.membership.as_ref().map(|membership| (membership.ranges.node(), membership.address))
    }

    /// The addresses that the node listens on, with their ports.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Takes the tokens, users and certificates of `config`, and none of its other settings. They
    /// hold at once, also for open connections and streams.
    ///
    /// # Errors
    /// `InvalidArgument` for a wrong setting, and for a change that would turn TLS on or off, or
    /// remove the need for credentials. The old secrets then stay.
    pub fn reload_secrets(&self, config: &Config) -> Result<()> {
        config.check()?;
        let secrets = self.access.prepare(config)?;
        if let Some(membership) = &self.membership {
            let ClusterConfig { tokens, tls, .. } = config.cluster.clone().unwrap_or_default();
            membership.ranges.cluster().replace_security(Security { tokens, tls })?;
        }
        self.access.replace(secrets);
        Ok(())
    }

    /// The source of health and metrics.
    pub fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// Hands over its leaderships, refuses new calls, ends watches, gives other calls up to `grace`,
    /// and closes the engine. It blocks meanwhile.
    ///
    /// # Errors
    /// Those of closing the engine.
    pub fn drain(mut self, grace: Duration) -> Result<()> {
        self.stop(grace)
    }

    fn stop(&mut self, grace: Duration) -> Result<()> {
        self.is_stopped = true;
        self.membership
            .iter()
            .for_each(|membership| membership.hand_over(grace.min(HAND_OVER_TIME)));
        self.drain.begin();
        let deadline = self.monitor.uptime().saturating_add(grace);
        while self.budget.connections() > 0 && self.monitor.uptime() < deadline {
            block_on(self.host.env.timer.sleep(DRAIN_PERIOD));
        }
        stop_threads(std::mem::take(&mut self.threads));
        let left = self.membership.take().map_or(Ok(()), Membership::stop);
        left.and(self.host.wait(self.backend.close()))
    }

    /// A single worker shares the thread of the replicas. Each call would otherwise change threads
    /// twice, and the wake-ups would cost a good part of the second core.
    fn start_workers(&mut self, count: usize) -> Result<Vec<Worker>> {
        if let Some(membership) = self.membership.as_ref().filter(|_| count == 1) {
            return Ok(vec![membership.pool.0.clone()]);
        }
        (0..count).map(|index| self.spawn_thread(&format!("node-worker-{index}"))).collect()
    }

    fn spawn_thread(&mut self, name: &str) -> Result<Worker> {
        let (worker, thread) = Worker::start(&self.host.env, name)?;
        self.threads.push((worker.clone(), thread));
        Ok(worker)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if !self.is_stopped
            && let Err(error) = self.stop(Duration::ZERO)
        {
            tracing::error!(%error, "the engine could not be closed");
        }
    }
}

impl Membership {
    fn start(
        host: &Host,
        config: &Config,
        cluster: &ClusterConfig,
        clients: SocketAddr,
        workers: usize,
    ) -> Result<Self> {
        let listener = Listener::bind(&cluster.peer_listen)?;
        let address = listener.address;
        let opened = Opened::open(host, config, cluster)?;
        let store = Arc::clone(&opened.store);
        let pool = Worker::start_pool(&host.env, "node-cluster", workers)?;
        let started = pool.0.run(async move {
            let incoming = Tcp::incoming(listener.into_tokio()?);
            opened.start(Arc::new(Tcp), incoming, Bound { clients, peers: address }).await
        });
        match started {
            Ok(ranges) => Ok(Self { ranges, address, pool }),
            Err(error) => {
                stop_threads(vec![pool]);
                store.close_refused(host);
                Err(error)
            }
        }
    }

    fn hand_over(&self, time: Duration) {
        let cluster = Arc::clone(self.ranges.cluster());
        _ = block_on(self.pool.0.runtime.spawn(async move { cluster.drain(time).await }));
    }

    /// The replicas need their runtime to stop.
    fn stop(self) -> Result<()> {
        let stopped = self.pool.0.run(async move { self.ranges.cluster().close().await });
        stop_threads(vec![self.pool]);
        stopped
    }
}

fn stop_threads(threads: Vec<Thread>) {
    threads.iter().for_each(|(worker, _)| worker.stop());
    for (_, thread) in threads {
        if thread.join().is_err() {
            tracing::error!("a thread of the node has panicked");
        }
    }
}
