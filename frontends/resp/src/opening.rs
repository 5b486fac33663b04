//! [`OpenEngine`]: the engine and what is built on it, and how the server opens it.
//!
//! A thread opens the engine while the workers already listen. Until it is open, an empty engine in
//! memory is its placeholder, and commands that need data are answered with `-LOADING`, as Redis
//! does while it loads. Then [`Shared`] takes over the [`OpenEngine`] in one step. The settings are
//! applied to it, and the bit [`special::LOADING`] is cleared.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Durability, EngineUrl, Error, KvEngine, Result};
use ferrokit_redis::Store;
use ferrokit_storage::Host;
use tokio::sync::oneshot;

use crate::allocator::allocated_bytes;
use crate::checkpoints::{CheckpointPaths, canonical};
use crate::config::Config;
use crate::saves::Saves;
use crate::settings::Settings;
use crate::shared::{Shared, special};

/// The URL of the placeholder.
pub(crate) const PLACEHOLDER_URL: &str = "memory:";

/// Turns the opened engine into the one that is served.
pub(crate) type Wrap = Box<dyn FnOnce(Arc<dyn KvEngine>) -> Arc<dyn KvEngine> + Send>;

/// What exists only once the engine is open.
pub(crate) struct OpenEngine {
    pub(crate) engine: Arc<dyn KvEngine>,
    /// Redis' data model on the engine.
    pub(crate) store: Store,
    /// Checkpoints and other saves of the engine.
    pub(crate) saves: Arc<Saves>,
    /// Bytes the process had allocated when the engine was open; 0 for the placeholder.
    pub(crate) startup_bytes: u64,
}

impl OpenEngine {
    /// An empty engine in memory, for the time until the configured one is open.
    pub(crate) fn placeholder(host: &Host, settings: &Settings) -> Result<Self> {
        let engine = ferrokit_engines::open(host, PLACEHOLDER_URL)?;
        let saves = Saves::new(Arc::clone(&engine), None, host);
        Ok(Self { startup_bytes: 0, ..Self::new(engine, saves, host, settings) })
    }

    fn new(engine: Arc<dyn KvEngine>, saves: Saves, host: &Host, settings: &Settings) -> Self {
        let databases = u32::try_from(settings.databases.get()).unwrap_or(1);
        let store =
            Store::new(Arc::clone(&engine), &host.env).limited_to(databases).with_paged_strings();
        Self { engine, store, saves: Arc::new(saves), startup_bytes: allocated_bytes() }
    }
}

/// Begins to open the engine. The receiver gets the outcome.
pub(crate) fn begin(
    shared: &Arc<Shared>,
    config: &Config,
    wrap: Wrap,
) -> Result<oneshot::Receiver<Result<()>>> {
    let (sender, receiver) = oneshot::channel();
    let (shared, demands_durability) = (Arc::clone(shared), config.demands_durability);
    let spawner = Arc::clone(&shared.host.env.spawner);
    let body = Box::new(move || {
        let outcome = open_wrapped(&shared, demands_durability, wrap);
        // The server may have been dropped.
        let _ = sender.send(outcome);
    });
    let spawned = spawner.spawn("ferrokit-open", body);
    spawned.map_err(|error| Error::io("server.start", error))?;
    Ok(receiver)
}

/// Opens the engine, and serves it from then on.
pub(crate) fn open(shared: &Shared, demands_durability: bool) -> Result<()> {
    open_wrapped(shared, demands_durability, Box::new(std::convert::identity))
}

