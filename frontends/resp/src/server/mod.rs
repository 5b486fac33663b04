//! [`Server`], and the program around it.

#[cfg(feature = "studio")]
mod demo;
pub(crate) mod features;
pub mod fuzzing;
mod program;
#[cfg(feature = "studio")]
mod studio;

pub use ferrokit_server_core::server::{StopSignal, background, supervisor};
pub use program::run;

use std::net::SocketAddr;
use std::sync::Arc;

use ferrokit_engine::{KvEngine, Result};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_server_core::configuration::config::{AppendFsync, Config};
use ferrokit_server_core::persistence::opening::Wrap;
use ferrokit_server_core::server as core;
use ferrokit_storage::Host;

use self::features::AllFeatures;
use crate::bundled::with_bundled;

/// A running server.
pub struct Server {
    core: core::Server,
    #[cfg(feature = "studio")]
    studio_url: Option<String>,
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
        let program = AllFeatures::beside(&modules);
        let core = core::Server::begin(host, config, &program, with_bundled(modules), wrap)?;
        Ok(Self {
            core,
            #[cfg(feature = "studio")]
            studio_url: program.studio.url(),
        })
    }

    /// Completes when the engine is open. Later calls complete at once.
    ///
    /// # Errors
    /// Those of the engine's opening; `Unsupported` for a durability it cannot give.
    pub async fn opened(&self) -> Result<()> {
        self.core.opened().await
    }

    /// The address of `/metrics`, if metrics are served.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.core.metrics_address()
    }

    /// The address of the studio for a browser, if it is served.
    #[cfg(feature = "studio")]
    pub fn studio_url(&self) -> Option<&str> {
        self.studio_url.as_deref()
    }

    /// Opens the audit log again, and reads the certificates of TLS again. The program does that at
    /// SIGHUP. What fails is logged, and stays as it was.
    pub fn reopen_files(&self) {
        self.core.reopen_files();
    }

    /// The port it listens on without TLS; 0 if there is none.
    pub fn port(&self) -> u16 {
        self.core.port()
    }

    /// The engine; a placeholder while the server is loading. Write through the [store](Self::store):
    /// locks, watches and the readers of a hot collection do not notice a write to the engine.
    pub fn engine(&self) -> &Arc<dyn KvEngine> {
        self.core.services().persistence.engine()
    }

    /// Redis' data model on the [engine](Self::engine).
    pub fn store(&self) -> &Store {
        self.core.services().store()
    }

    /// When writes are durable.
    pub fn appendfsync(&self) -> AppendFsync {
        self.core.services().settings.appendfsync.get()
    }

    /// The number of worker threads.
    pub fn workers(&self) -> usize {
        self.core.workers()
    }

    /// Completes when a client has sent SHUTDOWN, or a worker cannot continue.
    pub async fn shutdown_requested(&self) {
        self.core.shutdown_requested().await;
    }

    /// Takes the checkpoint that a stop signal asks for. Returns whether the server may end.
    pub fn prepare_shutdown(&self, signal: StopSignal) -> bool {
        self.core.prepare_shutdown(signal)
    }

    /// Stops accepting, finishes the running commands and closes the engine. If the engine is still
    /// being opened, the thread that opens it closes it afterwards.
    ///
    /// # Errors
    /// Those of [`KvEngine::close`].
    pub fn shutdown(mut self) -> Result<()> {
        self.core.shutdown()
    }
}

/// Stops the workers, and leaves the engine open.
impl Drop for Server {
    // The core does that. This implementation is part of the public API.
    fn drop(&mut self) {}
}
