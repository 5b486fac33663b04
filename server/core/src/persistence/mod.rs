//! [`Persistence`]: the engine, and all that keeps its data.
//!
//! | module | subject |
//! |---|---|
//! | [`opening`], [`setups`] | opens and closes the engine; what modules add to its store |
//! | `partition` | the store of a tenant |
//! | `copies` | the checkpoints and the archive that an erasure does not reach |
//! | `durability` | `appendonly` and `appendfsync` |
//! | [`saves`], `checkpoints`, `shutdown` | saves, their directories, the save before the end |
//! | [`frozen`] | a checkpoint for a replica, or for an RDB file |
//! | [`file_reader`] | reads a file that is to be loaded |
//! | [`archive`] | `archive-url`: recovery to a moment |
//! | [`data_limit`] | `maxmemory` |
//! | [`engine_health`] | whether the engine takes writes |
//! | `value_limits` | the longest string, and the sizes of compact encodings |

pub mod archive;
mod checkpoints;
mod copies;
pub(crate) mod data_limit;
mod durability;
pub(crate) mod engine_health;
pub mod file_reader;
pub mod frozen;
pub mod opening;
mod partition;
pub(crate) mod saves;
pub mod setups;
pub mod shard_file;
mod shutdown;
mod value_limits;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ferrokit_engine::{KvEngine, Result};
use ferrokit_redis::Store;
use ferrokit_storage::Host;

use self::data_limit::DataLimit;
use self::engine_health::EngineHealth;
use self::opening::OpenEngine;
use self::saves::{Purpose, Saves};
use self::shutdown::Shutdowns;
use crate::configuration::config::Config;
use crate::configuration::settings::Settings;
use crate::statistics::Statistics;
use crate::system::pool::Pool;

/// The data of a server.
pub struct Persistence {
    host: Host,
    pool: Arc<Pool>,
    settings: Arc<Settings>,
    statistics: Arc<Statistics>,
    opened: OnceLock<OpenEngine>,
    /// Stands in for `opened` while the server is loading.
    placeholder: Arc<OpenEngine>,
    is_loading: AtomicBool,
    /// When the server began to open the engine, in seconds of Unix time.
    pub(crate) loading_since: u64,
    /// `appendonly yes` was given explicitly.
    demands_durability: bool,
    /// Whether replies wait for the log. They do not with `appendonly no`.
    awaits_log: AtomicBool,
    /// The last sync of `appendfsync everysec` failed.
    is_sync_failing: AtomicBool,
    pub(crate) data_limit: DataLimit,
    engine_health: Arc<EngineHealth>,
    shutdowns: Shutdowns,
    archiver: OnceLock<ferrokit_archive::Archiver>,
    /// The workers have ended, and the engine is to be closed.
    is_stopped: AtomicBool,
    is_closed: AtomicBool,
}

impl Persistence {
    /// The state before the engine is open.
    ///
    /// # Errors
    /// Those of the placeholder's opening.
    pub fn new(
        host: &Host,
        pool: &Arc<Pool>,
        config: &Config,
        statistics: Arc<Statistics>,
    ) -> Result<Self> {
        Ok(Self {
            host: host.clone(),
            pool: Arc::clone(pool),
            settings: Arc::clone(&config.settings),
            statistics,
            opened: OnceLock::new(),
            placeholder: OpenEngine::placeholder(host, pool, &config.settings)?.into(),
            is_loading: AtomicBool::new(true),
            loading_since: host.env.clock.now().0 / 1000,
            demands_durability: config.demands_durability,
            awaits_log: AtomicBool::new(true),
            is_sync_failing: AtomicBool::new(false),
            data_limit: DataLimit::default(),
            engine_health: Arc::default(),
            shutdowns: Shutdowns::default(),
            archiver: OnceLock::new(),
            is_stopped: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Whether the engine is not open yet.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.is_loading.load(Ordering::SeqCst)
    }

    #[inline]
    fn current(&self) -> &OpenEngine {
        self.opened.get().unwrap_or_else(|| &self.placeholder)
    }

    /// The engine; a placeholder while the server is loading.
    #[inline]
    pub fn engine(&self) -> &Arc<dyn KvEngine> {
        self.store().own_engine()
    }

    /// Redis' data model on the engine.
    #[inline]
    pub fn store(&self) -> &Store {
        &self.current().store
    }

    /// The same, for a thread that keeps it.
    pub fn shared_store(&self) -> Arc<Store> {
        Arc::clone(&self.current().store)
    }

    /// Checkpoints and other saves of the engine.
    #[inline]
    pub fn saves(&self) -> &Arc<Saves> {
        &self.current().saves
    }

    /// Bytes that the process had allocated when the engine was open; 0 before.
    pub(crate) fn startup_bytes(&self) -> u64 {
        self.opened.get().map_or(0, |opened| opened.startup_bytes)
    }

    /// Begins a save. If one is running already, returns its purpose.
    pub(crate) fn begin_save(&self, purpose: Purpose) -> Result<saves::Outcome, Purpose> {
        self.saves().begin(purpose, &self.settings, self.statistics.changes())
    }

    /// Whether writes are refused, because the configured checkpoints fail.
    #[inline]
    pub(crate) fn stops_writes(&self) -> bool {
        self.saves().has_failed()
            && self.settings.stop_writes_on_bgsave_error.get()
            && !self.settings.save.get().points.is_empty()
    }
}
