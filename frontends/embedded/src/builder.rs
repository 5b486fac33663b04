//! [`Builder`]: the options of a store, and how it is opened.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::eviction::EvictionPolicy;
use ferrokit_engine::{
    DataLimit, Durability, EngineUrl, Env, Error as EngineError, KvEngine, block_on,
};
use ferrokit_engines::Restored;
use ferrokit_mvcc::{Mvcc, MvccOptions, ViewOptions};
use ferrokit_redis::Store;
use ferrokit_redis::optimistic::TIMESTAMP_COUNTER;
use ferrokit_storage::{Host, IoBackend, ThreadBackground};
use ferrokit_transact::RetryPolicy;

use crate::archive::{Archive, ArchiveOptions, ArchiveSettings, Archiving, Target};
use crate::error::Result;
use crate::handle::Ferrokit;
use crate::oneshot::on_thread;
use crate::rows::stored::TableType;
use crate::{backup, pages};

/// Snapshots and optimistic transactions that may be open at a time.
const VIEWS_MAX: usize = 1 << 20;
const TRANSACTION_AGE_MAX: Duration = Duration::from_secs(60);

enum Engine {
    Url(String),
    Opened(Arc<dyn KvEngine>),
}

/// Opens a store, with a choice of engine and options.
///
/// ```
/// use ferrokit::{Builder, Durability};
///
/// # ferrokit::block_on(async {
/// let kv = Builder::new("memory:")
///     .durability(Durability::Memory)
///     .string_bytes_max(1 << 20)
///     .open()
///     .await?;
/// kv.set("greeting", "hello").await?;
/// # kv.close().await
/// # }).unwrap();
/// ```
#[must_use = "a builder does nothing until it opens"]
pub struct Builder {
    engine: Engine,
    durability: Option<Durability>,
    io: Option<IoBackend>,
    host: Option<Host>,
    env: Option<Env>,
    string_bytes_max: Option<usize>,
    #[cfg(feature = "modules")]
    index_memory: Option<u64>,
    #[cfg(feature = "modules")]
    embedders: Vec<String>,
    directory: Option<PathBuf>,
    checkpoint: Option<PathBuf>,
    archive: ArchiveSettings,
    access: Access,
    retry_policy: RetryPolicy,
    mvcc: MvccOptions,
    views: ViewOptions,
    /// Not in `views`, which also hold for the transactions of [`Ferrokit::engine`].
    age_max: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Access {
    ReadWrite,
    ReadOnly,
}

impl Builder {
    /// A store over the engine that a URL names: `lsm:./data?memory=1GiB`, `memory:`,
    /// `mvcc+hybridlog:?memory=1GiB`. [`engines`](crate::engines) lists those compiled in.
    pub fn new(url: impl Into<String>) -> Self {
        Self::over(Engine::Url(url.into()))
    }

    /// The directory of the engine, for a URL without a path such as `lsm:` or `lsm:?memory=1GiB`.
    /// The path is taken literally, while `%` and `?` have a meaning in a URL.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let directory = std::env::temp_dir().join(format!("100% of {}", std::process::id()));
    /// let kv = ferrokit::Builder::new("lsm:").directory(&directory).open().await?;
    /// kv.set("greeting", "hello").await?;
    /// kv.close().await?;
    /// assert!(directory.exists());
    /// # std::fs::remove_dir_all(directory).unwrap();
    /// # Ok::<_, ferrokit::Error>(())
    /// # }).unwrap();
    /// ```
    pub fn directory(mut self, directory: impl AsRef<Path>) -> Self {
        self.directory = Some(directory.as_ref().to_owned());
        self
    }

    /// A store over an engine that is already open. Unless the engine uses the system's
    /// environment, also pass its environment to [`env`](Self::env): store and engine need the same
    /// clock. Transactions are not isolated from writes that go to `engine` directly; use
    /// [`Ferrokit::engine`] for those.
    pub fn with_engine(engine: Arc<dyn KvEngine>) -> Self {
        Self::over(Engine::Opened(engine))
    }

