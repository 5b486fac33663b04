//! The copies of the data that this server has made outside its engine.

use ferrokit_archive::Archiver;
use ferrokit_engine::{Result, UnixMillis};
use ferrokit_storage::Fs;
use ferrokit_storage::atomic_file::join;

use super::Persistence;
use super::checkpoints::{MARK_NAME, begun_at};
use crate::system::pool::Lane;

const LISTINGS: Lane = Lane::new("ferrokit-copies", 1);

/// A checkpoint or an archive.
pub struct DataCopy {
    pub kind: &'static str,
    pub location: String,
    /// It has nothing that had left the engine's files before this time.
    pub since: UnixMillis,
}

impl Persistence {
    /// The checkpoints in `dir`, under whatever name, and the archive.
    pub async fn copies(&self) -> Result<Vec<DataCopy>> {
        let directory = self.settings.dir.to_text();
        let host = self.host.clone();
        // A slow device must not hold up the other clients of the caller's worker.
        let list = move |_| host.wait(checkpoints_in(&*host.fs, &directory));
        let mut copies = self.pool.spawn_blocking(LISTINGS, list)?.await??;
        if let Some(status) = self.archiver.get().map(Archiver::status) {
            let location = self.settings.archive_url.to_text();
            let since = status.oldest.unwrap_or(UnixMillis(0));
            copies.push(DataCopy { kind: "archive", location, since });
        }
        Ok(copies)
    }
}

async fn checkpoints_in(fs: &dyn Fs, directory: &str) -> Result<Vec<DataCopy>> {
    let mut copies = Vec::new();
    for entry in fs.list(directory)?.into_iter().filter(|entry| entry.is_dir) {
        let location = join(directory, &entry.name);
        if fs.exists(&join(&location, MARK_NAME)).unwrap_or(false) {
            // One that does not tell may be of any time.
            let since = begun_at(fs, &location).await.unwrap_or(UnixMillis(0));
            copies.push(DataCopy { kind: "checkpoint", location, since });
        }
    }
    Ok(copies)
}
