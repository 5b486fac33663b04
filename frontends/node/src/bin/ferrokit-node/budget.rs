//! [`Budget`]: divides the memory of the process among the sizes that were not given.

use ferrokit_engine::EngineUrl;
use ferrokit_node::{ClusterConfig, Config};
use ferrokit_service::memory::MemoryLimit;

use crate::units::Size;

/// The engine gets one part in so many. It also gains from the system's cache of its files.
const ENGINE_PARTS: u64 = 4;
/// The same for the buffers, the older versions and the Raft log.
const OTHER_PARTS: u64 = 8;
/// The buffers must hold the largest call.
const BUFFER_BYTES_MIN: u64 = 64 << 20;
const SHARE_BYTES_MIN: u64 = 16 << 20;

/// The memory that the node fits its defaults to.
pub(crate) struct Budget {
    /// `None` if the system does not tell, and none was given.
    bytes: Option<u64>,
    limit: Option<MemoryLimit>,
}

impl Budget {
    pub(crate) fn new(given: Option<Size>) -> Self {
        let limit = MemoryLimit::of_process();
        let given = given.map(|size| size.0 as u64).filter(|bytes| *bytes != 0);
        Self { bytes: given.or(limit.map(|limit| limit.bytes)), limit }
    }

    /// The defaults of a node.
    pub(crate) fn config(&self) -> Config {
        let mut config = Config::default();
        config.engine_memory_bytes = self.bytes.map(|bytes| bytes / ENGINE_PARTS);
        config.buffer_bytes = self.share(BUFFER_BYTES_MIN, config.buffer_bytes as u64) as usize;
        config.version_bytes = self.share(SHARE_BYTES_MIN, config.version_bytes as u64) as usize;
        config
    }

    /// The default size of the Raft log.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.share(SHARE_BYTES_MIN, ClusterConfig::default().log_bytes)
    }

    fn share(&self, least: u64, most: u64) -> u64 {
        self.bytes.map_or(most, |bytes| (bytes / OTHER_PARTS).clamp(least, most))
    }

    /// Logs the sizes in force, and warns if they do not fit.
    pub(crate) fn report(&self, config: &Config) {
        let Some(budget) = self.bytes else { return };
        // An invalid URL is reported when the engine is opened.
        let Ok(url) = EngineUrl::parse(&config.engine) else { return };
        let has_option = matches!(ferrokit_engines::memory_of(&url), Ok(Some(_)));
        let given = |option| url.take_bytes(option).ok()?;
        let share = config.engine_memory_bytes.filter(|_| has_option);
        let engine = given("memory").or(share).unwrap_or(0);
        let versions = given("mvcc_version_memory").unwrap_or(config.version_bytes as u64);
        let buffers = config.buffer_bytes as u64;
        let raft_log = config.cluster.as_ref().map_or(0, |cluster| cluster.log_bytes);
        tracing::info!(budget, engine, versions, buffers, raft_log, "memory, in bytes");
        if let Some(MemoryLimit { bytes, origin, .. }) = self.limit.filter(|it| it.bytes < budget) {
            tracing::warn!(budget, limit = bytes, "memory-budget is more than {origin} allows");
        }
        let needed = [engine, versions, buffers, raft_log].into_iter().fold(0, u64::saturating_add);
        if needed > budget {
            tracing::warn!(needed, budget, "the node may be killed for lack of memory");
        }
    }
}