fn open_wrapped(shared: &Shared, demands_durability: bool, wrap: Wrap) -> Result<()> {
    let (fs, url) = (shared.host.fs.as_ref(), shared.settings.engine.to_text());
    // The last checkpoint may be the very directory to open.
    let directory = directory_of(&url);
    let paths = CheckpointPaths::new(&shared.settings);
    paths.discard_unfinished(fs, directory.as_deref());
    if let Err(error) = paths.restore_name(fs, directory.as_deref()) {
        tracing::warn!(%error, "the last checkpoint does not get its name back");
    }
    let engine = ferrokit_engines::open(&shared.host, &url)?;
    let engine = wrap(engine);
    let installed = shared.install(&engine, demands_durability);
    if installed.is_err() {
        // The first error is the one to report.
        let _ = shared.host.wait(engine.close());
    } else if shared.is_stopped.load(Ordering::SeqCst) {
        return shared.close_engine();
    }
    installed
}

/// The directory that an engine's URL names.
fn directory_of(url: &str) -> Option<PathBuf> {
    let url = EngineUrl::parse(url).ok()?;
    (!url.path().is_empty()).then(|| canonical(url.path()))
}

impl Shared {
    /// Whether the engine is not open yet.
    #[inline]
    pub(crate) fn is_loading(&self) -> bool {
        self.special() & special::LOADING != 0
    }

    /// Makes the server use this engine.
    fn install(&self, engine: &Arc<dyn KvEngine>, demands_durability: bool) -> Result<()> {
        self.settings.while_unchanged(|| {
            self.resolve_durability(engine, demands_durability)?;
            let saves = self.saves_of(engine);
            let (host, settings) = (&self.host, &self.settings);
            let open = OpenEngine::new(Arc::clone(engine), saves, host, settings);
            host.wait(open.store.finish_interrupted_commit())?;
            self.hand_over(open);
            self.apply_durability()?;
            self.apply_string_limit();
            self.apply_encoding_limits();
            self.apply_data_limit().map_err(|why| Error::invalid("--maxmemory", why))?;
            crate::scripts::recover(self)?;
            self.publish_key_events();
            self.set_special(special::LOADING, false);
            Ok(())
        })
    }

    /// The saves of an engine.
    fn saves_of(&self, engine: &Arc<dyn KvEngine>) -> Saves {
        // An engine in memory may have read its directory, but writes nothing to it.
        let has_files = engine.capabilities().strongest_durability > Durability::Memory;
        let directory = directory_of(&self.settings.engine.to_text()).filter(|_| has_files);
        let saves = Saves::new(Arc::clone(engine), directory, &self.host);
        let paths = CheckpointPaths::new(&self.settings);
        if self.host.wait(paths.holds_redis_dump(self.host.fs.as_ref())) {
            let file = self.settings.dbfilename.to_text();
            tracing::warn!(file, "dbfilename is a dump of Redis, which is not read");
        }
        if engine.as_checkpoint().is_some()
            && let Err(error) = saves.check_paths(&self.settings)
        {
            tracing::warn!(%error, "no checkpoint can be saved");
        }
        saves
    }

    /// Checks `appendfsync` against the engine. For an engine in memory `appendonly` becomes `no`,
    /// unless `yes` was asked for explicitly.
    fn resolve_durability(&self, engine: &Arc<dyn KvEngine>, is_demanded: bool) -> Result<()> {
        let capabilities = engine.capabilities();
        self.settings.appendfsync.get().durability_on(capabilities)?;
        if capabilities.strongest_durability == Durability::Memory && !is_demanded {
            self.settings.resolve("appendonly", "no")?;
        }
        let engine = capabilities.engine;
        if capabilities.strongest_durability == Durability::Memory {
            tracing::warn!(engine, "data is not durable: writes are kept in memory only");
        } else if !self.settings.appendonly.get() {
            tracing::info!(
                engine,
                "appendonly no: what is written after the last save may be lost"
            );
        }
        Ok(())
    }

    /// Closes the engine after the workers have stopped. If it is still being opened, the thread
    /// that opens it closes it.
    pub(crate) fn close_engine(&self) -> Result<()> {
        self.is_stopped.store(true, Ordering::SeqCst);
        if self.is_loading() || self.is_closed.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        self.saves.unmark_if_changed(self.changes());
        self.host.wait(self.engine.close())
    }
}
