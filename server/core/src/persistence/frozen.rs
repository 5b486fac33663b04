//! [`Frozen`]: a checkpoint that is read once, and removed afterwards.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use ferrokit_engine::{Error, Result, StoppableClock};
use ferrokit_redis::rdb::RdbError;
use ferrokit_redis::{KeySet, Store, Transaction};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{DirLock, Host};

use super::Persistence;
use super::checkpoints::CheckpointPaths;
use crate::system::pool::{Lane, Stop};

const OPERATION: &str = "sync";
/// How often a checkpoint is taken while clients write, if each meets a commit of several batches.
const ATTEMPTS: usize = 2;
/// Dirty pages count towards a container's memory, and cgroup v1 does not slow their writer down.
const UNSYNCED_BYTES_MAX: usize = 8 << 20;

/// A copy opens a second engine, and the memory budget has room for one. Further copies wait, while
/// their links send heartbeats.
pub const COPIES: Lane = Lane::new("ferrokit-copy", 1);
/// A checkpoint that is read at the pace of a link must not hold up the other copies.
pub const SEEDS: Lane = Lane::new("ferrokit-seed", 8);

/// Its calls block, so they belong in the lane [`COPIES`] or [`SEEDS`].
pub struct Frozen<'p> {
    persistence: &'p Persistence,
    paths: CheckpointPaths,
    /// The directory of the checkpoint.
    pub path: String,
    lock: Option<Box<dyn DirLock>>,
}

impl<'p> Frozen<'p> {
    /// Makes the directory, for the client with this id.
    pub fn begin(persistence: &'p Persistence, client: u64) -> Result<Self> {
        let host = &persistence.host;
        let paths = CheckpointPaths::of_frozen(&persistence.settings, client);
        let (path, lock) = host.wait(paths.begin(&*host.fs, host.env.clock.now()))?;
        Ok(Self { persistence, paths, path, lock: Some(lock) })
    }

    /// Writes the checkpoint.
    ///
    /// # Errors
    /// `Unsupported` if the engine takes none; those of the checkpoint.
    pub fn take(&self) -> Result<()> {
        let host = &self.persistence.host;
        let why =
            "this engine takes no checkpoints; stop the server, and use ferrokit-server export";
        let checkpoint = self.persistence.engine().as_checkpoint();
        let checkpoint = checkpoint.ok_or_else(|| Error::unsupported(OPERATION, why))?;
        host.fs.remove_dir_all(&self.path)?;
        host.wait(checkpoint.checkpoint(&self.path)).map(drop)
    }

    /// Writes the checkpoint, and opens it read-only.
    pub fn take_store(&self) -> Result<Store> {
        self.take_store_on(&self.persistence.host)
    }

    /// Like `take_store`, but no key of the checkpoint expires.
    pub fn take_timeless_store(&self) -> Result<Store> {
        let mut host = self.persistence.host.clone();
        host.env.clock = Arc::new(StoppableClock::stopped(host.env.clock));
        self.take_store_on(&host)
    }

    fn take_store_on(&self, host: &Host) -> Result<Store> {
        for _ in 0..ATTEMPTS {
            let store = self.take_and_open(host)?;
            if !host.wait(store.has_unfinished_commit())? {
                return Ok(store);
            }
        }
        let _no_writers = host.wait(Transaction::begin(self.persistence.store(), KeySet::all()));
        self.take_and_open(host)
    }

    fn take_and_open(&self, host: &Host) -> Result<Store> {
        self.take()?;
        let url = self.persistence.settings.copy_to_open(host, &self.path)?;
        let url = url.with_option("read_only", true);
        let url = url.with_option("read_only_scratch", self.paths.unfinished());
        let engine = ferrokit_engines::open_parsed(host, &url)?;
        Ok(Store::without_accesses(engine, &host.env))
    }

    /// An empty file, whose name is removed with the checkpoint.
    pub fn scratch_file<'s>(&self, stop: &'s Stop) -> Result<ScratchFile<'s>, RdbError> {
        let path = join(self.paths.unfinished(), "scratch");
        let opened = File::options().read(true).write(true).create(true).truncate(true).open(path);
        let file = opened.map_err(|error| RdbError::Io { offset: 0, error })?;
        Ok(ScratchFile { file, stop, unsynced_bytes: 0 })
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.lock = None;
        self.paths.discard_unfinished(&*self.persistence.host.fs, None);
    }
}

/// Fails once its task is stopped, so that no copy is completed for a client that has gone.
pub struct ScratchFile<'s> {
    pub file: File,
    stop: &'s Stop,
    unsynced_bytes: usize,
}

impl Write for ScratchFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.stop.is_requested() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
