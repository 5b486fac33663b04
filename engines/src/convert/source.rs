//! Recognises and opens the store that a conversion or a dump reads.

use ferrokit_engine::{EngineUrl, ErrorKind, Result};
use ferrokit_storage::Host;
use ferrokit_storage::identity::Identity;

use super::refuse_unfinished;
use crate::directory::{holder, is_url, no_store};
use crate::read_only::ReadOnlyOptions;
use crate::{Opened, open_layers, parse_url};

/// Opens a store read-only, by its directory or its URL.
pub(crate) fn open(host: &Host, from: &str) -> Result<Opened> {
    if is_url(host, from) {
        return open_read_only(host, &parse_url(host, from)?);
    }
    let open_as = |layers: &str| {
        open_read_only(host, &EngineUrl::parse(&format!("{layers}:"))?.with_path(from)?)
    };
    let engine = engine_of_files(host, from)?;
    if let Some(identity) = Identity::read(&*host.fs, from)? {
        return open_as(&identity.to_string());
    }
    // Only the entries show a wrapper. Without it, its store is refused.
    open_as(engine).or_else(|error| match error.kind() {
        ErrorKind::InvalidArgument => open_as(&format!("mvcc+{engine}")).map_err(|_| error),
        _ => Err(error),
    })
}

/// Returns whether `from` is a directory of the engine and the wrapper that `target` names.
pub(super) fn is_store_of(host: &Host, from: &str, target: &EngineUrl) -> Result<bool> {
    if is_url(host, from) {
        return Ok(false);
    }
    let engine = engine_of_files(host, from)?;
    if let Some(identity) = Identity::read(&*host.fs, from)? {
        return Ok(identity == Identity::new(target.wrapper(), target.engine()));
    }
    if engine != target.engine() {
        return Ok(false);
    }
    // After any other failure, opening the copy of the files decides.
    let opened = open_read_only(host, &target.clone().with_path(from)?);
    Ok(!opened.is_err_and(|error| error.kind() == ErrorKind::InvalidArgument))
}

fn engine_of_files(host: &Host, directory: &str) -> Result<&'static str> {
    refuse_unfinished(host, directory)?;
    holder(host, directory)?.ok_or_else(|| no_store(directory))
}

fn open_read_only(host: &Host, url: &EngineUrl) -> Result<Opened> {
    open_layers(host, url, Some(ReadOnlyOptions::default()))
}
