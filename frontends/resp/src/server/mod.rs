//! [`Server`] puts the rooms together, starts the workers, stops them and closes the engine.

pub mod background;
pub mod fuzzing;
mod metrics;
mod program;
#[cfg(feature = "studio")]
mod studio;
pub mod supervisor;
mod tools;

pub use program::run;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use ferrokit_engine::{Error, KvEngine, Result};
use ferrokit_module::{JobBody, Module};
use ferrokit_redis::Store;
use ferrokit_storage::Host;
use tokio::sync::{Notify, oneshot, watch};

use self::metrics::{MetricsServer, MetricsSocket};
use crate::commands::{Services, bundled_beside, with_bundled};
use crate::configuration::config::{AppendFsync, Config};
use crate::configuration::settings::paths::absolute;
use crate::links;
use crate::links::cluster::Preparation;
use crate::network::listening::{Listening, takes_free_port};
use crate::persistence::opening::{Opening, Wrap};
use crate::persistence::setups::take_setups;
use crate::system::allocator;
use crate::system::descriptors::clients_within_descriptors;
use crate::workers;
use crate::workers::placement::Placement;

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
    replicating: Option<JoinHandle<()>>,
    /// The thread of cluster mode, with what stops it.
    clustering: Option<(JoinHandle<()>, watch::Sender<bool>)>,
    metrics: Option<MetricsServer>,
    #[cfg(feature = "studio")]
    studio: Option<ferrokit_studio::Studio>,
    /// Receives the outcome of opening the engine.
    opened: Mutex<Option<oneshot::Receiver<Result<()>>>>,
}

impl Server {
    /// Opens the engine of the configuration and serves it.
    ///
    /// # Errors
    /// Those of [`begin`](Self::begin) and [`opened`](Self::opened).
    pub fn start(host: &Host, config: &Config) -> Result<Self> {
        Self::start_with_modules(host, config, Vec::new())
    }

    /// Like [`start`](Self::start), with the commands and value types of these modules.
    ///
    /// # Errors
    /// Those of [`start`](Self::start); `InvalidArgument` for a module's faulty declaration, or for
    /// a name that is taken.
    pub fn start_with_modules(host: &Host, config: &Config, modules: Vec<Module>) -> Result<Self> {
        let server = Self::begin_with(host, config, modules, None)?;
        host.wait(server.opened())?;
        Ok(server)
    }

    /// Like [`start`](Self::start), but serves what `wrap` makes of the opened engine. A wrapper
    /// can count or trace the operations of commands.
    ///
    /// # Errors
    /// Those of [`start`](Self::start).
    pub fn start_wrapped(
        host: &Host,
        config: &Config,
        wrap: impl FnOnce(Arc<dyn KvEngine>) -> Arc<dyn KvEngine> + Send + 'static,
    ) -> Result<Self> {
        let server = Self::begin_with(host, config, Vec::new(), Some(Box::new(wrap)))?;
        host.wait(server.opened())?;
        Ok(server)
    }

    /// Listens, and begins to open the engine: until it is open, clients are told `-LOADING`.
    ///
    /// # Errors
    /// `Io` and `InvalidArgument` for an address that cannot be listened on, saying what to do.
    pub fn begin(host: &Host, config: &Config) -> Result<Self> {
        Self::begin_with(host, config, Vec::new(), None)
    }