    fn over(engine: Engine) -> Self {
        Self {
            engine,
            durability: None,
            io: None,
            host: None,
            env: None,
            string_bytes_max: None,
            #[cfg(feature = "modules")]
            index_memory: None,
            #[cfg(feature = "modules")]
            embedders: Vec::new(),
            directory: None,
            checkpoint: None,
            archive: ArchiveSettings::default(),
            access: Access::ReadWrite,
            retry_policy: RetryPolicy::default(),
            mvcc: MvccOptions { max_views: VIEWS_MAX, ..MvccOptions::default() },
            views: ViewOptions::default(),
            age_max: Some(TRANSACTION_AGE_MAX),
        }
    }

    /// The durability of writes, unless a handle has its own
    /// ([`with_durability`](Ferrokit::with_durability)). The default is [`Durability::Synced`], or
    /// the strongest level that the engine has. A level that is set here and that the engine lacks
    /// is an error.
    pub fn durability(mut self, level: Durability) -> Self {
        self.durability = Some(level);
        self
    }

    /// The I/O backend for files. The default is io_uring where the system allows it, and threads
    /// elsewhere.
    pub fn io(mut self, backend: IoBackend) -> Self {
        self.io = Some(backend);
        self
    }

    /// The machine that the engine runs on. The default is the real one; tests can use a simulated
    /// one.
    pub fn host(mut self, host: Host) -> Self {
        self.host = Some(host);
        self
    }

    /// Clock, timer, randomness and threads. The default is that of the [`host`](Self::host).
    pub fn env(mut self, env: Env) -> Self {
        self.env = Some(env);
        self
    }

    /// The longest string that [`append`](Ferrokit::append) and [`set_range`](Ferrokit::set_range)
    /// may make. The default is the engine's limit, at most 512 MiB.
    pub fn string_bytes_max(mut self, bytes: usize) -> Self {
        self.string_bytes_max = Some(bytes);
        self
    }

    /// How often [`transact`](Ferrokit::transact) runs a transaction again, and how long it pauses.
    pub fn retry_policy(mut self, policy: RetryPolicy) -> Self {
        self.retry_policy = policy;
        self
    }

    /// The age at which an [optimistic transaction](crate::optimistic) fails with a retryable error,
    /// so that a forgotten one keeps no memory. The default is a minute, and `None` is no limit.
    /// Read-only transactions have none. The option `mvcc_age` of a URL takes precedence.
    pub fn transaction_age_max(mut self, age: Option<Duration>) -> Self {
        self.age_max = age;
        self
    }

    /// How many replaced values are kept in memory for open transactions and snapshots, from 1 to
    /// 2^32. The default is 2^20. Beyond it, writes fail with `Busy` until the oldest reader ends.
    pub fn versions_max(mut self, versions: usize) -> Self {
        self.mvcc.max_versions = versions;
        self
    }

    /// Like [`versions_max`](Self::versions_max), for their memory. The default is 1 GiB.
    pub fn version_bytes_max(mut self, bytes: usize) -> Self {
        self.views.version_bytes = bytes;
        self
    }

    /// Opens an existing store or [checkpoint](Ferrokit::checkpoint) only to read it, as
    /// `?read_only=true` in the URL does. No byte of it changes, even if it was not closed cleanly,
    /// so it may lie on a write-protected medium.
    ///
    /// Writes fail with `Unsupported`. Any number of readers may have a store open, but none while
    /// a writer has: the later one gets `Locked`.
    pub fn read_only(mut self) -> Self {
        self.access = Access::ReadOnly;
        self
    }

