//! Loads the files of Redis or Valkey that lie beside a new store, while clients get `-LOADING`.
//! They are only read, so Redis can start on them again.

use std::io::BufReader;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_redis::Store;
use ferrokit_redis::rdb::{self, Progress};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::importing::{Import, error_of};
use ferrokit_server_core::persistence::file_reader::FileReader;
use ferrokit_storage::Host;

use super::append_only::{Replay, Replayed};
use super::redis_files::{RedisFiles, Source};

const READ_BYTES: usize = 1 << 20;
const LOG_PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Removes what an interrupted load has left. Then loads the files, if the store has never had data.
pub(crate) fn run(services: &Arc<Services>, store: &Store) -> Result<()> {
    let host = &services.host;
    if ferrokit_engines::is_read_only(&**store.engine()) {
        if host.wait(rdb::has_unfinished_load(store)).map_err(error_of)? {
            return Err(Error::invalid("server.start", "the store has only a part of an import"));
        }
        return Ok(());
    }
    if host.wait(rdb::discard_unfinished_load(store)).map_err(error_of)? {
        tracing::warn!("a load was interrupted, so its keys are removed");
    }
    let files = RedisFiles::find(host, &services.settings);
    if files.all().next().is_none() {
        return Ok(());
    }
    let is_new = match host.wait(is_new(store)).map_err(error_of) {
        // A new store has nothing that could be damaged.
        Err(error) if error.kind() == ferrokit_engine::ErrorKind::Corruption => false,
        is_new => is_new?,
    };
    let (chosen, why) = match is_new {
        true => (files.chosen(services.persistence.given_appendonly()), "of appendonly"),
        false => (None, "the store has had data"),
    };
    for source in files.all().filter(|source| Some(*source) != chosen) {
        tracing::warn!(
            file = source.path(),
            "the file is not loaded, because {why}; if it has later writes, ferrokit-server import \
             reads it into a new store"
        );
    }
    chosen.map_or(Ok(()), |source| load(services, store, source))
}

/// Whether the store has never had data. One that has data is marked, so that the file does not come
/// back after a FLUSHALL.
async fn is_new(store: &Store) -> ferrokit_redis::Result<bool> {
    if rdb::is_used(store).await? {
        return Ok(false);
    }
    // The file may be one that a tenant was imported from.
    let is_empty = rdb::is_empty(store).await? && store.tenant_records().await?.is_empty();
    if !is_empty && let Err(error) = rdb::mark_used(store).await {
        // A server must start on a full device, so that clients can free space.
        tracing::warn!(%error, "the store could not be marked as used");
    }
    Ok(is_empty)
}

fn load(services: &Arc<Services>, store: &Store, source: &Source) -> Result<()> {
    let host = &services.host;
    // All are open before the first is read, so that a rewrite by a running Redis takes none away.
    let parts = source.parts(host)?.into_iter().map(|path| FileReader::open(host, path));
    let mut parts = parts.collect::<Result<Vec<_>>>()?;
    let file = source.path();
    let bytes: u64 = parts.iter().map(|part| part.end).sum();
    tracing::info!(file, bytes, "loading a file of Redis or Valkey");
    let import = Import { host, store, name: file, skips_unsupported: false };
    import.whole_or_not_at_all(|| match (source, parts.as_mut_slice()) {
        (Source::Dump(_), [dump]) => load_dump(&import, dump),
        (_, parts) => replay(services, &import, parts),
    })
}

fn load_dump(import: &Import<'_>, dump: &mut FileReader<'_>) -> Result<()> {
    let mut log = progress_log(import.host, dump.end);
    let loaded = import.load_rdb(&mut BufReader::with_capacity(READ_BYTES, dump), &mut log)?;
    let libraries = loaded.libraries.len();
    tracing::info!(file = import.name, keys = loaded.keys, libraries, "loaded");
    Ok(())
}

fn replay(
    services: &Arc<Services>,
    import: &Import<'_>,
    parts: &mut [FileReader<'_>],
) -> Result<()> {
    let file = import.name;
    let mut replay = Replay::begin(services)?;
    for part in parts {
        let name = part.path.clone();
        let mut log = progress_log(import.host, part.end);
        let mut input = BufReader::with_capacity(READ_BYTES, part);
        replay.file(&Import { name: &name, ..*import }, &mut input, &mut log)?;
    }
    let Replayed { base_keys, commands, torn_bytes, .. } = replay.done;
    if torn_bytes > 0 {
        let why = format!("the last {torn_bytes} bytes are no whole command or transaction");
        if !services.settings.aof_load_truncated.get() {
            let why = format!("{why}; aof-load-truncated yes leaves them out");
            return Err(Error::new(ErrorKind::Corruption, "import", why).with_file(file));
        }
        tracing::warn!(file, "{why}, and are left out");
    }
    tracing::info!(file, keys = base_keys, commands, "loaded");
    Ok(())
}

fn progress_log(host: &Host, file_bytes: u64) -> impl FnMut(&Progress) + Send {
    let clock = &host.env.clock;
    let mut logged_at = clock.monotonic();
    move |done| {
        if clock.monotonic() >= logged_at + LOG_PROGRESS_EVERY {
            logged_at = clock.monotonic();
            let percent = done.bytes * 100 / file_bytes.max(1);
            tracing::info!(percent, keys = done.keys, "loading");
        }
    }
}
