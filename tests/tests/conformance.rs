//! The conformance suite on the memory engine, on every kind of machine.

use std::sync::Arc;

use ferrokit_conformance::{EngineFactory, Options, suite};
use ferrokit_engine::{DataLimit, EvictionPolicy, KvEngine, Limited, Result};
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_storage::Host;

struct MemoryFactory;

impl EngineFactory for MemoryFactory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn open(&self, host: &Host, _directory: &str, _: &Options) -> Result<Arc<dyn KvEngine>> {
        Ok(MemoryEngine::open(host, MemoryConfig::default())?)
    }

    fn durable(&self) -> bool {
        false
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }

    fn restore(&self, host: &Host, directory: &str, _: &Options) -> Result<Arc<dyn KvEngine>> {
        let checkpoint = Some(directory.to_owned());
        Ok(MemoryEngine::open(host, MemoryConfig { checkpoint, ..MemoryConfig::default() })?)
    }
}

suite!(memory, MemoryFactory);
suite!(memory_threads, MemoryFactory, on: Threads);
suite!(memory_uring, MemoryFactory, on: Uring);

/// Below its limit, a limited engine keeps the whole contract.
struct LimitedFactory;

impl EngineFactory for LimitedFactory {
    fn name(&self) -> &'static str {
        "limited"
    }

    fn open(&self, host: &Host, directory: &str, options: &Options) -> Result<Arc<dyn KvEngine>> {
        let limit = DataLimit { bytes: 1 << 40, policy: EvictionPolicy::AllKeysLfu };
        Ok(host.wait(Limited::new(
            MemoryFactory.open(host, directory, options)?,
            limit,
            &host.env,
        ))?)
    }

    fn durable(&self) -> bool {
        false
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

suite!(limited, LimitedFactory, groups: [point, batch, update, bulk, transactions, errors, model]);
