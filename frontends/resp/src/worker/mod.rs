//! [`Worker`]: a thread of the server that accepts and serves connections.
//!
//! Each worker has its own listening sockets on the shared port; the kernel spreads connections
//! over them. It has its own runtime. Where files are accessed through io_uring, it also has its
//! own ring, which the runtime polls. So a read that misses the cache is begun, completed and
//! answered on one thread.
//!
//! A worker runs in *rounds*: it polls the sockets, runs the tasks that are ready, and sends their
//! [replies](crate::outgoing). Busy connections [move](crate::placement) between the workers.

use std::future::poll_fn;
use std::net::TcpListener as StdListener;
use std::os::fd::AsRawFd;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_redis::Tally;
use ferrokit_storage::ThreadIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use crate::auth;
use crate::client::{Ending, Endpoints, flag};
use crate::connection;
use crate::connection_state::ConnectionState;
use crate::fair_share::{FairShare, Turn};
use crate::incoming::Incoming;
use crate::load_meter::{LoadMeter, Work};
use crate::outgoing::Outgoing;
use crate::placement::{Arrivals, Placement};
use crate::polled_ring;
use crate::shared::Shared;
use crate::socket_ring::SocketRing;
use crate::stats::WorkerStats;
use crate::workspace::WorkspacePool;

/// The answer to a client beyond `maxclients`.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";
/// The answer to a client of another machine while there is no password.
const PROTECTED: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is \
    enabled and no password is set for the default user. Only this machine is served: set \
    requirepass, or, if nobody else can reach the port, protected-mode no.\r\n";
/// Pause after a failed accept, whose usual cause is a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// After accepting this many connections, the worker serves those it has.
const ACCEPTS_PER_TURN: u64 = 4;
/// A silent connection is given up after this many probes.
const KEEPALIVE_PROBES: u32 = 3;

/// Entries of each database that one step of the expiry cycle examines.
const EXPIRY_BUDGET: usize = 500;

/// The state of a worker.
pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) index: usize,
    pub(crate) workspaces: WorkspacePool,
    pub(crate) fair_share: FairShare,
    pub(crate) work: Work,
    socket_ring: Rc<SocketRing>,
    pub(crate) incoming: Incoming,
    pub(crate) outgoing: Outgoing,
    pub(crate) placement: Arc<Placement>,
}

impl Worker {
    fn new(shared: &Arc<Shared>, placement: Arc<Placement>, index: usize) -> Rc<Self> {
        let (clock, socket_ring) = (&shared.host.env.clock, Rc::default());
        Rc::new(Self {
            shared: Arc::clone(shared),
            index,
            workspaces: WorkspacePool::default(),
            fair_share: FairShare::new(Arc::clone(clock)),
            work: Work::default(),
            incoming: Incoming::new(Arc::clone(clock), Rc::clone(&socket_ring)),
            outgoing: Outgoing::new(Arc::clone(clock), Rc::clone(&socket_ring)),
            socket_ring,
            placement,
        })
    }

    pub(crate) fn stats(&self) -> &WorkerStats {
        &self.shared.stats[self.index]
    }

    /// Runs a round, in which `tasks` runs the tasks that are ready.
    fn run_round<T>(&self, meter: &mut LoadMeter, tasks: impl FnOnce() -> T) -> T {
        let clock = &self.shared.host.env.clock;
        let began = clock.monotonic();
        self.placement.begin_round(self.index, began);
        let outcome = tasks();
        self.outgoing.flush(self.stats());
        self.placement.end_round(self.index);
        let now = clock.monotonic();
        if let Some(load) = meter.count(began, now, &self.work, self.placement.is_spread()) {
            self.placement.report(self.index, now, load);
        }
        outcome
    }
}

/// Runs a worker on this thread until the server stops.
pub(crate) fn run(
    shared: Arc<Shared>,
    placement: Arc<Placement>,
    index: usize,
    arrivals: Arrivals,
) {
    // Blocking threads only free memory, for which one is enough.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = match builder.enable_all().max_blocking_threads(1).build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "a worker has no runtime; stopping");
            return shared.request_shutdown();
        }
    };
    let worker = Worker::new(&shared, placement, index);
    let local = LocalSet::new();
    // As a task, `serve` is polled when it is woken, and not in every round.
    let serving = local.spawn_local(serve(Rc::clone(&worker), arrivals));
    let mut tasks = pin!(local.run_until(serving));
    let mut meter = LoadMeter::new(shared.host.env.clock.monotonic());
    let rounds = poll_fn(|cx| worker.run_round(&mut meter, || tasks.as_mut().poll(cx)));
    if let Err(error) = runtime.block_on(rounds) {
        tracing::error!(%error, "a worker has failed; stopping");
        shared.request_shutdown();
    }
}