    /// Fills the engine's directory, which must be absent or empty, from a
    /// [checkpoint](Ferrokit::checkpoint) or a closed store before the engine is opened. The source
    /// is not changed. If it needs options to be opened, give its URL instead of its path.
    ///
    /// The source may be of another engine. Its entries are then converted and verified, and the
    /// new engine may also be one without a directory. If the opening fails, for example because a
    /// key is too long for the new engine, nothing is left behind.
    pub fn restore_from(mut self, checkpoint: impl AsRef<Path>) -> Self {
        self.checkpoint = Some(checkpoint.as_ref().to_owned());
        self
    }

    /// Like [`restore_from`](Self::restore_from), with a path that is text.
    pub fn restore(self, checkpoint: impl Into<String>) -> Self {
        self.restore_from(checkpoint.into())
    }

    /// Sends checkpoints and the log to an [archive](crate::archive) while the store is open, so
    /// that any moment can be restored. The engine must be hybridlog or lsm, with a directory.
    pub fn archive_to(mut self, archive: Archive) -> Self {
        self.archive.destination = Some(archive);
        self
    }

    /// The intervals and the retention of [`archive_to`](Self::archive_to).
    pub fn archive_options(mut self, options: ArchiveOptions) -> Self {
        self.archive.options = Some(options);
        self
    }

    /// The memory that the search indexes may take, and as much again for the vector sets.
    #[cfg(feature = "modules")]
    pub fn index_memory(mut self, bytes: u64) -> Self {
        self.index_memory = Some(bytes);
        self
    }

    /// Declares an embedder that [vector fields](crate::search::Embedding) may name, as in
    /// `small=openai:https://api.openai.com/v1?model=text-embedding-3-small&key_file=key`. The kind
    /// `local` needs the feature `local-embeddings`.
    #[cfg(feature = "search")]
    pub fn embedder(mut self, declaration: &str) -> Self {
        self.embedders.push(declaration.to_owned());
        self
    }

    /// Fills the engine's directory, which must be absent or empty, with the data of a moment in an
    /// [archive](crate::archive) before the engine is opened. The URL must name the engine of the
    /// archived store. If the restore fails, nothing is left behind.
    pub fn restore_moment(mut self, archive: Archive, moment: Target) -> Self {
        self.archive.source = Some((archive, moment));
        self
    }

    /// Opens the store. A thread of its own reads the files and recovers the log, so no executor is
    /// blocked.
    ///
    /// # Errors
    /// - `InvalidArgument` for an invalid URL, an engine that is not compiled in, and an unknown or
    ///   unsuitable option.
    /// - `InvalidArgument` for a `data_limit` that evicts, if the store has large
    ///   [collections](crate::collections#space). The limit of an engine that is already open
    ///   counts as evicting.
    /// - `Unsupported` for a durability that the engine lacks.
    /// - `Locked` if the directory is already open, unless only readers have it and this is one.
    /// - `NotFound` if there is no store to restore from, or to open read-only.
    /// - Those of [`Archive::restore`] and [`Archiver::start`](ferrokit_archive::Archiver::start).
    /// - The engine's errors.
    pub async fn open(self) -> Result<Ferrokit> {
        let is_stepped = self.host.as_ref().is_some_and(|host| host.background.is_stepped());
        if matches!(self.engine, Engine::Opened(_)) {
            return self.assemble(&mut None)?.check().await;
        }
        if is_stepped {
            return self.open_blocking();
        }
        let given = self.env.as_ref().or(self.host.as_ref().map(|host| &host.env));
        let env = given.map_or_else(Env::system, Env::clone);
        let opened = on_thread(&env, "ferrokit-open", move || self.open_blocking()).await;
        opened.map_err(|error| EngineError::io("open", error))?
    }

    /// Like [`open`](Self::open), but blocks this thread.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_blocking(self) -> Result<Ferrokit> {
        let mut restored = None;
        let opened = self.assemble(&mut restored).and_then(|it| match it.host.clone() {
            Some(host) => host.wait(it.check()),
            None => block_on(it.check()),
        });
        if let (Err(_), Some((restored, host))) = (&opened, restored) {
            restored.discard(&host);
        }
        opened
    }

