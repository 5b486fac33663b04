//! [`StoreFiles`]: what the archiver keeps in the directory of its store.

use ferrokit_engine::{ErrorKind, Result};
use ferrokit_storage::atomic_file::{join, read_file};
use ferrokit_storage::{Host, replace_file};

use crate::names::{TimelineId, parse_field};

/// The id of the archive that the store belongs to.
const ARCHIVE_ID: &str = "ARCHIVE_ID";
/// The timeline that the store's log continues. It is there only while every write was logged.
const ARCHIVE_TIMELINE: &str = "ARCHIVE_TIMELINE";
/// Begins the name of a checkpoint that is being uploaded.
const CHECKPOINT_PREFIX: &str = "archive-checkpoint-";

/// Notes that the store in `directory` is open for writing without an [`Archiver`](crate::Archiver).
/// Call it before the first write. Blocks.
///
/// Writes at [`Durability::Memory`](ferrokit_engine::Durability::Memory) then leave no trace in the
/// log. So the next archiver must begin with a checkpoint, and cannot tell that by itself.
///
/// # Errors
/// `Io`.
pub fn note_unarchived_opening(host: &Host, directory: &str) -> Result<()> {
    let path = join(directory, ARCHIVE_TIMELINE);
    if directory.is_empty() || !host.fs.exists(&path)? {
        return Ok(());
    }
    StoreFiles::new(host, directory).remove_checkpoints()?;
    host.fs.remove_file(&path)?;
    host.fs.sync_dir(directory)
}

pub(crate) struct StoreFiles {
    host: Host,
    pub(crate) directory: String,
}

impl StoreFiles {
    pub(crate) fn new(host: &Host, directory: &str) -> Self {
        Self { host: host.clone(), directory: directory.to_owned() }
    }

    pub(crate) fn archive_id(&self) -> Result<Option<u64>> {
        self.read(ARCHIVE_ID)
    }

    pub(crate) fn set_archive_id(&self, id: u64) -> Result<()> {
        self.write(ARCHIVE_ID, id)
    }

    pub(crate) fn timeline(&self) -> Result<Option<TimelineId>> {
        Ok(self.read(ARCHIVE_TIMELINE)?.map(TimelineId))
    }

    pub(crate) fn set_timeline(&self, id: TimelineId) -> Result<()> {
        self.write(ARCHIVE_TIMELINE, id.0)
    }

    /// Returns a new path for a checkpoint. On the store's own device, most of its files are links.
    pub(crate) fn new_checkpoint_path(&self) -> String {
        let number = self.host.env.random.next_u64();
        join(&self.directory, &format!("{CHECKPOINT_PREFIX}{number:016x}"))
    }

    /// Removes the checkpoints that a crash or a failure has left.
    pub(crate) fn remove_checkpoints(&self) -> Result<()> {
        for entry in self.host.fs.list(&self.directory)? {
            if entry.is_dir && entry.name.starts_with(CHECKPOINT_PREFIX) {
                self.host.fs.remove_dir_all(&join(&self.directory, &entry.name))?;
            }
        }
        Ok(())
    }

    /// A damaged file counts as absent, which costs at most a checkpoint.
    fn read(&self, name: &str) -> Result<Option<u64>> {
        let path = join(&self.directory, name);
        match self.host.wait(read_file(&*self.host.fs, &path, 17)) {
            Ok(line) => Ok(str::from_utf8(line.trim_ascii_end()).ok().and_then(parse_field)),
            Err(error) => match error.kind() {
                ErrorKind::NotFound | ErrorKind::InvalidArgument => Ok(None),
                _ => Err(error),
            },
        }
    }

    fn write(&self, name: &str, number: u64) -> Result<()> {
        let line = format!("{number:016x}\n").into_bytes();
        self.host.wait(replace_file(&*self.host.fs, &self.directory, name, line))
    }
}
