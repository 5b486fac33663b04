//! For programs that build a store from other sources than a store.

use ferrokit_engine::{EngineUrl, Result, Sequence};
use ferrokit_storage::Host;

use super::new_directory::NewDirectory;
use crate::open_layers;

/// Lets `build` make a closed store in the directory that it is given, and moves that store to
/// `path`, which must be absent or empty. Blocks.
///
/// After a failure `path` is as it was. After a crash it is empty, complete, or refused by
/// [`open`](crate::open).
///
/// # Errors
/// `InvalidArgument` if `path` is in use, `Io`, `OutOfSpace`; those of `build`.
pub fn fill_directory<T>(
    host: &Host,
    path: &str,
    build: impl FnOnce(&str) -> Result<T>,
) -> Result<T> {
    NewDirectory::fill(host, path, build).map(|(_, built)| built)
}

/// Makes the timestamps of a closed store's wrapper go on after `timestamp`, so that new
/// versionstamps sort after those in its entries. A store without a wrapper stays as it is. Blocks.
///
/// # Errors
/// Those of [`open`](crate::open), and of the engine's writes.
pub fn continue_timestamps(host: &Host, url: &EngineUrl, timestamp: Sequence) -> Result<()> {
    if url.wrapper().is_none() {
        return Ok(());
    }
    let opened = open_layers(host, url, None)?;
    let advanced = opened.wrapper.as_ref().map_or(Ok(()), |it| host.wait(it.advance_to(timestamp)));
    let closed = host.wait(opened.engine.close());
    advanced.and(closed)
}
