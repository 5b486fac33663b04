//! Atomic replacement of small files (manifests, current pointers, key rings).
//!
//! The new content is written to a temporary file beside the old one, synced, renamed over it, and
//! the directory is synced. A crash at any point leaves the whole old or the whole new content, and
//! at most a temporary file, which [`remove_temporary_files`] removes at the next open. After
//! [`replace_file`] has returned, the new content survives every crash.
//!
//! One replacement of a name at a time: the caller holds the directory's lock.
//!
//! The other operations on paths and whole files that engines share are here too.

use std::future::ready;
use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};

use crate::fs::{File, Fs, OpenMode};

/// The suffix of temporary files. No other file may use it.
pub const TEMPORARY_SUFFIX: &str = ".tmp";
/// The same beside an operator's file, where a `NAME.tmp` may be the operator's too.
const REWRITE_SUFFIX: &str = ".ferrokit.tmp";
const RENEWED_BYTES_MAX: usize = 4096;

/// Returns the path of `name` in `directory`.
pub fn join(directory: &str, name: &str) -> String {
    match directory {
        "" => name.to_owned(),
        _ if directory.ends_with('/') => format!("{directory}{name}"),
        _ => format!("{directory}/{name}"),
    }
}

/// Returns the directory and the name of a path; the inverse of [`join`].
pub fn split(path: &str) -> (&str, &str) {
    match path.rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None => (".", path),
    }
}

/// Replaces the content of the file `name` in `directory` with `bytes`, atomically and durably.
/// Works on any file system. Renaming blocks, so call this only while opening or from a maintenance
/// job.
///
/// # Errors
/// `OutOfSpace`: nothing was replaced, and it may be tried again. `Poisoned`: the file has its new
/// content, which a crash may undo. `Io`: the file has its old content.
pub async fn replace_file(fs: &dyn Fs, directory: &str, name: &str, bytes: Vec<u8>) -> Result<()> {
    let create = |temporary: &str, _: &str| fs.open(temporary, OpenMode::CreateNew);
    replace(fs, directory, name, TEMPORARY_SUFFIX, bytes, create, |_| ready(Ok(()))).await
}

/// As [`replace_file`], for an existing file. The new file keeps the old owner, group and mode, as
/// far as the process may set them. Its permissions are never wider than the old ones.
///
/// # Errors
/// `NotFound`; those of [`replace_file`].
pub async fn rewrite_file(fs: &dyn Fs, directory: &str, name: &str, bytes: Vec<u8>) -> Result<()> {
    let create = |temporary: &str, path: &str| fs.create_like(temporary, path);
    replace(fs, directory, name, REWRITE_SUFFIX, bytes, create, |_| ready(Ok(()))).await
}

/// Replaces a small file of a store by an equal one with another [identity](File::identity).
/// `announce` gets that identity before the new file has the name.
///
/// # Errors
/// Those of [`read_file`], of `announce` and of [`replace_file`].
pub async fn renew_file(
    fs: &dyn Fs,
    directory: &str,
    name: &str,
    announce: impl AsyncFnOnce(u64) -> Result<()>,
) -> Result<()> {
    let bytes = read_file(fs, &join(directory, name), RENEWED_BYTES_MAX).await?;
    let create = |temporary: &str, path: &str| fs.create_like(temporary, path);
    let before_rename = |file: Arc<dyn File>| async move { announce(file.identity()?).await };
    replace(fs, directory, name, TEMPORARY_SUFFIX, bytes, create, before_rename).await
}

/// Reads a file of at most `bytes_max` bytes.
///
/// # Errors
/// `NotFound`, `Io`; `InvalidArgument` if it is longer.
pub async fn read_file(fs: &dyn Fs, path: &str, bytes_max: usize) -> Result<Vec<u8>> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    match usize::try_from(len) {
        Ok(len) if len <= bytes_max => file.read_at(0, len).await,
        _ => Err(Error::invalid("fs.read", format!("{path} is longer than {bytes_max} bytes"))),
    }
}

