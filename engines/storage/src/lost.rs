//! The files that repairs leave in the directory of a store.

use std::io;

use ferrokit_engine::{Error, ErrorKind, Result};
use rustix::io::Errno;

use crate::atomic_file::join;
use crate::fs::Fs;

/// Where a repair keeps the damaged files. Later repairs may append a hyphen and a number.
pub const LOST_DIRECTORY: &str = "lost";

/// Refuses an erasure while a repair has left files, which may hold cleared data. They may also be
/// the only copy of other data, so their removal is the operator's decision. `unfinished` is the
/// subdirectory in which the engine's repair builds a new store. Blocks.
///
/// # Errors
/// `Corruption`, with the subdirectory as its file; `Io`.
pub fn refuse_lost_files(fs: &dyn Fs, directory: &str, unfinished: Option<&str>) -> Result<()> {
    for entry in fs.list(directory)? {
        let is_of_repair = is_lost(&entry.name) || unfinished == Some(entry.name.as_str());
        let path = join(directory, &entry.name);
        if entry.is_dir && is_of_repair && !fs.list(&path)?.is_empty() {
            let message = "the files that a repair has left may hold cleared data; remove them";
            let refusal = Error::new(ErrorKind::Corruption, "erase_cleared", message);
            return Err(refusal.with_file(&path));
        }
    }
    Ok(())
}

fn is_lost(name: &str) -> bool {
    match name.split_once('-') {
        Some((stem, number)) => stem == LOST_DIRECTORY && number.parse::<u64>().is_ok(),
        None => name == LOST_DIRECTORY,
    }
}

/// Whether the failure to read a file means that its data are lost. It does not if this process may not
/// read them, or has too few resources. A repair must then leave the file alone.
pub fn tells_of_damage(error: &Error) -> bool {
    let is_ours = |cause: &io::Error| {
        matches!(cause.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::OutOfMemory)
            || matches!(Errno::from_io_error(cause), Some(Errno::MFILE | Errno::NFILE))
    };
    let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref());
    match error.kind() {
        ErrorKind::Corruption | ErrorKind::NotFound => true,
        ErrorKind::Io => !cause.is_some_and(is_ours),
        _ => false,
    }
}

/// Adds an error to `damage` if it [tells of damage](tells_of_damage), and returns `None` then.
///
/// # Errors
/// Any other error in `result`.
pub fn as_damage<T>(result: Result<T>, damage: &mut Vec<Error>) -> Result<Option<T>> {
    match result {
        Err(error) if tells_of_damage(&error) => {
            damage.push(error);
            Ok(None)
        }
        result => result.map(Some),
    }
}
