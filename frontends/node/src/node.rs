//! [`Node`]: puts the parts together, runs them on threads, and stops them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{JoinHandle, available_parallelism};
use std::time::Duration;

use ferrokit_engine::{Result, block_on};
use ferrokit_storage::{Host, IoBackend};
use tokio::time::sleep;

use crate::config::Config;
use crate::controller::SingleShard;
use crate::coordinator::LocalCoordinator;
use crate::health::HealthService;
use crate::monitor::Monitor;
use crate::proxy::{Shard, ShardProxy};
use crate::storage::{LocalStorage, Storage};
use crate::transport::{Access, Budget, Listener, Routes, Transport};
use crate::worker::Worker;

const MAINTENANCE_PERIOD: Duration = Duration::from_millis(100);
const REVIEW_PERIOD: Duration = Duration::from_millis(500);
const DRAIN_PERIOD: Duration = Duration::from_millis(10);

/// A running node. Dropping it drains it without grace.
pub struct Node {
    addresses: Vec<SocketAddr>,
    shard: Shard,
    budget: Arc<Budget>,
    monitor: Monitor,
    threads: Vec<(Worker, JoinHandle<()>)>,
    host: Host,
    is_stopped: bool,
}

impl Node {
    /// Binds the addresses, opens the engine, and serves. It blocks while the engine recovers.
    ///
    /// # Errors
    /// `InvalidArgument` for a wrong setting, and for a store with the data of another program;
    /// `Io` if an address cannot be bound; the errors of the engine.
    pub fn start(config: Config) -> Result<Self> {
        Self::start_on(Host::system(IoBackend::Auto)?, config)
    }

    /// Like [`start`](Self::start), with the files and the clock of `host`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_on(host: Host, config: Config) -> Result<Self> {
        config.check()?;
        let access = Access::new(&config)?;
        let listeners = config.listen.iter().map(Listener::bind).collect::<Result<Vec<_>>>()?;
        let workers = match config.threads {
            0 => available_parallelism().map_or(1, usize::from),
            threads => threads,
        };
        let (shard, budget) = (open_shard(&host, &config)?, Arc::new(Budget::new(&config)));
        let monitor =
            Monitor::new(shard.clone(), Arc::clone(&budget), Arc::clone(&host.env.clock), workers);
        let proxy = ShardProxy::new(shard.clone(), &config, host.env.clone(), monitor.clone());
        let addresses = listeners.iter().map(|listener| listener.address).collect();
        let mut node = Self {
            addresses,
            shard,
            budget,
            monitor,
            threads: Vec::new(),
            host,
            is_stopped: false,
        };

        let controller = Arc::clone(&node.shard.controller);
        let health = HealthService { monitor: node.monitor(), controller };
        let transport = Arc::new(Transport {
            routes: Routes::new(proxy, health)?,
            access,
            budget: Arc::clone(&node.budget),
            controller: Arc::clone(&node.shard.controller),
            monitor: node.monitor(),
            stall_timeout: config.stall_timeout,
        });
        let control = node.spawn_thread("node-control")?;
        let workers = (0..workers).map(|index| node.spawn_thread(&format!("node-worker-{index}")));
        let workers = workers.collect::<Result<Vec<_>>>()?;
        control.spawn(maintain(node.shard.clone()));
        for listener in listeners {
            listener.serve(&control, Arc::clone(&transport), workers.clone())?;
        }
        Ok(node)
    }

    /// The addresses that the node listens on, with their ports.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The source of health and metrics.
    pub fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// Refuses new calls, ends watches, gives other calls up to `grace`, and closes the engine. It
    /// blocks meanwhile.
    ///
    /// # Errors
    /// Those of closing the engine.
    pub fn drain(mut self, grace: Duration) -> Result<()> {
        self.stop(grace)
    }

    fn stop(&mut self, grace: Duration) -> Result<()> {
        self.is_stopped = true;
        self.shard.controller.resign();
        let deadline = self.monitor.uptime().saturating_add(grace);
        while self.budget.connections() > 0 && self.monitor.uptime() < deadline {
            block_on(self.host.env.timer.sleep(DRAIN_PERIOD));
        }
        self.threads.iter().for_each(|(worker, _)| worker.stop());
        for (_, thread) in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the node has panicked");
            }
        }
        self.host.wait(self.shard.storage.close())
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

fn open_shard(host: &Host, config: &Config) -> Result<Shard> {
    let storage: Arc<dyn Storage> = Arc::new(LocalStorage::open(host, config)?);
    let (clock, age) = (Arc::clone(&host.env.clock), config.transaction_age);
    let coordinator = Arc::new(LocalCoordinator::new(Arc::clone(&storage), clock, age));
    Ok(Shard { controller: Arc::new(SingleShard::default()), coordinator, storage })
}

/// Runs until the node drains. The chores run side by side, because some may wait long for the engine.
async fn maintain(Shard { controller, coordinator, storage }: Shard) {
    tokio::select! {
        biased;
        _ = controller.resigned() => {}
        () = repeat(MAINTENANCE_PERIOD, || coordinator.maintain()) => {}
        () = repeat(REVIEW_PERIOD, || coordinator.forget_ids()) => {}
        () = repeat(REVIEW_PERIOD, || storage.review_health()) => {}
    }
}

async fn repeat<F: Future<Output = ()>>(pause: Duration, chore: impl Fn() -> F) {
    loop {
        chore().await;
        sleep(pause).await;
    }
}
