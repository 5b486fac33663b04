//! Tools for a tree that is not open. [`verify()`] reads all of it and reports damage, [`repair()`]
//! turns a damaged tree into one that opens, and [`dump()`] prints its content. The programs
//! `ferrokit` and `ferrokit-lsm` (feature `cli`) run them.
//!
//! | file | subject |
//! |---|---|
//! | `verify`, `repair`, `dump` | the tools |
//! | `rebuild` | a tree from its tables and its log, without a manifest |
//! | `bindings` | finds the keyspaces of partitions without a manifest |
//! | `table_reader` | reads a whole table, even a damaged one |
//! | `find_blocks` | finds the blocks of a table whose index is damaged |

mod bindings;
mod dump;
mod find_blocks;
mod rebuild;
mod repair;
mod table_reader;
#[cfg(test)]
mod tests;
mod verify;

pub use dump::{Dump, Line, dump};
pub use repair::{Repaired, repair};
pub use verify::{Verified, verify};

use std::io;

use ferrokit_engine::{Error, Result};
use ferrokit_primitives::sort;
use ferrokit_storage::{DirLock, Host};

use crate::tables::sst;

/// The ids of all tables in a directory, ascending.
fn table_ids(host: &Host, directory: &str) -> Result<Vec<u64>> {
    let entries = host.fs.list(directory)?;
    let mut ids: Vec<u64> = entries.iter().filter_map(|entry| sst::id_of(&entry.name)).collect();
    sort::ascending(&mut ids);
    Ok(ids)
}

/// Locks a tree, so that it is not opened while it is read. On a read-only file system, such as
/// that of a backup, this is neither possible nor necessary.
fn lock_to_read(host: &Host, directory: &str) -> Result<Option<Box<dyn DirLock>>> {
    match host.fs.lock_dir(directory) {
        Ok(lock) => Ok(Some(lock)),
        Err(error) if io_kind(&error) == Some(io::ErrorKind::ReadOnlyFilesystem) => Ok(None),
        Err(error) => Err(error),
    }
}

fn io_kind(error: &Error) -> Option<io::ErrorKind> {
    let source = std::error::Error::source(error)?;
    source.downcast_ref::<io::Error>().map(io::Error::kind)
}
