//! [`Process`]: one run of a server. As in `ferrokit-server`, the agent has a runtime for each cluster
//! that it takes part in, and keys are read and written on another.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_cluster::Security;
use ferrokit_engine::{Clock, EngineUrl, Result};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::{SimMachine, SimRandom};
use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, advance, sleep, sleep_until};

use super::ledger::Ledger;
use super::model::Model;
use super::network::{PEER_PORT, Sockets};
use super::store::Store;
use super::{clients, replication};
use crate::{Agent, Config, PROTOCOLS};

const ENGINE: &str = "lsm:/state?memory=8MiB&memtable=256KiB&log_segment=256KiB";
const CLIENTS: usize = 3;
const MILLISECOND: Duration = Duration::from_millis(1);

/// The parameters of a server.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) name: String,
    pub(super) peer_port: u16,
    /// A host by which the server cannot tell its own address.
    pub(super) unroutable: Option<&'static str>,
    pub(super) seeds: Vec<String>,
    pub(super) token: &'static str,
    pub(super) protocols: RangeInclusive<u32>,
    pub(super) timeout: Duration,
}

pub(super) struct Process {
    pub(super) agent: Arc<Agent>,
    pub(super) model: Arc<Model>,
    machine: SimMachine,
    sockets: Arc<Sockets>,
    control: Thread,
    run: JoinHandle<Result<()>>,
    workers: Thread,
    /// Each command of the operator holds a clone while it runs.
    commands: Arc<()>,
}

/// A runtime that runs only when it is told to, on the clock of a machine.
struct Thread {
    tasks: LocalSet,
    runtime: Runtime,
    /// One moment on tokio's clock, and on the machine's.
    origin: (Instant, Duration),
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            name: String::new(),
            peer_port: PEER_PORT,
            unroutable: None,
            seeds: Vec::new(),
            token: "secret",
            protocols: PROTOCOLS,
            timeout: Duration::from_secs(2),
        }
    }
}

impl Thread {
    fn new(machine: &SimMachine) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.unwrap();
        let origin = runtime.block_on(async {
            // Timers count whole milliseconds.
            sleep(MILLISECOND).await;
            Instant::now()
        });
        Self { tasks: LocalSet::new(), runtime, origin: (origin, machine.clock().monotonic()) }
    }

    /// Jumps to the time of the machine, and runs until all tasks wait.
    fn catch_up(&self, machine: &SimMachine) {
        let elapsed = machine.clock().monotonic() - self.origin.1;
        let now = self.origin.0 + Duration::from_millis(elapsed.as_millis() as u64);
        self.tasks.block_on(&self.runtime, async {
            advance((now - Instant::now()).saturating_sub(MILLISECOND)).await;
            sleep_until(now).await;
        });
    }

    fn run_agent(&self, agent: &Arc<Agent>, sockets: &Sockets) -> JoinHandle<Result<()>> {
        let agent = Arc::clone(agent);
        let incoming = sockets.peers.incoming();
        let run = async move { agent.run(incoming, std::future::pending()).await };
        self.tasks.spawn_local(Box::pin(run))
    }
}

impl Process {
    pub(super) fn start(
        machine: &SimMachine,
        sockets: Arc<Sockets>,
        settings: &Settings,
        store: Store,
        ledger: &Arc<Mutex<Ledger>>,
        seed: u64,
    ) -> Self {
        let mut host = machine.host();
        // The copies of a machine would draw the same numbers.
        host.env.random = Arc::new(SimRandom::new(seed));
        let workers = Thread::new(machine);
        let model = Model::new(&host.env, settings, store, Arc::clone(ledger));
        let url = EngineUrl::parse(ENGINE).unwrap();
        let engine = LsmEngine::open(&host, LsmConfig::from_url(&url).unwrap());
        let config = Config {
            host: host.clone(),
            engine: engine.unwrap(),
            directory: "/raft".into(),
            network: Arc::clone(&sockets) as _,
            security: Security { tokens: vec![settings.token.into()], tls: None },
            seeds: settings.seeds.clone(),
            protocols: settings.protocols.clone(),
            bulk_runtime: workers.runtime.handle().clone(),
        };
        let opening = Agent::open(config, Arc::clone(&model) as _, Arc::clone(&model.gate));
        let agent = host.wait(opening).unwrap();
        let control = Thread::new(machine);
        let run = control.run_agent(&agent, &sockets);
        workers.runtime.spawn(replication::lead(Arc::clone(&model), Arc::clone(&sockets)));
        workers.runtime.spawn(replication::follow(Arc::clone(&model), Arc::clone(&sockets)));
        for _ in 0..CLIENTS {
            workers.runtime.spawn(clients::run(Arc::clone(&model)));
        }
        Self {
            agent,
            model,
            machine: machine.clone(),
            sockets,
            control,
            run,
            workers,
            commands: Arc::default(),
        }
    }

    /// Runs a command of the operator.
    pub(super) fn spawn<T: 'static>(
        &self,
        command: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        let running = Arc::clone(&self.commands);
        self.workers.tasks.spawn_local(async move {
            let _running = running;
            command.await
        })
    }

    pub(super) fn has_open_commands(&self) -> bool {
        Arc::strong_count(&self.commands) > 1
    }

    pub(super) fn step(&mut self, do_workers_stall: bool) -> Result<()> {
        _ = (0..64).all(|_| self.machine.host().background.step());
        self.control.catch_up(&self.machine);
        if !do_workers_stall {
            self.workers.catch_up(&self.machine);
        }
        if self.run.is_finished() {
            (&mut self.run).now_or_never().unwrap().unwrap()?;
            self.control = Thread::new(&self.machine);
            self.run = self.control.run_agent(&self.agent, &self.sockets);
        }
        Ok(())
    }
}
