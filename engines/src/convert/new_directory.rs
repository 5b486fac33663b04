//! [`NewDirectory`]: a directory that becomes a whole store, or none.
//!
//! The store is built in a subdirectory, where no engine looks for it, and its files are moved up
//! at the end. From before the first file until after the last move, the directory has a marker
//! file. The registry refuses a directory with that marker, so a crash leaves no partial store.

use std::path::Path;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Host, LOCK_FILE_NAME, OpenMode};

use super::files::for_each_file;

const MARK_NAME: &str = "RESTORING";
const STAGING_NAME: &str = "unfinished";

/// Refuses a directory in which a restore or a conversion is running, or was cut short.
pub(crate) fn refuse_unfinished(host: &Host, directory: &str) -> Result<()> {
    let mark = join(directory, MARK_NAME);
    if !host.fs.exists(&mark)? {
        return Ok(());
    }
    let message = "a restore or a conversion into this directory did not finish; remove the \
                   directory and begin again";
    Err(Error::new(ErrorKind::Corruption, "open", message).with_file(&mark))
}

pub(super) struct NewDirectory {
    path: String,
    /// The directory and its parents, as far as they were absent. The deepest is the first.
    created: Vec<String>,
}

impl NewDirectory {
    /// Lets `build` make a store in the directory that it is given, and moves that store to `path`.
    /// After a failure, `path` is absent or empty as before.
    pub(super) fn fill<T>(
        host: &Host,
        path: &str,
        build: impl FnOnce(&str) -> Result<T>,
    ) -> Result<(Self, T)> {
        let directory = Self::claim(host, path)?;
        // A writer that has slipped in before the marker owns the directory.
        let lock = host.fs.lock_dir(&directory.path).inspect_err(|_| directory.release(host))?;
        let staging = join(&directory.path, STAGING_NAME);
        let built = build(&staging).and_then(|built| {
            for_each_file(host, &staging, &directory.path, |host, from, to| {
                host.fs.rename(from, to)
            })?;
            host.fs.remove_dir_all(&staging)?;
            directory.unmark(host)?;
            Ok(built)
        });
        if built.is_err() {
            directory.clear(host);
        }
        drop(lock);
        built.map(|built| (directory, built))
    }

    /// Creates the directory if it is absent, and marks it.
    fn claim(host: &Host, path: &str) -> Result<Self> {
        let path = host.fs.absolute(path)?;
        refuse_unfinished(host, &path)?;
        if host.fs.exists(&path)? && !host.fs.list(&path)?.is_empty() {
            let message = "the directory is in use; a new store needs an absent or empty one";
            return Err(Error::invalid("restore", message).with_file(&path));
        }
        let is_absent = |it: &&str| !it.is_empty() && matches!(host.fs.exists(it), Ok(false));
        let ancestors = Path::new(&path).ancestors().filter_map(Path::to_str);
        let created = ancestors.take_while(is_absent).map(str::to_owned).collect();
        let directory = Self { path, created };
        // Of two conversions into one directory, only one can create the marker.
        let mark = host
            .fs
            .create_dir_all(&directory.path)
            .and_then(|()| host.fs.open(&join(&directory.path, MARK_NAME), OpenMode::CreateNew))
            .inspect_err(|_| directory.remove_created(host))?;
        host.wait(mark.sync_all())
            .and_then(|()| host.fs.sync_dir(&directory.path))
            .inspect_err(|_| directory.release(host))?;
        Ok(directory)
    }

    /// Removes the finished store, unless it has been opened again.
    pub(super) fn remove(self, host: &Host) {
        match host.fs.lock_dir(&self.path) {
            Ok(_lock) => self.clear(host),
            Err(error) => tracing::warn!(%error, "the refused store stays"),
        }
    }

    /// Removes all that was made. The caller holds the lock.
    fn clear(&self, host: &Host) {
        let cleared = || {
            host.fs.open(&join(&self.path, MARK_NAME), OpenMode::OpenOrCreate)?;
            host.fs.sync_dir(&self.path)?;
            let entries = host.fs.list(&self.path)?;
            let is_kept = |name: &str| name == MARK_NAME || name == LOCK_FILE_NAME;
            for entry in entries.iter().filter(|entry| !is_kept(&entry.name)) {
                let path = join(&self.path, &entry.name);
                match entry.is_dir {
                    true => host.fs.remove_dir_all(&path)?,
                    false => host.fs.remove_file(&path)?,
                }
            }
            // Not every file system locks with a file.
            _ = host.fs.remove_file(&join(&self.path, LOCK_FILE_NAME));
            Ok::<_, Error>(())
        };
        match cleared() {
            Ok(()) => self.release(host),
            Err(error) => tracing::warn!(%error, "the unfinished store could not be removed"),
        }
    }

    /// Undoes [`claim`](Self::claim).
    fn release(&self, host: &Host) {
        match self.unmark(host) {
            Ok(()) => self.remove_created(host),
            Err(error) => tracing::warn!(%error, "the marker of an unfinished store stays"),
        }
    }

    fn unmark(&self, host: &Host) -> Result<()> {
        host.fs.sync_dir(&self.path)?;
        host.fs.remove_file(&join(&self.path, MARK_NAME))?;
        host.fs.sync_dir(&self.path)
    }

    fn remove_created(&self, host: &Host) {
        for directory in &self.created {
            if host.fs.list(directory).is_ok_and(|entries| entries.is_empty()) {
                // An empty directory that stays does no harm.
                _ = host.fs.remove_dir_all(directory);
            }
        }
    }
}
