//! [`Server`] puts the rooms together, starts the workers, stops them and closes the engine.

pub mod background;
mod metrics;
pub mod program;
pub mod supervisor;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::block_on;
use ferrokit_engine::{Error, Result};
use ferrokit_module::{JobBody, Jobs, Module};
use ferrokit_storage::Host;
use tokio::sync::{Notify, oneshot};

use self::metrics::{MetricsServer, MetricsSocket};
use crate::commands::Services;
use crate::commands::seams::{Assembly, Program};
use crate::configuration::config::Config;
use crate::configuration::settings::paths::absolute;
use crate::network::listening::{Listening, takes_free_port};
use crate::persistence::frozen::{COPIES, SEEDS};
use crate::persistence::opening::{Opening, Wrap};
use crate::persistence::setups::take_setups;
use crate::system::descriptors::clients_within_descriptors;
use crate::system::pool::{Lane, Stop, Task};
use crate::system::{allocator, lock};
use crate::workers;
use crate::workers::placement::Placement;

const OPENING: Lane = Lane::new("ferrokit-data", 1);
const SHUTDOWN: Lane = Lane::new("ferrokit-shutdown", 1);

/// A signal that ends the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM
    Terminate,
    /// SIGINT
    Interrupt,
}

impl StopSignal {
    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Terminate => "SIGTERM",
            Self::Interrupt => "SIGINT",
        }
    }
}

/// A running server.
pub struct Server {
    services: Arc<Services>,
    /// Each worker, with what stops it.
    workers: Vec<(JoinHandle<()>, Arc<Notify>)>,
    /// Opens the engine, and keeps the background work until it is stopped.
    keeper: Option<Task>,
    metrics: Option<MetricsServer>,
    /// Receives the outcome of opening the engine.
    opened: Mutex<Option<oneshot::Receiver<Result<()>>>>,
}

impl Server {
    /// Listens, and begins to open the engine: until it is open, clients are told `-LOADING`.
    ///
    /// # Errors
    /// `Io` and `InvalidArgument` for an address that cannot be listened on, saying what to do.
    pub fn begin(
        host: &Host,
        config: &Config,
        program: &dyn Program,
        mut modules: Vec<Module>,
        wrap: Option<Wrap>,
    ) -> Result<Self> {
        let jobs: Vec<_> = modules.iter_mut().flat_map(|module| module.jobs.drain(..)).collect();
        allocator::configure();
        let settings = &config.settings;
        let has_free_port = takes_free_port(settings);
        let listening = Listening::start(settings)?;
        let metrics = MetricsSocket::bind(&settings.metrics_addr.to_text())?;
        let workers = listening.workers();
        // Values that were left to the server are known now. CONFIG GET shows them.
        settings.resolve("dir", &absolute(&settings.dir.to_text()))?;
        resolve_max_clients(config)?;
        settings.resolve("port", &listening.port().to_string())?;
        settings.resolve("io-threads", &workers.to_string())?;
        settings.divide_budget(host)?;
        let opening = Opening { wrap, setups: take_setups(&mut modules) };
        let mut assembly = Assembly {
            is_listening: true,
            has_free_port,
            ..Assembly::new(host, settings, workers)
        };
        program.install(&mut assembly)?;
        let services = Services::new(assembly, config, listening, modules)?;
        let mut server = Self {
            services,
            workers: Vec::new(),
            keeper: None,
            metrics: None,
            opened: Mutex::default(),
        };
        server.services.features.iter().try_for_each(|feature| feature.listen(&server.services))?;
        let (placement, arrivals) = Placement::new(workers);
        let placement = Arc::new(placement);
        // If this fails the server is dropped, which stops the workers it has.
        for (index, arrivals) in arrivals.into_iter().enumerate() {
            let services = Arc::clone(&server.services);
            let placement = Arc::clone(&placement);
            let stop = Arc::new(Notify::new());
            let stopped = Arc::clone(&stop);
            let body =
                Box::new(move || workers::run(services, placement, index, arrivals, stopped));
            let name = match index < workers {
                true => format!("ferrokit-worker-{index}"),
                false => "ferrokit-express".to_owned(),
            };
            let spawned = host.env.spawner.spawn(&name, body);
            server.workers.push((spawned.map_err(|error| Error::io("server.start", error))?, stop));
        }
        server.metrics =
            metrics.map(|socket| metrics::serve(socket, &server.services)).transpose()?;
        server.begin_opening(opening, jobs)?;
        Ok(server)
    }

    fn begin_opening(&mut self, opening: Opening, jobs: JobList) -> Result<()> {
        let (report, opened) = oneshot::channel();
        let services = Arc::clone(&self.services);
        let keep = move |stop: Stop| {
            let mut work = BackgroundWork::default();
            let started = services.open(opening).and_then(|()| work.start(&services, jobs));
            // The server may have been dropped.
            _ = report.send(started);
            block_on(stop.requested());
            work.finish();
        };
        self.keeper = Some(self.services.pool.spawn_blocking(OPENING, keep)?);
        self.opened = Mutex::new(Some(opened));
        Ok(())
    }

    /// Those of the default tenant.
    pub fn services(&self) -> &Services {
        &self.services
    }

