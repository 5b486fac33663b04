//! Opens and closes the engine.
//!
//! A thread opens the engine while the workers already listen. Until it is open, an empty engine in
//! memory is its placeholder, and commands that need data are answered with `-LOADING`, as Redis
//! does while it loads. Then the [`OpenEngine`] takes over in one step, the settings are applied to
//! it, and loading ends.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{
    Durability, EngineUrl, Env, Error, ErrorKind, KvEngine, Result, StoppableClock,
};
use ferrokit_engines::read_only_view;
use ferrokit_module::{Site, StoreSetup};
use ferrokit_redis::Store;
use ferrokit_storage::{Host, holding_logs};

use super::Persistence;
use super::checkpoints::{CheckpointName, CheckpointPaths, canonical};
use super::saves::Saves;
use super::setups::run_setups;
use crate::configuration::settings::Settings;
use crate::system::allocator::allocated_bytes;
use crate::system::pool::Pool;

/// The URL of the placeholder.
pub const PLACEHOLDER_URL: &str = "memory:";

/// Turns the opened engine into the one that is served.
pub type Wrap = Box<dyn FnOnce(Arc<dyn KvEngine>) -> Arc<dyn KvEngine> + Send>;

/// What a program adds to the engine that its server opens.
#[derive(Default)]
pub struct Opening {
    pub wrap: Option<Wrap>,
    /// The setups of the modules, each with its module's name.
    pub setups: Vec<(&'static str, StoreSetup)>,
}

/// What exists only once the engine is open.
pub(super) struct OpenEngine {
    pub store: Arc<Store>,
    pub(super) saves: Arc<Saves>,
    /// Bytes that the process had allocated when the engine was open.
    pub(super) startup_bytes: u64,
}

impl OpenEngine {
    /// An empty engine in memory, for the time until the configured one is open.
    pub(super) fn placeholder(host: &Host, pool: &Arc<Pool>, settings: &Settings) -> Result<Self> {
        let engine = ferrokit_engines::open(host, PLACEHOLDER_URL)?;
        let saves = Arc::new(Saves::new(Arc::clone(&engine), None, host, pool));
        Ok(Self::new(new_store(engine, host, settings), saves))
    }

    pub(crate) fn new(store: Store, saves: Arc<Saves>) -> Self {
        Self { store: Arc::new(store), saves, startup_bytes: allocated_bytes() }
    }
}

pub(super) fn new_store(engine: Arc<dyn KvEngine>, host: &Host, settings: &Settings) -> Store {
    let databases = u32::try_from(settings.databases.get()).unwrap_or(1);
    let store = Store::new(engine, &host.env).limited_to(databases).with_paged_strings();
    // The limit is set with `maxmemory`.
    store.with_resident_pages(0).with_waiting_lines()
}

impl Persistence {
    /// Opens the engine, and serves it from then on. `fill` may take long, and CONFIG SET works
    /// meanwhile. `prepare` runs last before loading ends, and must make the store a primary or a
    /// replica.
    pub fn open(
        &self,
        opening: Opening,
        fill: impl FnOnce(&Store) -> Result<()>,
        prepare: impl FnOnce(&Store) -> Result<()>,
    ) -> Result<()> {
        let fs = self.host.fs.as_ref();
        // The last checkpoint may be the very directory to open.
        let directory = directory_of(&self.settings.engine_url());
        let paths = CheckpointName::new(&self.settings).paths(fs);
        if !Path::new(paths.path()).ends_with(self.settings.dbfilename.to_text()) {
            let path = paths.path();
            tracing::warn!(path, "dbfilename is left to Redis, so checkpoints go here");
        }
        paths.discard_unfinished(fs, directory.as_deref());
        CheckpointPaths::discard_frozen(&self.settings, fs, directory.as_deref());
        if let Err(error) = paths.restore_name(fs, directory.as_deref()) {
            tracing::warn!(%error, "the last checkpoint does not get its name back");
        }
        self.check_archive()?;
        // Until `prepare` has chosen the role. A key must not expire in a replica, nor unnoticed by
        // the replicas of a primary.
        let clock = Arc::new(StoppableClock::stopped(Arc::clone(&self.host.env.clock)));
        let env = Env { clock: Arc::clone(&clock) as _, ..self.host.env.clone() };
        let host = Host { env, ..self.host.clone() };
        let url = self.settings.engine_to_open(&host)?;
        let open = || ferrokit_engines::open_parsed(&host, &url);
        // Until `prepare` has taken what replicas and the archive still need.
        let (opened, held_logs) = holding_logs(open);
        let (mut engine, _held_logs) = match opened {
            // A server must start on a full device, so that clients can free space.
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                drop(held_logs);
                (open()?, None)
            }
            opened => (opened?, Some(held_logs)),
        };
        if let Some(wrap) = opening.wrap {
            engine = wrap(engine);
        }
        let install = || self.install(&engine, clock, opening.setups);
        let installed =
            self.start_archiver(&engine).and_then(|()| self.settings.while_unchanged(install));
        let filled = installed.and_then(|()| fill(self.store()));
        let installed = self.settings.while_unchanged(|| {
            filled?;
            self.apply_archive_options()?;
            self.resolve_durability(&engine)?;
            self.apply_durability()?;
            self.apply_data_limit().map_err(|why| Error::invalid("--maxmemory", why))?;
            prepare(self.store())?;
            self.is_loading.store(false, Ordering::SeqCst);
            Ok(())
        });
        if installed.is_err() {
            // The first error is the one to report.
            let _ = self.host.wait(engine.close());
        } else if self.is_stopped.load(Ordering::SeqCst) {
            return self.close_engine();
        }
        installed
    }