    /// A store that is restored on the way is put into `restored`, so that a refusal can remove it.
    fn assemble(mut self, restored: &mut Option<(Restored, Host)>) -> Result<Unchecked> {
        self.mvcc.check()?;
        if self.checkpoint.is_some() && self.archive.source.is_some() {
            let message = "a store is restored from a checkpoint or from an archive, not from both";
            return Err(EngineError::invalid("open", message).into());
        }
        let mut archiving = None;
        #[cfg(feature = "modules")]
        let mut modules = crate::modules::ModuleOptions {
            index_memory: self.index_memory,
            embedders: self.embedders.join(" "),
            ..Default::default()
        };
        let (engine, env, host, may_evict) = match self.engine {
            Engine::Opened(engine) => {
                let has_files = self.directory.is_some() || self.checkpoint.is_some();
                if self.io.is_some()
                    || self.host.is_some()
                    || has_files
                    || self.archive.is_given()
                    || self.access == Access::ReadOnly
                {
                    let message = "the engine is open already: I/O backend, host, directory, \
                                   checkpoint, archive and read_only are for URLs";
                    return Err(EngineError::invalid("open", message).into());
                }
                let is_limited = engine.stats().get("data_limit_bytes").is_some();
                (engine, self.env.unwrap_or_else(Env::system), None, is_limited)
            }
            Engine::Url(url) => {
                let mut host = match (self.host, self.io) {
                    (Some(_), Some(_)) => {
                        return Err(EngineError::invalid(
                            "open",
                            "a host has its files already: give it, or an I/O backend",
                        )
                        .into());
                    }
                    (Some(host), None) => host,
                    (None, io) => Host::system(io.unwrap_or_default())?,
                };
                host.env = self.env.unwrap_or(host.env);
                let parsed = full_url(&host, &url, self.directory.as_deref(), self.access)?;
                self.archive.before_opening(&host, &parsed)?;
                let engine = match self.checkpoint.as_deref().map(backup::text).transpose()? {
                    Some(from) => {
                        let new = ferrokit_engines::restore(&host, from, &parsed)?;
                        Arc::clone(restored.insert((new, host.clone())).0.engine())
                    }
                    #[cfg(feature = "modules")]
                    None => modules.open_engine(&host, &parsed)?,
                    #[cfg(not(feature = "modules"))]
                    None => ferrokit_engines::open_parsed(&host, &parsed)?,
                };
                archiving = self.archive.after_opening(&host, &parsed, &engine)?;
                #[cfg(feature = "modules")]
                if host.fs.is_of_this_machine() && !ferrokit_engines::is_read_only(&*engine) {
                    modules.site = ferrokit_module::Site::of(&*engine, &parsed);
                }
                // The limits of `mvcc+` also hold for the transactions of this store.
                self.mvcc = self.mvcc.with_url(&parsed)?;
                self.views = self.views.with_url(&parsed)?;
                let limit = DataLimit::from_url(&parsed)?;
                let may_evict = limit.is_some_and(|it| it.policy != EvictionPolicy::NoEviction);
                (engine, host.env.clone(), Some(host), may_evict)
            }
        };
        let counter = Some(TIMESTAMP_COUNTER).filter(|(keyspace, key)| {
            engine.capabilities().check_key("open", *keyspace, key).is_ok()
        });
        let options = MvccOptions { clock: Arc::clone(&env.clock), ..self.mvcc };
        let age_max = self.views.max_age.or(self.age_max);
        let mvcc = Mvcc::transparent(engine, options, self.views, counter)?;
        let mut store = Store::without_accesses(Arc::clone(&mvcc) as _, &env);
        store.register_type(TableType).expect("a new store has no types");
        if let Some(level) = self.durability {
            store.set_durability(level)?;
        }
        if let Some(bytes) = self.string_bytes_max {
            store.set_string_bytes_max(bytes);
        }
        Ok(Unchecked {
            store,
            mvcc,
            retry_policy: self.retry_policy,
            age_max,
            host,
            may_evict,
            archiving,
            #[cfg(feature = "modules")]
            modules,
        })
    }
}

