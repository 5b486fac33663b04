//! Loads the RDB file of Redis or Valkey that lies beside a new store, while clients get `-LOADING`.

use std::io::{BufReader, Read};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Durability, Error, Result};
use ferrokit_redis::Store;
use ferrokit_redis::rdb::{self, Progress};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{File, Fs, Host, OpenMode};

use super::importing::{Import, error_of};
use crate::configuration::settings::Settings;

/// The default of `dbfilename` in Redis and Valkey.
const USUAL_NAME: &str = "dump.rdb";
/// The default of their `appenddirname`.
const USUAL_LOG_DIRECTORY: &str = "appendonlydir";
const READ_BYTES: usize = 1 << 20;
const LOG_PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Removes what an interrupted load has left. Then loads the file, if the store has never had data.
pub(super) fn run(host: &Host, settings: &Settings, store: &Store) -> Result<()> {
    if ferrokit_engines::is_read_only(&**store.engine()) {
        if host.wait(rdb::has_unfinished_load(store)).map_err(error_of)? {
            return Err(Error::invalid("server.start", "the store has only a part of an import"));
        }
        return Ok(());
    }
    if host.wait(rdb::discard_unfinished_load(store)).map_err(error_of)? {
        tracing::warn!("a load was interrupted, so its keys are removed");
    }
    let Some(dump) = Dump::find(host, settings) else { return Ok(()) };
    if host.wait(is_new(store)).map_err(error_of)? {
        dump.load(host, settings, store)?;
        // Without a durable store, the file is the only copy.
        if dump.has_name_of_checkpoints
            && store.engine().capabilities().strongest_durability > Durability::Memory
            && let Err(error) = dump.move_aside(&*host.fs, &settings.dir.to_text())
        {
            tracing::warn!(%error, "saves fail until dbfilename names no file");
        }
    } else {
        tracing::info!(file = dump.path, "the file is not loaded, because the store has had data");
        if dump.has_name_of_checkpoints {
            tracing::warn!(file = dump.path, "saves fail until dbfilename names no file");
        }
    }
    Ok(())
}

/// Whether the store has never had data. One that has data is marked, so that the file does not come
/// back after a FLUSHALL.
async fn is_new(store: &Store) -> ferrokit_redis::Result<bool> {
    if rdb::is_used(store).await? {
        return Ok(false);
    }
    let is_empty = rdb::is_empty(store).await?;
    if !is_empty && let Err(error) = rdb::mark_used(store).await {
        // A server must start on a full device, so that clients can free space.
        tracing::warn!(%error, "the store could not be marked as used");
    }
    Ok(is_empty)
}

struct Dump {
    path: String,
    file: Arc<dyn File>,
    has_name_of_checkpoints: bool,
}

impl Dump {
    /// The file that `dbfilename` names. If that has its default, it is Redis' default.
    fn find(host: &Host, settings: &Settings) -> Option<Self> {
        let given = settings.dbfilename.to_text();
        let has_name_of_checkpoints = given != Settings::default().dbfilename.to_text();
        let name = if has_name_of_checkpoints { &given } else { USUAL_NAME };
        let path = join(&settings.dir.to_text(), name);
        if !host.fs.exists(&path).unwrap_or(false) {
            return None;
        }
        // A directory is a checkpoint, and cannot be read.
        let file = host.fs.open(&path, OpenMode::Read);
        let start = file.clone().and_then(|file| host.wait(file.read_at(0, "REDIS".len())));
        if let Err(error) = &start
            && host.fs.list(&path).is_err()
        {
            tracing::warn!(%error, "the file cannot be read, so it is not loaded");
        }
        let start = start.ok()?;
        // With the usual name, other bytes are a damaged dump and not a file of another kind.
        let is_dump = name == USUAL_NAME || start == b"REDIS" || start == b"VALKE";
        is_dump.then_some(Self { path, file: file.ok()?, has_name_of_checkpoints })
    }

    fn load(&self, host: &Host, settings: &Settings, store: &Store) -> Result<()> {
        let file = self.path.as_str();
        let file_bytes = self.file.len()?;
        tracing::info!(file, bytes = file_bytes, "loading a file of Redis or Valkey");
        if host.fs.exists(&join(&settings.dir.to_text(), USUAL_LOG_DIRECTORY)).unwrap_or(false) {
            tracing::warn!(
                "the append-only files in {USUAL_LOG_DIRECTORY} may have later writes; ferrokit-server import reads them"
            );
        }
        let clock = &host.env.clock;
        let mut logged_at = clock.monotonic();
        let mut log = |done: &Progress| {
            if clock.monotonic() >= logged_at + LOG_PROGRESS_EVERY {
                logged_at = clock.monotonic();
                let percent = done.bytes * 100 / file_bytes.max(1);
                tracing::info!(percent, keys = done.keys, "loading");
            }
        };
        let reader = FileReader { host, file: &*self.file, offset: 0, end: file_bytes };
        let mut input = BufReader::with_capacity(READ_BYTES, reader);
        let import = Import { host, store, name: file, skips_unsupported: false };
        let loaded = import.whole_or_not_at_all(|| import.load_rdb(&mut input, &mut log))?;
        tracing::info!(file, keys = loaded.keys, libraries = loaded.libraries.len(), "loaded");
        Ok(())
    }

    /// Frees the name for checkpoints, without replacing another file.
    fn move_aside(&self, fs: &dyn Fs, directory: &str) -> Result<()> {
        let mut new_path = format!("{}.loaded", self.path);
        while fs.exists(&new_path)? {
            new_path.push('~');
        }
        fs.rename(&self.path, &new_path)?;
        tracing::warn!(file = new_path, "the file is renamed, because checkpoints take its name");
        fs.sync_dir(directory)
    }
}

/// Reads a file of the host from start to end.
struct FileReader<'f> {
    host: &'f Host,
    file: &'f dyn File,
    offset: u64,
    end: u64,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let len = (self.end - self.offset).min(buffer.len() as u64) as usize;
        if len == 0 {
            return Ok(0);
        }
        let read = self.host.wait(self.file.read_at(self.offset, len));
        let bytes = read.map_err(std::io::Error::other)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }
}
