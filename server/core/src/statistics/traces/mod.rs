//! [`Traces`]: spans of a sample of the commands, for an OpenTelemetry collector.
//!
//! | module | subject |
//! |---|---|
//! | `options` | what parameters and `OTEL_*` variables ask for |
//! | `export` | the queue, and the thread that sends it |

mod export;
mod options;

use std::cell::Cell;
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::export::Exporter;
use self::options::Options;
use crate::configuration::settings::Settings;

/// All that a span tells of a command. It has no room for arguments, which may be secret.
pub(crate) struct CommandSpan<'s> {
    /// As the registry has it, such as `config|get`.
    pub name: &'s str,
    pub database: u32,
    /// How many requests were answered together.
    pub(crate) calls: usize,
    /// An IP address, or the path of a Unix socket.
    pub(crate) client_address: String,
    pub(crate) client_port: Option<u16>,
    /// The first word of the error, such as `WRONGTYPE`.
    pub(crate) error_code: Option<&'s str>,
    pub(crate) end_unix_micros: u64,
    pub time: Duration,
}

/// The traces of a server. They are off unless a collector is named.
#[derive(Default)]
pub(crate) struct Traces {
    exporter: Option<Exporter>,
    /// A command is traced if a random number is at most this.
    threshold: u64,
    seed: u64,
}

impl Traces {
    /// # Errors
    /// `InvalidArgument` for a variable or a URL that cannot be used.
    pub(crate) fn start(env: &Env, settings: &Settings) -> Result<Self> {
        let refused = |why| Error::invalid("traces", why);
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(options) = Options::read(settings, &variable).map_err(refused)? else {
            return Ok(Self::default());
        };
        let exporter = Exporter::start(&options).map_err(refused)?;
        tracing::info!(url = options.url, ratio = options.ratio, "traces are sent");
        let threshold = (options.ratio * u64::MAX as f64) as u64;
        Ok(Self { exporter: Some(exporter), threshold, seed: env.random.next_u64() })
    }

    /// Draws whether a command of this worker is traced. The SDK's sampler is not used, because it
    /// needs a span to decide on.
    #[inline]
    pub(crate) fn samples(&self, worker: usize) -> bool {
        thread_local!(static DRAWS: Cell<u64> = const { Cell::new(0) });
        if self.exporter.is_none() {
            return false;
        }
        let draw = DRAWS.replace(DRAWS.get() + 1);
        xxh3_64_with_seed(&draw.to_le_bytes(), self.seed ^ worker as u64) <= self.threshold
    }

    /// Queues a span, or drops it if the queue is full. It never waits.
    pub(crate) fn record(&self, span: CommandSpan<'_>) {
        if let Some(exporter) = &self.exporter {
            exporter.record(span);
        }
    }

    /// Sends what is queued, within a time limit. Later spans are dropped.
    pub(crate) fn stop(&self) {
        if let Some(exporter) = &self.exporter {
            exporter.stop();
        }
    }
}
