//! [`World`]: machines on turmoil's network, each with a disk, a clock and perhaps a process.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_storage::sim::{CrashMode, SimMachine};
use futures_util::FutureExt;

use super::dice::Dice;
use super::ledger::Ledger;
use super::network::{self, Kernel, PEER_PORT};
use super::process::{Process, Settings};
use super::store::Store;
use crate::wire::request::Order;
use crate::wire::{Plan, SlotMap};
use crate::{Agent, MapError, View, lock};

const TICK: Duration = Duration::from_millis(5);
/// What takes longer in simulated time counts as hanging.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often a wait looks at its condition.
const GLANCE_PERIOD: Duration = Duration::from_millis(50);

/// How the cluster has misbehaved, if it has.
pub(super) type Outcome<T = ()> = Result<T, String>;

pub(super) struct World {
    pub(super) hosts: Vec<Host>,
    pub(super) sim: turmoil::Sim<'static>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) dice: Dice,
}

pub(super) struct Host {
    pub(super) settings: Settings,
    pub(super) process: Option<Process>,
    /// The keys, while no process has them.
    pub(super) store: Store,
    /// The seconds of its clock in one of the world.
    pub(super) clock_rate: f64,
    pub(super) is_paused: bool,
    /// Only the agent runs, so the lease is renewed.
    pub(super) do_workers_stall: bool,
    pub(super) machine: SimMachine,
    /// What turmoil runs at the next boot.
    kernel: Rc<Cell<Option<Kernel>>>,
}

pub(super) fn name(host: usize) -> String {
    format!("n{host}")
}

pub(super) fn address(host: usize) -> String {
    format!("{}:{PEER_PORT}", name(host))
}

impl World {
    /// Machines with empty disks, on which nothing runs yet.
    pub(super) fn new(seed: u64, count: usize, settings: &Settings) -> Self {
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .tcp_capacity(1 << 14)
            .simulation_duration(Duration::MAX)
            .min_message_latency(Duration::ZERO)
            .max_message_latency(2 * TICK)
            .build();
        let ledger = Arc::new(Mutex::new(Ledger::new()));
        let mut world = Self { hosts: Vec::new(), sim, ledger, dice: Dice::new(seed) };
        for _ in 0..count {
            world.add_host(settings.clone());
        }
        world
    }

    pub(super) fn add_host(&mut self, settings: Settings) -> usize {
        let host = self.hosts.len();
        let kernel = Rc::new(Cell::new(None::<Kernel>));
        let next_kernel = Rc::clone(&kernel);
        self.sim.host(name(host), move || {
            let kernel = next_kernel.take();
            async move {
                if let Some(kernel) = kernel {
                    kernel.run().await;
                }
                // Without a process, connections are refused.
                std::future::pending().await
            }
        });
        self.hosts.push(Host {
            settings: Settings { name: name(host), ..settings },
            process: None,
            store: Store::default(),
            clock_rate: 1.0,
            is_paused: false,
            do_workers_stall: false,
            machine: SimMachine::new(self.dice.seed()),
            kernel,
        });
        host
    }

    /// Starts all servers with the first as their seed, and spreads the slots. Then clients begin.
    pub(super) fn form_cluster(&mut self, replicas: u32) -> Outcome {
        for host in 0..self.hosts.len() {
            self.hosts[host].settings.seeds = vec![address(0)];
            self.start(host);
        }
        self.await_one_cluster()?;
        let plan = Plan { replicas, ..Plan::default() };
        self.order(0, Order::Rebalance(plan))?.map_err(|error| error.to_string())?;
        self.settle()?;
        lock(&self.ledger).are_clients_resting = false;
        Ok(())
    }

    pub(super) fn start(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let (kernel, sockets) = network::boot(host.settings.peer_port);
        host.kernel.set(Some(kernel));
        self.sim.bounce(name(index));
        let store = std::mem::take(&mut host.store);
        host.process = Some(Process::start(
            &host.machine,
            sockets,
            &host.settings,
            store,
            &self.ledger,
            self.dice.seed(),
        ));
    }

    pub(super) fn kill(&mut self, index: usize, mode: CrashMode) {
        let host = &mut self.hosts[index];
        let Some(process) = host.process.take() else { return };
        host.machine = host.machine.crash(mode);
        process.model.state.send_modify(|state| host.store = std::mem::take(&mut state.store));
        if mode != CrashMode::ProcessKill {
            host.store = std::mem::take(&mut host.store).after_power_cut();
        }
        host.is_paused = false;
        host.do_workers_stall = false;
        drop(process);
        self.sim.bounce(name(index));
    }