/// Returns the URL with the builder's directory and read-only option.
fn full_url(host: &Host, url: &str, directory: Option<&Path>, access: Access) -> Result<EngineUrl> {
    let mut parsed = ferrokit_engines::parse_url(host, url)?;
    if access == Access::ReadOnly && parsed.clone().take_bool("read_only")? != Some(true) {
        // Parsing refuses a URL that says `read_only=false`, because it has the option twice then.
        let separator = if url.contains('?') { '&' } else { '?' };
        parsed = EngineUrl::parse(&format!("{url}{separator}read_only=true"))?;
    }
    let Some(directory) = directory else { return Ok(parsed) };
    if !parsed.path().is_empty() {
        let message = format!("a directory is given, and the URL names \"{}\"", parsed.path());
        return Err(EngineError::invalid("open", message).into());
    }
    Ok(parsed.with_path(directory)?)
}

/// A store whose pages have not been looked at, and to which nothing has been written yet.
struct Unchecked {
    store: Store,
    mvcc: Arc<Mvcc>,
    retry_policy: RetryPolicy,
    age_max: Option<Duration>,
    /// `None` if the caller has opened the engine.
    host: Option<Host>,
    may_evict: bool,
    archiving: Option<Archiving>,
    #[cfg(feature = "modules")]
    modules: crate::modules::ModuleOptions,
}

impl Unchecked {
    /// Refuses a store that eviction would damage, and finishes the last commit of a server.
    async fn prepare(&self) -> ferrokit_engine::Result<()> {
        if self.may_evict && !ferrokit_engines::is_read_only(&**self.store.engine()) {
            pages::check_evictable(&**self.store.engine()).await?;
        }
        match self.store.finish_interrupted_commit().await {
            // A damaged block here must not make the other keys unreachable.
            Err(error) if error.kind() == ferrokit_engine::ErrorKind::Corruption => Ok(()),
            outcome => outcome,
        }
    }

    async fn check(self) -> Result<Ferrokit> {
        let engine = &**self.store.engine();
        let is_read_only = ferrokit_engines::is_read_only(engine);
        if let Err(error) = self.prepare().await {
            if self.host.is_some() {
                // The refusal tells the caller more than a failure to close would.
                _ = engine.close().await;
            }
            return Err(error.into());
        }
        // A damaged block here must not make the other keys unreachable.
        let may_have_pages = pages::may_exist(engine).await.unwrap_or(true);
        let background = match self.host {
            Some(host) => host.background,
            None => Arc::new(ThreadBackground::new(self.store.env())),
        };
        #[cfg(feature = "modules")]
        let mut store = self.store;
        #[cfg(not(feature = "modules"))]
        let store = self.store;
        #[cfg(feature = "modules")]
        let jobs = self.modules.install(&mut store)?;
        if !is_read_only {
            // After a failure each write is refused with it, and the keys can be read.
            _ = store.open_feeds().await;
        }
        let kv = Ferrokit::over(
            store,
            self.mvcc,
            self.retry_policy,
            self.age_max,
            background,
            self.archiving,
        );
        #[cfg(feature = "modules")]
        kv.shared.module_jobs.start(&kv.shared.store, jobs)?;
        if kv.shared.store.is_recording() {
            kv.shared.relay.start(&kv.shared.store)?;
            kv.shared.upkeep.start();
        }
        if is_read_only {
            // It could delete nothing. Once stopped, it does not start again.
            kv.shared.upkeep.stop();
        } else if may_have_pages {
            kv.shared.upkeep.start();
        }
        Ok(kv)
    }
}