async fn replace<F: Future<Output = Result<()>>>(
    fs: &dyn Fs,
    directory: &str,
    name: &str,
    suffix: &str,
    bytes: Vec<u8>,
    create: impl Fn(&str, &str) -> Result<Arc<dyn File>>,
    before_rename: impl FnOnce(Arc<dyn File>) -> F,
) -> Result<()> {
    let path = join(directory, name);
    let temporary = format!("{path}{suffix}");
    remove_if_present(fs, &temporary)?;
    let written = async {
        let file = create(&temporary, &path)?;
        file.write_at(0, bytes).await?;
        file.sync_all().await?;
        before_rename(file).await
    };
    if let Err(error) = written.await.and_then(|()| fs.rename(&temporary, &path)) {
        // The temporary file may occupy the missing space. If the removal fails too, the next open
        // removes the file.
        let _ = fs.remove_file(&temporary);
        return Err(error);
    }
    fs.sync_dir(directory).map_err(Error::into_poison)
}

/// Removes the temporary files of unfinished replacements from a directory. Returns their number.
///
/// # Errors
/// `NotFound` if there is no such directory, `Io`.
pub fn remove_temporary_files(fs: &dyn Fs, directory: &str) -> Result<usize> {
    let mut removed = 0;
    for entry in fs.list(directory)? {
        if !entry.is_dir && entry.name.ends_with(TEMPORARY_SUFFIX) {
            fs.remove_file(&join(directory, &entry.name))?;
            removed += 1;
        }
    }
    Ok(removed)
}

/// As [`remove_temporary_files`], only for the files with these names and for the identity. It is for
/// a store's directory, which may hold files of its user too.
///
/// # Errors
/// `NotFound` if there is no such directory, `Io`.
pub fn remove_temporaries_of(fs: &dyn Fs, directory: &str, names: &[&str]) -> Result<()> {
    let is_own = |name: &str| name == crate::identity::IDENTITY_FILE_NAME || names.contains(&name);
    for entry in fs.list(directory)? {
        if !entry.is_dir && entry.name.strip_suffix(TEMPORARY_SUFFIX).is_some_and(is_own) {
            fs.remove_file(&join(directory, &entry.name))?;
        }
    }
    Ok(())
}

/// Removes a file, if it exists. Blocks.
///
/// # Errors
/// `Io`.
pub fn remove_if_present(fs: &dyn Fs, path: &str) -> Result<()> {
    if fs.exists(path)? { fs.remove_file(path) } else { Ok(()) }
}

/// Creates a file in place of any that a failed attempt or a crash has left. Blocks.
///
/// # Errors
/// `Io`, `OutOfSpace`.
pub fn create_anew(fs: &dyn Fs, path: &str) -> Result<Arc<dyn File>> {
    remove_if_present(fs, path)?;
    fs.open(path, OpenMode::CreateNew)
}

/// Links a file. Returns `false` if it has to be copied instead. Blocks.
///
/// # Errors
/// `NotFound`, `OutOfSpace`.
pub fn try_link(fs: &dyn Fs, from: &str, to: &str) -> Result<bool> {
    match fs.hard_link(from, to) {
        // A link cannot cross devices. If anything else is wrong, the copy will report it.
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Io) => Ok(false),
        linked => linked.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{ErrorKind, block_on};

    use super::*;
    use crate::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};

    #[test]
    fn without_space_nothing_is_replaced_and_a_failure_after_the_renaming_is_poison() {
        let build = || {
            let machine = SimMachine::new(1);
            let fs = machine.fs();
            fs.create_dir_all("d").unwrap();
            block_on(replace_file(&fs, "d", "name", b"old".to_vec())).unwrap();
            machine
        };
        let content =
            |machine: &SimMachine| block_on(read_file(&machine.fs(), "d/name", 10)).unwrap();
        let mut answers = Vec::new();
        for number in 0.. {
            let mut machine = build();
            machine.set_faults(
                FaultPlan::new().at_io(machine.io_count() + number, FaultKind::NoSpace),
            );
            let replaced = block_on(replace_file(&machine.fs(), "d", "name", b"new".to_vec()));
            let Err(error) = replaced else { break };
            answers.push(error.kind());
            if error.kind() == ErrorKind::OutOfSpace {
                assert_eq!(machine.fs().list("d").unwrap().len(), 1, "its space is free again");
                assert_eq!(content(&machine), b"old", "step {number}");
                machine = machine.crash(CrashMode::KeepAll);
                assert_eq!(content(&machine), b"old", "step {number}");
                block_on(replace_file(&machine.fs(), "d", "name", b"new".to_vec())).unwrap();
            }
            assert_eq!(content(&machine), b"new");
        }
        let full = ErrorKind::OutOfSpace;
        assert_eq!(answers, [full, full, full, full, ErrorKind::Poisoned]);
    }
}
