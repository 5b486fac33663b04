//! [`Health`]: whether the engine takes writes.

use std::sync::{Arc, Mutex, OnceLock};

use ferrokit_engine::{Error, ErrorKind, KvEngine, Result, WriteOptions};

use super::open::COORD;
use crate::lock;

const PROBE_KEY: &[u8] = b"ferrokit-node/probe";
/// The statistics by which an engine tells that it refuses writes, before a client has tried one.
const REFUSAL_STATS: [&str; 2] = ["device_full", "writes_blocked"];

pub(crate) struct Health {
    engine: Arc<dyn KvEngine>,
    write_options: WriteOptions,
    /// Lasts until a restart.
    failure: OnceLock<String>,
    /// Lasts until a probe succeeds.
    refusal: Mutex<Option<String>>,
}

impl Health {
    /// Probes at once, because a store may be full from its start.
    pub(super) async fn open(engine: Arc<dyn KvEngine>, write_options: WriteOptions) -> Self {
        let health =
            Self { engine, write_options, failure: OnceLock::new(), refusal: Mutex::default() };
        health.probe().await;
        health
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.failure.get().cloned().or_else(|| lock(&self.refusal).clone())
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    pub(crate) fn note(&self, error: &Error) {
        match error.kind() {
            ErrorKind::Poisoned | ErrorKind::Corruption => {
                let is_first = self.failure.set(error.to_string()).is_ok();
                if is_first {
                    tracing::error!(%error, "the engine has failed");
                }
            }
            ErrorKind::OutOfSpace | ErrorKind::Io => {
                let earlier = lock(&self.refusal).replace(error.to_string());
                if earlier.is_none() {
                    tracing::warn!(%error, "the engine refuses requests");
                }
            }
            _ => {}
        }
    }

    /// Probes if there is a reason to, so that a healthy, idle node writes nothing.
    pub(super) async fn review(&self) {
        let stats = self.engine.stats();
        let is_suspect = REFUSAL_STATS.iter().any(|name| stats.get(name) == Some(1))
            || lock(&self.refusal).is_some();
        if is_suspect && self.failure.get().is_none() {
            self.probe().await;
        }
    }

    async fn probe(&self) {
        if let Err(error) = self.write_and_remove().await {
            return self.note(&error);
        }
        if lock(&self.refusal).take().is_some() {
            tracing::info!("the engine takes writes again");
        }
    }

    /// The key is new each time, because a full store may still replace a value.
    async fn write_and_remove(&self) -> Result<()> {
        self.engine.put(COORD, PROBE_KEY, &[], None, &self.write_options.applied()).await?;
        self.engine.delete(COORD, PROBE_KEY, &self.write_options).await.map(drop)
    }
}