async fn serve(worker: Rc<Worker>, arrivals: Arrivals) {
    match worker.shared.host.fs.register_thread() {
        Ok(Some(ring)) => {
            spawn_local(complete_file_io(ring));
            worker.socket_ring.enable();
        }
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "a worker goes without a ring of its own"),
    }
    spawn_local(adopt(arrivals, Rc::clone(&worker)));
    let housekeeping = spawn_local(run_housekeeping(Rc::clone(&worker)));
    let expiring = spawn_local(run_expiry(Rc::clone(&worker)));
    let admitting = {
        let worker = Rc::clone(&worker);
        spawn_local(async move { worker.fair_share.admit_queued().await })
    };
    let mut accepting = Vec::new();
    loop {
        tokio::select! {
            () = worker.shared.stops[worker.index].notified() => break,
            listeners = worker.shared.listening.next(worker.index) => {
                accepting.iter().for_each(JoinHandle::abort);
                accepting = accept_from(listeners, &worker);
            }
        }
    }
    accepting.iter().for_each(JoinHandle::abort);
    worker.shared.scripts.running.shut_down();
    let grace = Duration::from_secs(worker.shared.settings.shutdown_timeout.get_unsigned());
    worker.shared.clients.for_each_of(worker.index, |client| client.end(Ending::Finish));
    // Any connection may still move here, so the worker waits for all of them.
    let clients = &worker.shared.clients;
    if tokio::time::timeout(grace, clients.all_gone()).await.is_err() {
        tracing::warn!(connections = clients.count(), "cut off: they did not end in time");
    }
    housekeeping.abort();
    expiring.abort();
    admitting.abort();
}

/// Serves the connections that move to this worker.
async fn adopt(mut arrivals: Arrivals, worker: Rc<Worker>) {
    while let Some(migrant) = arrivals.recv().await {
        migrant.resume(&worker);
    }
}

/// Starts to accept connections from `listeners`.
fn accept_from(listeners: Vec<StdListener>, worker: &Rc<Worker>) -> Vec<JoinHandle<()>> {
    let mut accepting = Vec::new();
    for listener in listeners {
        match TcpListener::from_std(listener) {
            Ok(listener) => accepting.push(spawn_local(accept(listener, Rc::clone(worker)))),
            Err(error) => {
                tracing::error!(%error, "a worker cannot listen; stopping");
                worker.shared.request_shutdown();
            }
        }
    }
    accepting
}

