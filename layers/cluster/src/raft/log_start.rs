//! [`LogStart`]: the position from which the shared log is read. It must be durable before the
//! older files are removed.
//!
//! It is a value in the engine. But on a full device the engine may take no write until those files
//! are gone. Meanwhile the name of an empty file has the position, which takes no block.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Fs, LogPosition, OpenMode};

use crate::store::Store;

const KEY: &[u8] = b"log-start";
const MARK_PREFIX: &str = "log-start-";

pub(super) struct LogStart {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: String,
    pub(super) store: Store,
}

impl LogStart {
    pub(super) async fn load(&self) -> Result<LogPosition> {
        let saved = self.store.get(KEY).await?.unwrap_or_default();
        Ok(LogPosition(self.marks()?.into_iter().fold(saved, u64::max)))
    }

    /// Makes the position durable without the engine.
    pub(super) async fn mark(&self, start: LogPosition) -> Result<()> {
        self.fs.open(&self.path_of(start.0), OpenMode::OpenOrCreate)?.sync_all().await?;
        self.fs.sync_dir(&self.directory)?;
        self.remove_marks_before(start.0)
    }

    pub(super) async fn save(&self, start: LogPosition) -> Result<()> {
        self.store.save(KEY, &start.0).await?;
        self.remove_marks_before(start.0 + 1)
    }

    fn remove_marks_before(&self, end: u64) -> Result<()> {
        let mut outdated = self.marks()?.into_iter().filter(|mark| *mark < end);
        outdated.try_for_each(|mark| self.fs.remove_file(&self.path_of(mark)))
    }

    fn marks(&self) -> Result<Vec<u64>> {
        let entries = self.fs.list(&self.directory)?;
        Ok(entries
            .iter()
            .filter_map(|it| it.name.strip_prefix(MARK_PREFIX)?.parse().ok())
            .collect())
    }

    fn path_of(&self, mark: u64) -> String {
        join(&self.directory, &format!("{MARK_PREFIX}{mark}"))
    }
}
