//! The conformance suite. What dash does not support must return `Unsupported`.

use std::process::ExitCode;
use std::sync::Arc;

use ferrokit_conformance::{EngineFactory, Machine, Options, Suite};
use ferrokit_dash::{DashConfig, DashEngine};
use ferrokit_engine::{KvEngine, Result};
use ferrokit_storage::Host;

struct DashFactory;

impl EngineFactory for DashFactory {
    fn name(&self) -> &'static str {
        "dash"
    }

    fn open(&self, host: &Host, _directory: &str, options: &Options) -> Result<Arc<dyn KvEngine>> {
        let config = if options.is_tiny() {
            DashConfig { capacity_bytes: 64 << 20 }
        } else {
            DashConfig::default()
        };
        Ok(DashEngine::open(host, config)?)
    }

    fn durable(&self) -> bool {
        false
    }

    fn expires_by_system_clock(&self) -> bool {
        true
    }
}

fn main() -> ExitCode {
    ferrokit_conformance::run([
        Suite::new("dash", DashFactory),
        Suite::new("dash_threads", DashFactory).on(Machine::Threads).extended(),
    ])
}