    /// Makes the server use this engine.
    fn install(
        &self,
        engine: &Arc<dyn KvEngine>,
        clock: Arc<StoppableClock>,
        setups: Vec<(&str, StoreSetup)>,
    ) -> Result<()> {
        self.settings.appendfsync.get().durability_on(engine.capabilities())?;
        let saves = Arc::new(self.saves_of(engine));
        let mut store = new_store(Arc::clone(engine), &self.host, &self.settings);
        let view = read_only_view(Arc::clone(engine), Arc::clone(&self.host.env.clock));
        store = store.replicable(clock, view);
        self.host.wait(store.finish_interrupted_commit())?;
        if self.host.fs.is_of_this_machine()
            && !ferrokit_engines::is_read_only(&**engine)
            && let Some(site) =
                Site::of(&**engine, &EngineUrl::parse(&self.settings.engine.to_text())?)
        {
            store.attach(site);
        }
        self.host.wait(run_setups(&mut store, setups))?;
        let is_first = self.opened.set(OpenEngine::new(store, saves)).is_ok();
        debug_assert!(is_first, "a server opens one engine");
        self.apply_string_limit();
        self.apply_encoding_limits();
        Ok(())
    }

    /// The saves of an engine.
    fn saves_of(&self, engine: &Arc<dyn KvEngine>) -> Saves {
        // An engine in memory may have read its directory, but writes nothing to it.
        let has_files = engine.capabilities().strongest_durability > Durability::Memory;
        let directory = directory_of(&self.settings.engine.to_text()).filter(|_| has_files);
        let saves = Saves::new(Arc::clone(engine), directory, &self.host, &self.pool);
        if engine.as_checkpoint().is_some()
            && let Err(error) = saves.check_paths(&self.settings)
        {
            tracing::warn!(%error, "no checkpoint can be saved");
        }
        saves
    }

    /// Checks `appendfsync` against the engine. For an engine in memory `appendonly` becomes `no`,
    /// unless `yes` was asked for explicitly.
    fn resolve_durability(&self, engine: &Arc<dyn KvEngine>) -> Result<()> {
        let capabilities = engine.capabilities();
        self.settings.appendfsync.get().durability_on(capabilities)?;
        if capabilities.strongest_durability == Durability::Memory && !self.demands_durability {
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
    pub fn close_engine(&self) -> Result<()> {
        self.note_stopped();
        if self.is_loading() || self.is_closed.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        self.stop_archiver();
        self.saves().unmark_if_changed(self.statistics.changes());
        self.host.wait(self.engine().close())
    }

    /// Notes that the workers have ended. An engine that is still being opened is closed then.
    pub(crate) fn note_stopped(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
    }
}

/// The directory that an engine's URL names.
fn directory_of(url: &str) -> Option<PathBuf> {
    let url = EngineUrl::parse(url).ok()?;
    (!url.path().is_empty()).then(|| canonical(url.path()))
}
