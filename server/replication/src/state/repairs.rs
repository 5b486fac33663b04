//! Notices that a store was repaired. It then lacks keys, although its position and lineage are whole.
//!
//! A repair knows nothing of replication, but on every engine it moves the damaged files to `lost/`.

use ferrokit_engine::{Durability, EngineUrl, ErrorKind, Result};
use ferrokit_redis::Store;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Fs, OpenMode};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::lineage::Lineage;
use super::records::{Contact, Dataset, OwnStream, Progress, REPAIRED_KEY, Record, Renounced};

const LOST_DIRECTORY: &str = "lost";
const LOST_KEY: &[u8] = b"lost";

/// Removes the records that cannot be read, so that the server starts. Without them it needs a full
/// sync, or a command.
pub(super) async fn forget_damaged_records(store: &Store) -> Result<()> {
    for key in [OwnStream::KEY, Dataset::KEY, Progress::KEY, LOST_KEY] {
        if let Err(error) = store.replication_record(key).await
            && error.kind() == ErrorKind::Corruption
        {
            tracing::error!(%error, "a damaged record of replication is dropped");
            let forgotten =
                [key, OwnStream::KEY, Progress::KEY, Contact::KEY].map(|key| (key, None));
            store.set_replication_records(&forgotten, Durability::Os).await?;
        }
    }
    Ok(())
}

/// After a new repair, forgets all positions, so that neither side resumes.
pub(super) async fn notice(store: &Store, fs: &dyn Fs, settings: &Settings) -> Result<()> {
    let url = EngineUrl::parse(&settings.engine_url())?;
    if url.path().is_empty() || store.check_replicable().is_err() {
        return Ok(());
    }
    let Ok(hash @ 1..) = hash_of_files(fs, &join(url.path(), LOST_DIRECTORY)) else {
        return Ok(());
    };
    let hash = hash.to_le_bytes();
    if store.replication_record(LOST_KEY).await?.is_some_and(|known| known == hash) {
        return Ok(());
    }
    let unknown = Progress::Unknown.encode();
    let mut records = vec![(LOST_KEY, Some(hash.as_slice()))];
    if Lineage::load(store).await?.head().is_some() {
        tracing::warn!("the store was repaired: any sound copy of its data counts as better");
        let progress = store.replication_record(Progress::KEY).await?.and(Some(unknown.as_slice()));
        records.extend([(REPAIRED_KEY, Some([].as_slice())), (Progress::KEY, progress)]);
        records.extend([OwnStream::KEY, Contact::KEY, Renounced::KEY].map(|key| (key, None)));
    }
    store.set_replication_records(&records, Durability::Os).await.map(drop)
}

/// Whether the store was repaired, and has neither had a full sync nor led since.
pub async fn is_repaired(store: &Store) -> Result<bool> {
    Ok(store.replication_record(REPAIRED_KEY).await?.is_some())
}

/// A server that leads with what a repair has left descends from no other copy.
pub(super) async fn accept_losses(store: &Store) -> Result<()> {
    if is_repaired(store).await? {
        Lineage::default().store(store).await?;
        store.set_replication_records(&[(REPAIRED_KEY, None)], Durability::Os).await?;
    }
    Ok(())
}

/// 0 if there are none.
fn hash_of_files(fs: &dyn Fs, directory: &str) -> Result<u64> {
    let mut hash = 0;
    for entry in fs.list(directory)? {
        let path = join(directory, &entry.name);
        let contents = match entry.is_dir {
            true => hash_of_files(fs, &path)?,
            false => fs.open(&path, OpenMode::Read)?.identity()?,
        };
        hash ^= xxh3_64_with_seed(entry.name.as_bytes(), contents);
    }
    Ok(hash)
}
