//! Runs the shared conformance suite, with the groups that this engine supports.

use std::process::ExitCode;
use std::sync::Arc;

use ferrokit_conformance::{
    EngineFactory, Machine, Options, PARTITION_VIEW_GROUPS, PartitionFactory, Suite,
};
use ferrokit_engine::{Error, KvEngine, Result};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, tools};
use ferrokit_storage::Host;

struct HybridLogFactory;

impl EngineFactory for HybridLogFactory {
    fn name(&self) -> &'static str {
        "hybridlog"
    }

    fn open(&self, host: &Host, _directory: &str, options: &Options) -> Result<Arc<dyn KvEngine>> {
        let config = if options.is_tiny() {
            // The smallest pages, an index of one bucket at first.
            HybridLogConfig {
                memory_bytes: 16 << 20,
                page_bytes: 4 << 10,
                index_bytes: 64,
                garbage_percent: 10,
                ..HybridLogConfig::default()
            }
        } else {
            HybridLogConfig::default()
        };
        Ok(HybridLogEngine::open(host, config)?)
    }

    fn durable(&self) -> bool {
        false
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

/// With a directory: durable, and larger than memory.
struct OnDisk;

impl EngineFactory for OnDisk {
    fn name(&self) -> &'static str {
        "hybridlog_disk"
    }

    fn open(&self, host: &Host, directory: &str, options: &Options) -> Result<Arc<dyn KvEngine>> {
        // The page size must match the existing data.
        let mut config = HybridLogConfig {
            directory: directory.to_owned(),
            memory_bytes: 16 << 20,
            page_bytes: 32 << 10,
            index_bytes: 4 << 10,
            log_segment_bytes: 64 << 10,
            ..HybridLogConfig::default()
        };
        if options.is_tiny() {
            config.memory_bytes = 16 * config.page_bytes;
            config.index_bytes = 64;
            config.garbage_percent = 20;
            config.checkpoint_bytes = 64 << 10;
        }
        Ok(HybridLogEngine::open(host, config)?)
    }

    fn durable(&self) -> bool {
        true
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

const TINY_PAGE: u64 = 4 << 10;

/// So small that every boundary of the record log is crossed all the time.
fn tiny(directory: &str) -> HybridLogConfig {
    HybridLogConfig {
        directory: directory.to_owned(),
        memory_bytes: 96 * TINY_PAGE,
        page_bytes: TINY_PAGE,
        index_bytes: 64,
        garbage_percent: 20,
        segment_bytes: 4 * TINY_PAGE,
        checkpoint_bytes: 16 << 10,
        log_segment_bytes: 16 << 10,
        keyspaces: 16,
        mapped_bytes: 0,
        ..HybridLogConfig::default()
    }
}

/// Tiny, with files alone.
struct TinyOnDisk;

impl EngineFactory for TinyOnDisk {
    fn name(&self) -> &'static str {
        "hybridlog_tiny"
    }

    fn open(&self, host: &Host, directory: &str, _options: &Options) -> Result<Arc<dyn KvEngine>> {
        Ok(HybridLogEngine::open(host, tiny(directory))?)
    }

    fn repair(
        &self,
        host: &Host,
        directory: &str,
        _options: &Options,
    ) -> Option<Result<Vec<Error>>> {
        Some(tools::repair(host, &tiny(directory)).map(|repaired| repaired.damage))
    }

    fn durable(&self) -> bool {
        true
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

/// Tiny, with an index for fifty keys: the cold index is merged all the time.
struct TinyIndex;

impl EngineFactory for TinyIndex {
    fn name(&self) -> &'static str {
        "hybridlog_cold_index"
    }

    fn open(&self, host: &Host, directory: &str, _options: &Options) -> Result<Arc<dyn KvEngine>> {
        let memory_bytes = 24 * TINY_PAGE;
        let config = HybridLogConfig { memory_bytes, index_bytes_max: 512, ..tiny(directory) };
        Ok(HybridLogEngine::open(host, config)?)
    }

    fn durable(&self) -> bool {
        true
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

fn tiered(directory: &str) -> HybridLogConfig {
    HybridLogConfig {
        segment_bytes: 2 * TINY_PAGE,
        mapped_bytes: 4 * TINY_PAGE,
        object: format!("{directory}/objects"),
        disk_bytes: 4 * TINY_PAGE,
        ..tiny(directory)
    }
}

/// Tiny, with every tier: segments move to the object tier all the time.
struct TinyTiers;

impl EngineFactory for TinyTiers {
    fn name(&self) -> &'static str {
        "hybridlog_tiers"
    }

    fn open(&self, host: &Host, directory: &str, _options: &Options) -> Result<Arc<dyn KvEngine>> {
        Ok(HybridLogEngine::open(host, tiered(directory))?)
    }

    fn repair(
        &self,
        host: &Host,
        directory: &str,
        _options: &Options,
    ) -> Option<Result<Vec<Error>>> {
        Some(tools::repair(host, &tiered(directory)).map(|repaired| repaired.damage))
    }

    fn durable(&self) -> bool {
        true
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

fn main() -> ExitCode {
    ferrokit_conformance::run([
        Suite::new("hybridlog", HybridLogFactory).groups(&[
            "point",
            "batch",
            "update",
            "sweep",
            "keyspace",
            "scan",
            "ttl",
            "clock",
            "edits",
            "eviction",
            "partitions",
            "model",
            "linearizability",
        ]),
        Suite::new("hybridlog_threads", HybridLogFactory)
            .on(Machine::Threads)
            .groups(&["point", "batch", "update", "sweep", "keyspace", "scan", "ttl", "clock"])
            .extended(),
        Suite::new("hybridlog_disk", OnDisk).extended(),
        Suite::new("hybridlog_tiny", TinyOnDisk),
        Suite::new("hybridlog_tiny_view", PartitionFactory(TinyOnDisk))
            .groups(PARTITION_VIEW_GROUPS),
        Suite::new("hybridlog_tiers", TinyTiers).extended(),
        Suite::new("hybridlog_cold_index", TinyIndex).extended(),
        Suite::new("hybridlog_disk_on_threads", OnDisk).on(Machine::Threads).extended(),
        Suite::new("hybridlog_tiny_on_threads", TinyOnDisk).on(Machine::Threads).extended(),
        Suite::new("hybridlog_tiers_on_threads", TinyTiers).on(Machine::Threads).extended(),
    ])
}