    /// Completes when the engine is open. Later calls complete at once.
    ///
    /// # Errors
    /// Those of the engine's opening; `Unsupported` for a durability it cannot give.
    pub async fn opened(&self) -> Result<()> {
        let opened = lock(&self.opened).take();
        let Some(opened) = opened else { return Ok(()) };
        opened.await.unwrap_or_else(|_| {
            let why = std::io::Error::other("the thread that opens the engine panicked");
            Err(Error::io("server.start", why))
        })
    }

    /// The address of `/metrics`, if metrics are served.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics.as_ref().map(MetricsServer::address)
    }

    /// Opens the audit log again, and reads the certificates of TLS again. The program does that at
    /// SIGHUP. What fails is logged, and stays as it was.
    pub fn reopen_files(&self) {
        let settings = &self.services.settings;
        self.services.access.audit.reopen();
        if let Err(error) = settings.while_unchanged(|| self.services.listening.tls.load(settings))
        {
            tracing::error!(error, "the certificates stay as they were");
        }
    }

    /// The port it listens on without TLS; 0 if there is none.
    pub fn port(&self) -> u16 {
        u16::try_from(self.services.settings.port.get()).unwrap_or(0)
    }

    /// The number of worker threads, without the express one.
    pub fn workers(&self) -> usize {
        self.services.listening.workers()
    }

    /// Completes when a client has sent SHUTDOWN, or a worker cannot continue.
    pub async fn shutdown_requested(&self) {
        self.services.instance.shutdown_requested.notified().await;
    }

    /// Takes the checkpoint that a stop signal asks for. Returns whether the server may end.
    pub fn prepare_shutdown(&self, signal: StopSignal) -> bool {
        let settings = &self.services.settings;
        let flags = match signal {
            StopSignal::Terminate => settings.shutdown_on_sigterm.get(),
            StopSignal::Interrupt => settings.shutdown_on_sigint.get(),
        };
        if self.services.router.is_none() {
            return self.services.host.wait(self.services.prepare_shutdown(*flags));
        }
        // Handing over needs the timers of a runtime, and the caller may be inside another one.
        let services = Arc::clone(&self.services);
        let prepare = async move |_| services.prepare_shutdown(*flags).await;
        self.services.pool.spawn(SHUTDOWN, prepare).and_then(block_on).unwrap_or(true)
    }

    /// Stops accepting, finishes the running commands and closes the engine. If the engine is still
    /// being opened, the thread that opens it closes it afterwards.
    ///
    /// # Errors
    /// Those of [`ferrokit_engine::KvEngine::close`].
    pub fn shutdown(&mut self) -> Result<()> {
        self.stop_workers();
        self.services.persistence.close_engine()
    }

    fn stop_workers(&mut self) {
        self.services.features.iter().rev().for_each(|feature| feature.stop());
        let keeper = self.keeper.take().inspect(|keeper| _ = keeper.stop());
        self.workers.iter().for_each(|(_, stop)| stop.notify_one());
        for (thread, _) in self.workers.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a worker panicked");
            }
        }
        // An opening may take long, and is not waited for.
        let keeper = keeper.filter(|_| !self.services.persistence.is_loading());
        if keeper.is_some_and(|keeper| block_on(keeper).is_err()) {
            tracing::error!("the thread that opens the engine panicked");
        }
        self.services
            .features
            .iter()
            .rev()
            .cloned()
            .for_each(|feature| feature.close(&self.services));
        self.services.pool.shut_down();
        // A stopped copy still has to remove its checkpoint.
        let patience = Duration::from_secs(self.services.settings.shutdown_timeout.get_unsigned());
        self.services.pool.drain(COPIES, patience);
        self.services.pool.drain(SEEDS, patience);
        if let Some(metrics) = self.metrics.take() {
            metrics.stop();
        }
        #[cfg(feature = "opentelemetry")]
        self.services.traces.stop();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop_workers();
        // Dropping a server does not close an open engine. An engine that is still being opened
        // must not stay open, though.
        self.services.persistence.note_stopped();
    }
}

/// Limits `maxclients` to the number of descriptors there are.
fn resolve_max_clients(config: &Config) -> Result<()> {
    let clients = usize::try_from(config.settings.maxclients.get()).unwrap_or(usize::MAX);
    let allowed = clients_within_descriptors(clients);
    if allowed < clients {
        tracing::warn!(
            clients = allowed,
            "fewer clients than asked: raise the limit of open files"
        );
    }
    config.settings.resolve("maxclients", &allowed.to_string())
}

type JobList = Vec<(&'static str, JobBody)>;

/// What runs beside the workers. The closing of the engine waits for its end.
#[derive(Default)]
struct BackgroundWork {
    /// These end after `Feature::stop`, and may need the others until then.
    started: Vec<Task>,
    jobs: Vec<Task>,
    module_jobs: Option<Jobs>,
}

impl BackgroundWork {
    fn start(&mut self, services: &Arc<Services>, module_jobs: JobList) -> Result<()> {
        self.module_jobs = Some(services.start_jobs(module_jobs)?);
        self.jobs.push(services.start_relay()?);
        for feature in services.features.iter().cloned() {
            self.jobs.extend(feature.job(services)?);
        }
        for feature in services.features.iter().cloned() {
            self.started.extend(feature.start(services)?);
        }
        Ok(())
    }

    fn finish(self) {
        // A panic has been printed by its thread.
        self.started.into_iter().for_each(|task| _ = block_on(task));
        self.jobs.iter().for_each(|job| _ = job.stop());
        drop(self.module_jobs);
        self.jobs.into_iter().for_each(|job| block_on(job.finish()));
    }
}
