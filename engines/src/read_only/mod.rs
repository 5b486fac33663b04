//! Opens any engine read-only, without its knowledge.
//!
//! The engine runs on a machine on which it can change nothing and has nothing to do:
//!
//! - Its files lie behind an [`Overlay`], which keeps the writes of its recovery to itself.
//! - Its jobs never run, so nothing is flushed, compacted or uploaded.
//! - Its wall clock stands at zero. An engine removes the expired entries that a read meets, and
//!   here it meets none.
//!
//! [`ReadOnly`] wraps that engine. It refuses writes, and hides expired entries by the real clock.

mod engine;
mod overlay;
mod overlay_file;
mod unexpired;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{
    Clock, EngineUrl, Env, Error, ErrorKind, KvEngine, Result, StoppableClock, UnixMillis,
};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Background, DirLock, Host, Job, JobControl, JobHandle};

use engine::ReadOnly;
use overlay::Overlay;

/// The statistic that a read-only engine reports as 1.
pub(crate) const STAT_NAME: &str = "read_only";

/// Four times the log that hybridlog replays by default. The other engines write next to nothing.
const MEMORY_BYTES: u64 = 1 << 30;

/// The options of a read-only opening.
#[derive(Debug, Clone)]
pub(crate) struct ReadOnlyOptions {
    /// The most bytes that the recovery may write to memory.
    memory_bytes: u64,
    /// Where its new files lie instead.
    scratch_directory: Option<String>,
}

impl Default for ReadOnlyOptions {
    fn default() -> Self {
        Self { memory_bytes: MEMORY_BYTES, scratch_directory: None }
    }
}

impl ReadOnlyOptions {
    /// Takes `read_only` and the options that need it. Returns `None` for a store that may be
    /// written.
    pub(crate) fn from_url(url: &EngineUrl) -> Result<Option<Self>> {
        let refused = |why| Err(Error::invalid("engine url", why));
        let is_read_only = url.take_bool("read_only")? == Some(true);
        match (url.take_bytes("read_only_memory")?, url.take("read_only_scratch")) {
            (Some(_), _) if !is_read_only => refused("read_only_memory: needs read_only=true"),
            (_, Some(_)) if !is_read_only => refused("read_only_scratch: needs read_only=true"),
            (_, Some(path)) if path.is_empty() => refused("read_only_scratch: a directory"),
            (bytes, scratch_directory) => {
                let memory_bytes = bytes.unwrap_or(MEMORY_BYTES);
                Ok(is_read_only.then_some(Self { memory_bytes, scratch_directory }))
            }
        }
    }
}

/// A directory that is locked for reading, and the machine for its engine.
pub(crate) struct Reader {
    pub(crate) host: Host,
    clock: Arc<dyn Clock>,
    lock: Box<dyn DirLock>,
}

impl Reader {
    pub(crate) fn lock(host: &Host, directory: &str, options: ReadOnlyOptions) -> Result<Self> {
        if directory.is_empty() {
            return Err(Error::invalid("engine url", "read_only: needs the directory of a store"));
        }
        let scratch_path = options.scratch_directory.map(|it| scratch_path_in(host, &it));
        let overlay =
            Overlay::new(Arc::clone(&host.fs), options.memory_bytes, scratch_path.transpose()?);
        let lock = host.fs.lock_dir_shared(directory)?;
        let clock = Arc::clone(&host.env.clock);
        let host = Host {
            env: Env {
                clock: Arc::new(StoppableClock::stopped(Arc::clone(&clock))),
                ..host.env.clone()
            },
            fs: Arc::new(overlay),
            background: Arc::new(NoJobs(Arc::clone(&host.background))),
        };
        Ok(Self { host, clock, lock })
    }

    /// Wraps the engine that was opened on [`host`](Self::host).
    pub(crate) fn wrap(self, engine: Arc<dyn KvEngine>) -> Arc<dyn KvEngine> {
        Arc::new(ReadOnly::new(engine, self.clock, Some(self.lock)))
    }
}

/// Several readers may share the directory.
fn scratch_path_in(host: &Host, directory: &str) -> Result<String> {
    if !host.fs.exists(directory)? {
        let error =
            Error::new(ErrorKind::NotFound, "engine url", "read_only_scratch: no such directory");
        return Err(error.with_file(directory));
    }
    host.fs.absolute(&join(directory, &format!("scratch-{:016x}", host.env.random.next_u64())))
}

/// Returns a view of an open engine that refuses writes, and hides what has expired by `clock`. It
/// is for the readers of an engine on a [`StoppableClock`]. Closing it does not close the engine.
pub fn read_only_view(engine: Arc<dyn KvEngine>, clock: Arc<dyn Clock>) -> Arc<dyn KvEngine> {
    Arc::new(ReadOnly::new(engine, clock, None))
}

/// Returns the machine for the layers above a read-only engine. They remove no expired entry, so
/// only a wall clock that never steps back keeps such an entry from returning.
pub(crate) fn with_forward_clock(host: &Host) -> Host {
    let clock = ForwardClock { clock: Arc::clone(&host.env.clock), latest_ms: AtomicU64::new(0) };
    Host { env: Env { clock: Arc::new(clock), ..host.env.clone() }, ..host.clone() }
}

struct ForwardClock {
    clock: Arc<dyn Clock>,
    latest_ms: AtomicU64,
}

impl Clock for ForwardClock {
    fn now(&self) -> UnixMillis {
        let now_ms = self.clock.now().0;
        UnixMillis(self.latest_ms.fetch_max(now_ms, Ordering::Relaxed).max(now_ms))
    }

    fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }
}

/// Drops the jobs that are registered with it. Waiting still steps the machine's other jobs.
struct NoJobs(Arc<dyn Background>);

impl Background for NoJobs {
    fn register(&self, _: &str, _: Box<dyn Job>) -> Result<JobHandle> {
        Ok(JobHandle::new(Arc::new(DroppedJob)))
    }

    fn is_stepped(&self) -> bool {
        self.0.is_stepped()
    }

    fn step(&self) -> bool {
        self.0.step()
    }
}

struct DroppedJob;

impl JobControl for DroppedJob {
    fn wake(&self) {}

    fn stop(&self) {}
}