async fn accept(listener: TcpListener, worker: Rc<Worker>) {
    // New connections together get the share of one existing connection.
    let mut turn = Turn::default();
    for count in 1_u64.. {
        if count.is_multiple_of(ACCEPTS_PER_TURN) {
            tokio::task::yield_now().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => {
                if turn.wake(&worker.fair_share) {
                    worker.fair_share.wait(&mut turn).await;
                }
                connect(stream, &worker);
                turn.rest(&worker.fair_share);
            }
            Err(error) => {
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn connect(stream: TcpStream, worker: &Rc<Worker>) {
    let (Ok(peer), Ok(local)) = (stream.peer_addr(), stream.local_addr()) else { return };
    let shared = &worker.shared;
    if auth::is_refused(&shared.settings, peer.ip()) {
        tracing::warn!(%peer, "refused: protected mode");
        worker.stats().rejected_connections.add(1);
        return refuse(stream, PROTECTED);
    }
    let ends = Endpoints { peer, local, descriptor: stream.as_raw_fd() };
    let Some(client) = shared.clients.connect(worker.index, ends, shared.uptime()) else {
        worker.stats().rejected_connections.add(1);
        return refuse(stream, TOO_MANY_CLIENTS);
    };
    worker.stats().connections.add(1);
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "replies may be delayed");
    }
    let keepalive_secs = shared.settings.tcp_keepalive.get_unsigned();
    if keepalive_secs > 0
        && let Err(error) = keep_alive(&stream, Duration::from_secs(keepalive_secs))
    {
        tracing::debug!(%error, "a silent connection is not probed");
    }
    connection::spawn(stream, worker, ConnectionState::new(worker, client));
}

/// Sends the reason and closes the connection.
fn refuse(stream: TcpStream, why: &'static [u8]) {
    // A new socket has room for the text. If not, the client sees the end without the reason.
    spawn_local(async move {
        if stream.writable().await.is_ok() {
            let _ = stream.try_write(why);
        }
    });
}

/// Makes the system probe a silent connection three times before it is given up.
fn keep_alive(stream: &TcpStream, after: Duration) -> std::io::Result<()> {
    let interval = (after / KEEPALIVE_PROBES).max(Duration::from_secs(1));
    let probes = TcpKeepalive::new().with_time(after).with_interval(interval);
    SockRef::from(stream).set_tcp_keepalive(&probes.with_retries(KEEPALIVE_PROBES))
}

/// Runs once a second: it updates the uptime and the rates, and ends connections that are silent or
/// do not read their replies. On one worker it also does the sync of `appendfsync everysec` and the
/// saves.
async fn run_housekeeping(worker: Rc<Worker>) {
    let shared = &worker.shared;
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let stats = worker.stats();
    let rates = [
        (&stats.commands, &stats.commands_per_second),
        (&stats.input_bytes, &stats.input_bytes_per_second),
        (&stats.output_bytes, &stats.output_bytes_per_second),
    ];
    let mut before = rates.map(|(count, _)| count.get());
    let start = shared.host.env.clock.monotonic();
    loop {
        ticks.tick().await;
        for ((count, rate), before) in rates.iter().zip(&mut before) {
            let now = count.get();
            rate.set(now.saturating_sub(*before));
            *before = now;
        }
        crate::allocator::release_idle_pages();
        let now = (shared.host.env.clock.monotonic() - start).as_secs();
        shared.uptime_secs.fetch_max(now, Ordering::Relaxed);
        let is_paused = shared.pauses_jobs.load(Ordering::Relaxed);
        if !is_paused {
            end_stalled_clients(&worker, shared.uptime());
        }
        if worker.index == 0 {
            shared.sync_if_due().await;
            shared.probe_device_space().await;
            if !is_paused && !shared.is_loading() {
                shared.saves.tick(&shared.settings, shared.changes());
            }
        }
    }
}

/// Runs ten times a second on one worker: the expiry cycle, measuring the data, and eviction of
/// what exceeds `maxmemory`.
async fn run_expiry(worker: Rc<Worker>) {
    if worker.index != 0 {
        return;
    }
    let shared = &worker.shared;
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_active = shared.expires_actively.load(Ordering::Relaxed)
            && !shared.pauses_jobs.load(Ordering::Relaxed)
            && !shared.is_loading();
        if is_active && let Err(refusal) = shared.store.run_expiry_cycle(EXPIRY_BUDGET).await {
            tracing::debug!(%refusal, "a step of the expiry cycle failed");
        }
        if !shared.is_loading() {
            shared.store.tick();
            let mut tally = Tally::default();
            shared.evict_surplus(&mut tally).await;
            worker.stats().add(&tally);
        }
    }
}

fn end_stalled_clients(worker: &Worker, now: u64) {
    let limits = &worker.shared.limits;
    let idle_secs_max = worker.shared.settings.timeout.get_unsigned();
    worker.shared.clients.for_each_of(worker.index, |client| {
        let stalled_since = client.stalled_since.load(Ordering::Relaxed);
        let stalled = if stalled_since == 0 { 0 } else { now.saturating_sub(stalled_since) };
        if stalled > limits.output_stall.as_secs() {
            tracing::warn!(client = %client.peer, "disconnected: it does not take its replies");
            worker.stats().output_disconnections.add(1);
            client.end(Ending::Cut);
        }
        if client.is_over_soft_limit(now) {
            client.end_over_limit();
        }
        let is_exempt = client.is(flag::PUBSUB | flag::MONITOR | flag::BLOCKED);
        let idle = now.saturating_sub(client.last_active_at.load(Ordering::Relaxed));
        if !is_exempt && idle_secs_max > 0 && idle > idle_secs_max {
            client.end(Ending::Finish);
        }
    });
}

/// Completes the file operations that the worker started on its ring.
async fn complete_file_io(ring: Box<dyn ThreadIo>) {
    let ring = match polled_ring::poll_ring(ring) {
        Ok(ring) => ring,
        Err(error) => {
            tracing::warn!(%error, "a worker goes without a ring of its own");
            return;
        }
    };
    loop {
        match ring.readable().await {
            Ok(mut ready) => {
                // The readiness is cleared first: an operation that completes in between is
                // announced again.
                ready.clear_ready();
                ring.get_ref().drive();
            }
            Err(error) => {
                tracing::error!(%error, "a worker's ring is no longer polled");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
