//! The one call of heed that is `unsafe`.

use heed::{Env, EnvFlags, EnvOpenOptions};

/// Opens LMDB so that a commit reaches the page cache, and is not synced.
pub(crate) fn open_unsynced_lmdb(directory: &str) -> heed::Result<Env> {
    let flags = EnvFlags::NO_SYNC | EnvFlags::WRITE_MAP;
    // SAFETY: The directory is new and belongs to this process, which opens it once.
    unsafe { EnvOpenOptions::new().map_size(16 << 30).flags(flags).open(directory) }
}