    pub(super) fn restart(&mut self, host: usize) {
        self.kill(host, CrashMode::ProcessKill);
        self.start(host);
    }

    pub(super) fn isolate(&self, host: usize) {
        self.others(host).for_each(|other| self.sim.partition(name(host), name(other)));
    }

    /// Ends all faults, and starts the servers that do not run.
    pub(super) fn mend(&mut self) {
        for host in 0..self.hosts.len() {
            for other in 0..host {
                self.sim.release(name(host), name(other));
                self.sim.repair(name(host), name(other));
            }
            self.hosts[host].is_paused = false;
            self.hosts[host].do_workers_stall = false;
            if self.hosts[host].process.is_none() {
                self.start(host);
            }
            self.set_lagging(host, false);
        }
    }

    pub(super) fn set_lagging(&self, host: usize, lags: bool) {
        if let Some(process) = &self.hosts[host].process {
            process.model.state.send_modify(|state| state.lags = lags);
        }
    }

    pub(super) fn others(&self, host: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.hosts.len()).filter(move |other| *other != host)
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.hosts.iter().enumerate().filter_map(|(index, it)| Some((index, it.process.as_ref()?)))
    }

    #[track_caller]
    pub(super) fn process(&self, host: usize) -> &Process {
        self.hosts[host].process.as_ref().expect("the server runs")
    }

    #[track_caller]
    pub(super) fn view(&self, host: usize) -> Arc<View> {
        self.process(host).model.gate.view()
    }

    /// The newest map that a server has.
    pub(super) fn map(&self) -> Arc<SlotMap> {
        let maps = self.processes().map(|(host, _)| Arc::clone(&self.view(host).map));
        maps.max_by_key(|map| map.epoch).unwrap_or_default()
    }

    /// The hosts of each shard that has slots, the primary first.
    pub(super) fn shards(&self) -> Vec<Vec<usize>> {
        let map = self.map();
        let host = |server: &crate::wire::Server| server.profile().host[1..].parse().unwrap();
        let members = |shard: &crate::wire::Shard| {
            map.primary_of(shard.id).into_iter().chain(map.replicas_of(shard)).map(host).collect()
        };
        map.shards.values().filter(|shard| !shard.slot_bounds.is_empty()).map(members).collect()
    }

    fn step(&mut self) -> Outcome {
        self.sim.step().map_err(|error| error.to_string())?;
        for host in &mut self.hosts {
            host.machine.clock().advance(TICK.mul_f64(host.clock_rate));
        }
        for host in self.hosts.iter_mut().filter(|host| !host.is_paused) {
            let Some(process) = &mut host.process else { continue };
            let name = &host.settings.name;
            let _span = tracing::error_span!("on", name, time = ?self.sim.elapsed()).entered();
            process.step(host.do_workers_stall).map_err(|error| format!("{name} ends: {error}"))?;
        }
        self.check_single_owners()?;
        lock(&self.ledger).breach.clone().map_or(Ok(()), Err)
    }

    pub(super) fn pass(&mut self, time: Duration) -> Outcome {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Runs until `look` has nothing to object.
    pub(super) fn until<T>(&mut self, mut look: impl FnMut(&Self) -> Outcome<T>) -> Outcome<T> {
        let end = self.sim.elapsed() + PATIENCE;
        loop {
            match look(self) {
                Ok(found) => return Ok(found),
                Err(why) if self.sim.elapsed() >= end => {
                    return Err(format!("it hangs: {why}\n{:?}", self.map()));
                }
                Err(_) => self.pass(GLANCE_PERIOD)?,
            }
        }
    }

    /// Runs a command of the operator to its end.
    pub(super) fn command<T: 'static>(
        &mut self,
        host: usize,
        command: impl AsyncFnOnce(Arc<Agent>) -> T + 'static,
    ) -> Outcome<T> {
        let agent = Arc::clone(&self.process(host).agent);
        let mut task = self.process(host).spawn(async move { command(agent).await });
        self.until(|_| (&mut task).now_or_never().map(Result::unwrap).ok_or("no answer".into()))
    }

    pub(super) fn order(&mut self, host: usize, order: Order) -> Outcome<Result<(), MapError>> {
        self.command(host, async |agent| agent.order(order).await)
    }
}
