//! [`EngineHealth`]: whether the engine takes writes.
//!
//! An error of the engine sets the state. When there was none for some seconds, a write probes
//! whether the trouble is over. The engine is also asked for failures that no client has met yet.
//! A healthy server writes nothing for all this.

use std::sync::{Mutex, OnceLock};

use ferrokit_engine::{Durability, Error, ErrorKind, KeyspaceId, Op, Result, WriteOptions};
use ferrokit_redis::Refusal;
use ferrokit_redis::refusal::is_device_full;

use super::Persistence;
use crate::system::lock;

/// Seconds without a refused write before the engine is probed.
const QUIET_SECS: u64 = 3;

/// The key of the probing write.
const PROBE_KEY: &[u8] = b"\0ferrokit-server: is there space?";
/// As large as ordinary values: a smaller one may find room in a file that is not full.
const PROBE_BYTES: usize = 64 << 10;

/// The statistics by which an engine tells that a failing job has stopped its writes.
const STOP_STATS: [&str; 2] = ["writes_blocked", "writes_stopped"];

/// Why the engine refuses writes.
pub(crate) enum EngineTrouble {
    Failed(String),
    DeviceFull,
    /// A limit of its own, such as its memory.
    Full(String),
}

#[derive(Default)]
pub(crate) struct EngineHealth {
    /// Lasts until a restart.
    poison: OnceLock<Error>,
    passing: Mutex<Passing>,
}

/// What lasts until a probe succeeds.
#[derive(Default)]
struct Passing {
    refusal: Option<Error>,
    /// 0 if no probe is needed.
    secs_until_probe: u64,
}

impl Passing {
    fn lacks_space(&self) -> bool {
        self.refusal.as_ref().is_some_and(|it| it.kind() == ErrorKind::OutOfSpace)
    }
}

impl Persistence {
    /// Notes why a command was refused, if the engine refused it.
    pub fn note_refusal(&self, refusal: &Refusal) {
        if let Refusal::Engine(error) = refusal {
            self.note_engine_error(error);
        }
    }

    /// Notes an error of the engine. That it refuses writes is logged once.
    pub(crate) fn note_engine_error(&self, error: &Error) {
        match error.kind() {
            ErrorKind::Poisoned => {
                let is_first = self.engine_health.poison.set(error.clone()).is_ok();
                if is_first {
                    tracing::error!(%error, "the engine has failed: writes are refused");
                }
            }
            ErrorKind::OutOfSpace => self.note_refused_write(error, QUIET_SECS),
            // It may concern only one key, or only a read. A probe tells.
            ErrorKind::Io | ErrorKind::Corruption => {
                let mut passing = lock(&self.engine_health.passing);
                passing.secs_until_probe = passing.secs_until_probe.max(1);
            }
            _ => {}
        }
    }

    fn note_refused_write(&self, error: &Error, secs_until_probe: u64) {
        let refused = Passing { refusal: Some(error.clone()), secs_until_probe };
        let earlier = std::mem::replace(&mut *lock(&self.engine_health.passing), refused);
        match earlier.refusal {
            Some(_) => {}
            None if is_device_full(error) => {
                tracing::error!(%error, "the device of the data is full: writes are refused");
            }
            None => tracing::error!(%error, "the engine refuses writes"),
        }
    }

    /// Whether the engine has refused a write for lack of space, and has taken no probe since.
    pub(crate) fn lacks_space(&self) -> bool {
        lock(&self.engine_health.passing).lacks_space()
    }

    /// Why the engine refuses writes now, if it does.
    pub(crate) fn engine_trouble(&self) -> Option<EngineTrouble> {
        // At this level nothing is written or waited for.
        if let Op::Ready(Err(error)) = self.engine().sync(Durability::Memory) {
            self.note_engine_error(&error);
        }
        if let Some(poison) = self.engine_health.poison.get() {
            return Some(EngineTrouble::Failed(poison.to_string()));
        }
        let stats = self.engine().stats();
        let refusal = lock(&self.engine_health.passing).refusal.clone();
        if stats.get("device_full") == Some(1) || refusal.as_ref().is_some_and(is_device_full) {
            return Some(EngineTrouble::DeviceFull);
        }
        match refusal {
            Some(error) if error.kind() == ErrorKind::OutOfSpace => {
                Some(EngineTrouble::Full(error.to_string()))
            }
            Some(error) => Some(EngineTrouble::Failed(error.to_string())),
            None if STOP_STATS.iter().any(|name| stats.get(name) == Some(1)) => {
                Some(EngineTrouble::Failed("its files cannot be written".to_owned()))
            }
            None => None,
        }
    }

    /// Probes the engine when it is time to. It is called every second.
    pub(crate) async fn probe_engine(&self) {
        let lacks_space = {
            let mut passing = lock(&self.engine_health.passing);
            let is_due = passing.secs_until_probe == 1;
            passing.secs_until_probe = passing.secs_until_probe.saturating_sub(1);
            if !is_due || self.engine_health.poison.get().is_some() {
                return;
            }
            passing.lacks_space()
        };
        if let Err(error) = self.probe(if lacks_space { PROBE_BYTES } else { 0 }).await {
            return self.note_refused_write(&error, 1);
        }
        let mut passing = lock(&self.engine_health.passing);
        // A write that was refused meanwhile has restarted the count.
        if passing.secs_until_probe < QUIET_SECS && passing.refusal.take().is_some() {
            tracing::info!("the engine takes writes again");
        }
    }

    /// Writes an entry that expires at once. It is in a keyspace that no client reads, if the engine
    /// has more keyspaces than there are databases. A deletion would prove nothing, since a full
    /// device still accepts what frees space.
    async fn probe(&self, value_bytes: usize) -> Result<()> {
        let engine = self.engine();
        let capabilities = engine.capabilities();
        // This makes a stalled log try again.
        engine.sync(capabilities.strongest_durability).await?;
        if self.store().is_replica() || ferrokit_engines::is_read_only(&**engine) {
            return Ok(());
        }
        let last = capabilities.max_keyspaces.saturating_sub(1);
        let value = vec![0; capabilities.max_value_bytes.min(value_bytes)];
        let keyspace = KeyspaceId(self.store().databases().min(last));
        let expire_at = Some(self.host.env.clock.now().plus(1));
        let options = WriteOptions::with_durability(self.store().durability());
        engine.put(keyspace, PROBE_KEY, &value, expire_at, &options).await.map(drop)
    }
}
