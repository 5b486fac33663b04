//! The threads that accept connections and take their requests to the commands.
//!
//! Each worker has its own listening sockets on the shared port; the kernel spreads connections
//! over them. It has its own runtime. Where files are accessed through io_uring, it also has its
//! own ring for them. So a read that misses the cache is begun, completed and answered on one
//! thread.
//!
//! A worker sleeps in its [`Reactor`] if it has one, and otherwise in its runtime.
//!
//! A worker runs in *rounds*: it polls the sockets, runs the tasks that are ready, and sends their
//! [replies](crate::network::outgoing). Busy connections [move](crate::workers::placement) between
//! the workers.
//!
//! | module | subject |
//! |---|---|
//! | `accepting`, `housekeeping` | new connections; periodic jobs |
//! | `connection`, `batch`, `workspace` | one client's connection; its requests; the buffers it borrows |
//! | `hot_keys` | the work that commands on one collection share |
//! | `desk` | what the connections of one tenant share |
//! | `fair_share`, `tenant_shares` | how the connections of a worker share its time; how tenants do |
//! | `placement`, `scaling`, `load_meter` | which worker serves a connection; how many serve; their load |
//! | `express` | the further worker that light tenants get beside heavy ones |

mod accepting;
mod batch;
mod connection;
mod desk;
mod express;
mod fair_share;
mod hot_keys;
mod housekeeping;
mod load_meter;
pub(crate) mod placement;
mod scaling;
mod tenant_shares;
mod workspace;

use std::future::{pending, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::block_on;
use tokio::runtime::Runtime;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use self::accepting::{accept_from, accept_inner};
use self::desk::{Desk, Desks};
use self::express::TimeSlices;
use self::fair_share::FairShare;
use self::housekeeping::{run_expiry, run_housekeeping};
use self::load_meter::{LoadMeter, Work};
use self::placement::{Arrivals, Placement};
use self::workspace::WorkspacePool;
use crate::clients::client::{Client, Ending};
use crate::commands::Services;
use crate::network::incoming::Incoming;
use crate::network::outgoing::Outgoing;
use crate::network::polled::{FileRing, Polled};
use crate::network::reactor::Reactor;
use crate::network::socket_ring::SocketRing;
use crate::statistics::counters::WorkerStats;
use crate::system::allocator::Recycling;

/// The state of a worker.
pub(crate) struct Worker {
    pub services: Arc<Services>,
    pub index: usize,
    pub(crate) workspaces: WorkspacePool,
    pub(crate) fair_share: FairShare,
    desks: Desks,
    pub(crate) work: Work,
    /// Whether its sockets wait in a [`Reactor`], and not in the runtime.
    has_reactor: bool,
    socket_ring: Rc<SocketRing>,
    pub(crate) incoming: Incoming,
    pub(crate) outgoing: Outgoing,
    pub(crate) placement: Arc<Placement>,
    time_slices: TimeSlices,
}

impl Worker {
    fn new(services: &Arc<Services>, placement: Arc<Placement>, index: usize) -> Rc<Self> {
        let clock = &services.host.env.clock;
        let socket_ring = Rc::default();
        let fair_share = FairShare::new(Arc::clone(clock));
        Rc::new(Self {
            services: Arc::clone(services),
            index,
            workspaces: WorkspacePool::default(),
            desks: Desks::new(services, index, &fair_share),
            fair_share,
            work: Work::default(),
            incoming: Incoming::new(Arc::clone(clock), Rc::clone(&socket_ring)),
            outgoing: Outgoing::new(Arc::clone(clock), Rc::clone(&socket_ring)),
            has_reactor: Reactor::current().is_some(),
            socket_ring,
            placement,
            time_slices: TimeSlices::default(),
        })
    }

    pub(crate) fn stats(&self) -> &WorkerStats {
        &self.services.statistics.workers[self.index]
    }

    #[inline]
    fn note_input(&self, bytes: usize) {
        self.stats().input_bytes.add(bytes as u64);
        self.services.instance.quiet.note_input();
    }

    /// Follows each piece of a tenant's work.
    #[inline]
    fn note_time_taken(&self, desk: &Desk, time: Duration, now: Duration) {
        if desk.time_taken.add(time, now) {
            self.placement.express.note_heavy(&desk.services.heaviness, now);
        }
        self.time_slices.end_if_used_up(now);
    }

    fn is_express(&self) -> bool {
        self.index == self.placement.express_index()
    }

    /// Updates the memory that a client uses, which may cut off the heaviest clients.
    #[inline]
    fn count_memory(&self, client: &Arc<Client>) {
        self.services.clients.table.count_memory(client, self.services.instance.uptime());
    }

    /// Runs a round, in which `tasks` runs the tasks that are ready.
    fn run_round<T>(&self, meter: &mut LoadMeter, tasks: impl FnOnce() -> T) -> T {
        let clock = &self.services.host.env.clock;
        let began = clock.monotonic();
        self.placement.begin_round(self.index, began);
        self.desks.of_server.hot_keys.begin_round();
        let outcome = tasks();
        meter.add(self.outgoing.end_round(self.stats()));
        self.placement.end_round(self.index);
        let now = clock.monotonic();
        if let Some(load) = meter.count(began, now, &self.work, self.placement.is_spread()) {
            self.placement.report(self.index, now, load);
        }
        self.time_slices.follow(self.placement.express.is_in_use(now), self.is_express());
        self.time_slices.end_if_used_up(now);
        outcome
    }
}

/// Runs a worker on this thread until `stop` is notified.
pub(crate) fn run(
    services: Arc<Services>,
    placement: Arc<Placement>,
    index: usize,
    arrivals: Arrivals,
    stop: Arc<Notify>,
) {
    if index == placement.express_index() && !await_need(&placement, &stop) {
        return;
    }
    let _recycling = Recycling::begin();
    // Blocking threads only free memory, for which one is enough.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = match builder.enable_all().max_blocking_threads(1).build() {
        Ok(runtime) => Arc::new(runtime),
        Err(error) => {
            tracing::error!(%error, "a worker has no runtime; stopping");
            return services.instance.request_shutdown();
        }
    };
    let files = services.host.fs.register_thread().unwrap_or_else(|error| {
        tracing::warn!(%error, "a worker goes without a ring of its own");
        None
    });
    // The links that forward requests are tokio's, and would pass through the thread of the timers.
    let forwards =
        services.router.as_ref().is_some_and(|it| it.forwards_requests(&services.settings));
    let may_have_reactor = files.is_some() && !forwards;
    let reactor = may_have_reactor.then(Reactor::open).and_then(|opened| {
        opened.inspect_err(|error| tracing::debug!(%error, "a worker waits in epoll")).ok()
    });
    let worker = Worker::new(&services, placement, index);
    let local = LocalSet::new();
    if let Some(files) = files {
        local.spawn_local(complete_file_io(FileRing(files)));
        if reactor.is_none()
            && let Err(error) = worker.socket_ring.enable()
        {
            tracing::debug!(%error, "a worker serves its sockets one by one");
        }
    }
    // As a task, `serve` is polled when it is woken, and not in every round.
    let mut serving = local.spawn_local(serve(Rc::clone(&worker), arrivals, stop));
    let mut tasks = pin!(local.run_until(pending::<()>()));
    let mut meter = LoadMeter::new(services.monotonic());
    let round = |cx: &mut Context<'_>| {
        let _ = worker.run_round(&mut meter, || tasks.as_mut().poll(cx));
        if !serving.is_finished() {
            return Poll::Pending;
        }
        Pin::new(&mut serving).poll(cx).map_err(io::Error::from)
    };
    let outcome = match &reactor {
        Some(reactor) => run_in_reactor(&worker, reactor, &runtime, round),
        None => runtime.block_on(poll_fn(round)),
    };
    if let Err(error) = outcome {
        tracing::error!(%error, "a worker has failed; stopping");
        services.instance.request_shutdown();
    }
}

