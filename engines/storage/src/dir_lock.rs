//! The lock on an engine's directory: `flock` on its file `LOCK`.
//!
//! The lock belongs to the open file description, so a second open fails in the same process as
//! well as in another; the system releases it when the holder ends in whatever way. The file stays:
//! removing it would let two holders lock two files of that name. It holds the process id of its
//! last holder, for the message only.
//!
//! Readers share the lock. They must not create the file, which a checkpoint lacks, so there they
//! lock the directory itself. A writer takes that lock before it creates the file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

use ferrokit_engine::{Error, ErrorKind, Result};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::fs::DirLock;

/// The name of the lock file in a directory.
pub const LOCK_FILE_NAME: &str = "LOCK";

/// A held lock. Released when dropped.
#[derive(Debug)]
pub(crate) struct FlockDirLock {
    file: File,
}

impl DirLock for FlockDirLock {}

impl Drop for FlockDirLock {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread is starting has a copy of the
        // descriptor until it executes its program.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl FlockDirLock {
    /// Locks `directory`, which must exist; never waits.
    pub(crate) fn acquire(directory: &str) -> Result<Self> {
        let path = lock_path(directory);
        let failed = |error: io::Error| Error::io("fs.lock_dir", error).with_file(&path);
        let _creating = if Path::new(&path).exists() { None } else { exclude_readers(directory)? };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(failed)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            // Readers leave the id of the last writer in the file.
            Err(Errno::WOULDBLOCK) if is_only_read(&file) => return Err(being_read(&path)),
            Err(Errno::WOULDBLOCK) => return Err(locked(&path, holder(&file))),
            Err(errno) => return Err(failed(errno.into())),
        }
        // Best effort: the text is only for the message that a second opening gets.
        let _ = file.set_len(0);
        let _ = write!(file, "{}", std::process::id());
        Ok(Self { file })
    }

    /// Locks `directory` together with other readers; never waits, and writes nothing.
    pub(crate) fn acquire_shared(directory: &str) -> Result<Self> {
        let path = lock_path(directory);
        // Taken first, so that no writer creates the file after it was found missing.
        let of_directory = share(directory);
        match share(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => of_directory,
            of_file => of_file,
        }
    }
}

fn lock_path(directory: &str) -> String {
    format!("{}/{LOCK_FILE_NAME}", directory.trim_end_matches('/'))
}

fn share(path: &str) -> Result<FlockDirLock> {
    let failed = |error: io::Error| Error::io("fs.lock_dir", error).with_file(path);
    let file = OpenOptions::new().read(true).open(path).map_err(failed)?;
    match flock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(FlockDirLock { file }),
        Err(Errno::WOULDBLOCK) => Err(locked(path, holder(&file))),
        Err(errno) => Err(failed(errno.into())),
    }
}

/// Locks the directory itself. Returns `None` where that is not possible, as on NFS.
fn exclude_readers(directory: &str) -> Result<Option<FlockDirLock>> {
    let Ok(file) = OpenOptions::new().read(true).open(directory) else { return Ok(None) };
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(FlockDirLock { file })),
        Err(Errno::WOULDBLOCK) if is_only_read(&file) => Err(being_read(directory)),
        Err(Errno::WOULDBLOCK) => Err(locked(directory, None)),
        Err(_) => Ok(None),
    }
}

/// Returns whether all holders of a lock are readers.
fn is_only_read(file: &File) -> bool {
    flock(file, FlockOperation::NonBlockingLockShared).is_ok()
}

fn being_read(path: &str) -> Error {
    let message = "the directory is open read-only; close its readers before it is written";
    Error::new(ErrorKind::Locked, "fs.lock_dir", message).with_file(path)
}

/// Returns the process id in a lock file, if the file contains a valid id.
fn holder(file: &File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.parse().ok()
}

fn locked(path: &str, holder: Option<u32>) -> Error {
    let owner = match holder {
        Some(pid) if pid == std::process::id() => "this process".to_owned(),
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    };
    Error::new(
        ErrorKind::Locked,
        "fs.lock_dir",
        format!("the directory is open in {owner}; close it there, or use another directory"),
    )
    .with_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a test's own scratch directory")]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let path = std::env::temp_dir().join(format!("ferrokit-lock-{}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        let directory = path.to_str().unwrap();
        for acquire in [FlockDirLock::acquire, FlockDirLock::acquire_shared] {
            let lock = acquire(directory).unwrap();
            let _as_in_a_child = lock.file.try_clone().unwrap();
            assert!(FlockDirLock::acquire(directory).is_err());
            drop(lock);
            FlockDirLock::acquire(directory).unwrap();
        }
        std::fs::remove_dir_all(path).unwrap();
    }
}
