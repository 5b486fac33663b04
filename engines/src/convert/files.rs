//! Restores a checkpoint into its own engine, by copying its files.

use ferrokit_engine::{ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Host, LOCK_FILE_NAME, OpenMode};

use super::new_directory::NewDirectory;
use super::refuse_nested;

const COPY_BYTES: usize = 1 << 20;

pub(super) fn restore(host: &Host, from: &str, to: &str) -> Result<NewDirectory> {
    refuse_nested(host, from, to)?;
    // The files of a store that is being written do not fit together.
    let _lock = match host.fs.lock_dir_shared(from) {
        Err(error) if error.kind() == ErrorKind::Unsupported => None,
        lock => Some(lock?),
    };
    let copy = |staging: &str| for_each_file(host, from, staging, copy_file);
    NewDirectory::fill(host, to, copy).map(|(directory, ())| directory)
}

/// Gives `to` the subdirectories of `from`, and calls `transfer` with both paths of each file but
/// the lock. The new names are durable on return.
pub(super) fn for_each_file(
    host: &Host,
    from: &str,
    to: &str,
    transfer: fn(&Host, &str, &str) -> Result<()>,
) -> Result<()> {
    let mut directories = vec![(from.to_owned(), to.to_owned())];
    while let Some((from, to)) = directories.pop() {
        host.fs.create_dir_all(&to)?;
        for entry in host.fs.list(&from)? {
            let source = join(&from, &entry.name);
            let target = join(&to, &entry.name);
            if entry.is_dir {
                directories.push((source, target));
            } else if entry.name != LOCK_FILE_NAME {
                transfer(host, &source, &target)?;
            }
        }
        host.fs.sync_dir(&to)?;
    }
    Ok(())
}

fn copy_file(host: &Host, from: &str, to: &str) -> Result<()> {
    let source = host.fs.open(from, OpenMode::Read)?;
    let target = host.fs.open(to, OpenMode::CreateNew)?;
    let bytes = source.len()?;
    for at in (0..bytes).step_by(COPY_BYTES) {
        let len = usize::try_from(bytes - at).unwrap_or(COPY_BYTES).min(COPY_BYTES);
        let part = host.wait(source.read_at(at, len))?;
        host.wait(target.write_at(at, part))?;
    }
    host.wait(target.sync_all())
}