    fn begin_with(
        host: &Host,
        config: &Config,
        modules: Vec<Module>,
        wrap: Option<Wrap>,
    ) -> Result<Self> {
        let for_tenants = bundled_beside(&modules);
        let mut modules = with_bundled(modules);
        let mut jobs: Vec<_> =
            modules.iter_mut().flat_map(|module| module.jobs.drain(..)).collect();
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
        let opening = Opening { wrap, setups: take_setups(&mut modules) };
        let mut services = Services::new(host, config, listening, modules)?;
        let cluster = settings
            .cluster_enabled
            .get()
            .then(|| Preparation::new(&services, has_free_port))
            .transpose()?;
        if cluster.is_some() {
            services.enter_cluster_mode();
        }
        let services = Arc::new(services);
        jobs.push(crate::hosting::job(Arc::clone(&services), for_tenants));
        let mut server = Self {
            services,
            workers: Vec::new(),
            replicating: None,
            clustering: None,
            metrics: None,
            #[cfg(feature = "studio")]
            studio: None,
            opened: Mutex::default(),
        };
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
            let spawned = host.env.spawner.spawn(&format!("ferrokit-worker-{index}"), body);
            server.workers.push((spawned.map_err(|error| Error::io("server.start", error))?, stop));
        }
        server.metrics =
            metrics.map(|socket| metrics::serve(socket, &server.services)).transpose()?;
        #[cfg(feature = "studio")]
        {
            server.studio = studio::start(&server.services)?;
        }
        let (thread, mut opened) = begin_opening(&server.services, opening, jobs)?;
        server.replicating = Some(thread);
        if let Some(preparation) = cluster {
            opened = server.begin_clustering(preparation, opened)?;
        }
        server.opened = Mutex::new(Some(opened));
        Ok(server)
    }

    /// Begins the thread that takes part in the cluster once the engine is open. The receiver gets
    /// the outcome of both.
    fn begin_clustering(
        &mut self,
        preparation: Preparation,
        opened: oneshot::Receiver<Result<()>>,
    ) -> Result<oneshot::Receiver<Result<()>>> {
        let (started, receiver) = oneshot::channel();
        let (stop, stopped) = watch::channel(false);
        let services = Arc::clone(&self.services);
        let body = Box::new(move || match opened.blocking_recv() {
            Ok(Ok(())) if !*stopped.borrow() => {
                links::cluster::run(&services, &preparation, &stopped, started)
            }
            Ok(outcome) => _ = started.send(outcome),
            Err(_) => {}
        });
        let thread = self.services.host.env.spawner.spawn("ferrokit-cluster", body);
        self.clustering = Some((thread.map_err(|error| Error::io("server.start", error))?, stop));
        Ok(receiver)
    }

    /// Completes when the engine is open. Later calls complete at once.
    ///
    /// # Errors
    /// Those of the engine's opening; `Unsupported` for a durability it cannot give.
    pub async fn opened(&self) -> Result<()> {
        let opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner).take();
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

    /// The address of the studio for a browser, if it is served.
    #[cfg(feature = "studio")]
    pub fn studio_url(&self) -> Option<&str> {
        self.studio.as_ref().map(ferrokit_studio::Studio::url)
    }

    /// Opens the audit log again, and reads the certificates of TLS again. The program does that at
    /// SIGHUP. What fails is logged, and stays as it was.
    pub fn reopen_files(&self) {
        let Services { access, listening, settings, .. } = &*self.services;
        access.audit.reopen();
        if let Err(error) = settings.while_unchanged(|| listening.tls.load(settings)) {
            tracing::error!(error, "the certificates stay as they were");
        }
    }

    /// The port it listens on without TLS; 0 if there is none.
    pub fn port(&self) -> u16 {
        u16::try_from(self.services.settings.port.get()).unwrap_or(0)
    }

    /// The engine; a placeholder while the server is loading. Write through the [store](Self::store):
    /// locks, watches and the readers of a hot collection do not notice a write to the engine.
    pub fn engine(&self) -> &Arc<dyn KvEngine> {
        self.services.persistence.engine()
    }

    /// Redis' data model on the [engine](Self::engine).
    pub fn store(&self) -> &Store {
        self.services.store()
    }

    /// When writes are durable.
    pub fn appendfsync(&self) -> AppendFsync {
        self.services.settings.appendfsync.get()
    }

    /// The number of worker threads.
    pub fn workers(&self) -> usize {
        self.workers.len()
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
        if self.services.cluster.is_none() {
            return self.services.host.wait(self.services.prepare_shutdown(*flags));
        }
        // Handing over needs the timers of a runtime, and the caller may be inside another one.
        let services = Arc::clone(&self.services);
        let (sender, may_end) = oneshot::channel();
        let body = Box::new(move || {
            if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build()
            {
                _ = sender.send(runtime.block_on(services.prepare_shutdown(*flags)));
            }
        });
        _ = self.services.host.env.spawner.spawn("ferrokit-shutdown", body);
        self.services.host.wait(may_end).unwrap_or(true)
    }

    /// Stops accepting, finishes the running commands and closes the engine. If the engine is still
    /// being opened, the thread that opens it closes it afterwards.
    ///
    /// # Errors
    /// Those of [`KvEngine::close`].
    pub fn shutdown(mut self) -> Result<()> {
        self.stop_workers();
        self.services.persistence.close_engine()
    }

    fn stop_workers(&mut self) {
        // First, so that the replicas that are let go below stay candidates.
        if let Some((thread, stop)) = self.clustering.take() {
            stop.send_replace(true);
            if !self.services.persistence.is_loading() && thread.join().is_err() {
                tracing::error!("the thread of the cluster panicked");
            }
        }
        #[cfg(feature = "studio")]
        drop(self.studio.take());
        self.services.replication.role.stop();
        self.workers.iter().for_each(|(_, stop)| stop.notify_one());
        for (thread, _) in self.workers.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a worker panicked");
            }
        }
        // An opening may take long, and is not waited for.
        let replicating =
            self.replicating.take().filter(|_| !self.services.persistence.is_loading());
        if replicating.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread of replication panicked");
        }
        links::regions::end(&self.services);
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

/// Begins to open the engine on a thread of its own, which then is the thread of replication. The
/// receiver gets the outcome of the opening.
fn begin_opening(
    services: &Arc<Services>,
    opening: Opening,
    mut jobs: Vec<(&'static str, JobBody)>,
) -> Result<(JoinHandle<()>, oneshot::Receiver<Result<()>>)> {
    let (sender, receiver) = oneshot::channel();
    jobs.push(crate::delivery::job(Arc::clone(services)));
    let spawner = &services.host.env.spawner;
    jobs.push(services.feeds_job());
    let services = Arc::clone(services);
    let body = Box::new(move || {
        let hold = links::seed(&services);
        let fill = |store: &Store| {
            links::first_load::run(&services, store)?;
            links::regions::prepare(&services, store)
        };
        let started = services
            .open(opening, fill, || links::regions::start(&services))
            .inspect(|()| services.shard_feeds())
            .and_then(|()| services.start_jobs(jobs));
        // They run until this thread ends, which the closing of the engine waits for.
        let (opened, jobs) = match started {
            Ok(jobs) => (Ok(()), Some(jobs)),
            Err(error) => (Err(error), None),
        };
        // The server may have been dropped.
        let _ = sender.send(opened);
        if jobs.is_some() {
            links::run(&services, hold);
        }
    });
    let thread = spawner.spawn("ferrokit-data", body);
    Ok((thread.map_err(|error| Error::io("server.start", error))?, receiver))
}