/// Most servers never need the express worker, so it takes no runtime and no rings before it is.
/// Returns `false` if the server stops first.
fn await_need(placement: &Placement, stop: &Notify) -> bool {
    block_on(async {
        tokio::select! {
            biased;
            () = placement.express.needed() => true,
            () = stop.notified() => false,
        }
    })
}

/// Runs rounds until one is ready, and sleeps in the reactor between them.
///
/// tokio cannot share a wait with a ring. So a second thread waits in the runtime, and wakes the
/// tasks whose timers are due.
fn run_in_reactor(
    worker: &Worker,
    reactor: &Reactor,
    runtime: &Arc<Runtime>,
    mut round: impl FnMut(&mut Context<'_>) -> Poll<io::Result<()>>,
) -> io::Result<()> {
    let (is_running, has_ended) = oneshot::channel::<()>();
    let shared = Arc::clone(runtime);
    let body = Box::new(move || _ = shared.block_on(has_ended));
    let name = format!("ferrokit-timers-{}", worker.index);
    let timers = worker.services.host.env.spawner.spawn(&name, body)?;
    let _context = runtime.enter();
    let waker = reactor.waker();
    let mut cx = Context::from_waker(&waker);
    let outcome = loop {
        reactor.begin_round();
        if let Poll::Ready(outcome) = round(&mut cx) {
            break outcome;
        }
        worker.outgoing.sleep(worker.stats());
    };
    worker.outgoing.flush(worker.stats());
    drop(is_running);
    timers.join().map_err(|_| io::Error::other("the thread of its timers panicked"))?;
    outcome
}

async fn serve(worker: Rc<Worker>, arrivals: Arrivals, stop: Arc<Notify>) {
    spawn_local(adopt(arrivals, Rc::clone(&worker)));
    let housekeeping = spawn_local(run_housekeeping(Rc::clone(&worker)));
    let expiring = spawn_local(run_expiry(Rc::clone(&worker)));
    let admitting = {
        let worker = Rc::clone(&worker);
        spawn_local(async move { worker.fair_share.admit_queued().await })
    };
    let inner = (worker.index == 0).then(|| spawn_local(accept_inner(Rc::clone(&worker))));
    let mut accepting = Vec::new();
    loop {
        tokio::select! {
            () = stop.notified() => break,
            listeners = worker.services.listening.next(worker.index), if !worker.is_express() => {
                accepting.iter().for_each(JoinHandle::abort);
                accepting = accept_from(listeners, &worker);
            }
        }
    }
    accepting.iter().chain(&inner).for_each(JoinHandle::abort);
    let _urge = worker.services.urgencies.shutdown.urge();
    let grace = Duration::from_secs(worker.services.settings.shutdown_timeout.get_unsigned());
    worker.services.clients.table.for_each_of(worker.index, |client| client.end(Ending::Finish));
    // Any connection may still move here, so the worker waits for all of them.
    let clients = &worker.services.clients.table;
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

/// Completes the file operations that the worker started on its ring.
async fn complete_file_io(ring: FileRing) {
    let ring = match Polled::new(ring) {
        Ok(ring) => ring,
        Err(error) => {
            tracing::warn!(%error, "a worker goes without a ring of its own");
            return;
        }
    };
    loop {
        if let Err(error) = ring.readable().await {
            tracing::error!(%error, "a worker's ring is no longer polled");
            return;
        }
        ring.get().0.drive();
    }
}

#[cfg(test)]
mod tests;
