//! Checks a store that is not open, with the check of its engine.

use std::fmt;

use ferrokit_engine::{EngineUrl, Error, Result};
use ferrokit_storage::Host;
use ferrokit_storage::identity::{Identity, other};

use crate::convert::refuse_unfinished;
use crate::directory::{holder, is_url, no_store};
use crate::parse_url;

/// What [`verify`] found. It displays as the engine's report.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Verified {
    /// The damage, with file and offset. Empty if the store is sound.
    pub damage: Vec<Error>,
    report: String,
}

impl fmt::Display for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.report)
    }
}

/// Reads every byte of a store or a checkpoint of `dash`, `hybridlog` or `lsm`, and changes nothing.
/// `store` is its directory, or its URL if it needs options. Blocks.
///
/// # Errors
/// `Locked` if the store is open, `NotFound` if there is none, `InvalidArgument` if the URL names
/// another engine, `Unsupported` for an engine without a check. Damage is in the result.
pub fn verify(host: &Host, store: &str) -> Result<Verified> {
    let given = is_url(host, store).then(|| parse_url(host, store)).transpose()?;
    let directory = given.as_ref().map_or(store, EngineUrl::path);
    let found = identity_of(host, directory)?;
    let url = match given {
        Some(url) if url.engine() != found.engine() => return Err(other(&found, url.path())),
        Some(url) => url,
        None => EngineUrl::parse(&format!("{}:", found.engine()))?.with_path(store)?,
    };
    match url.engine() {
        #[cfg(feature = "dash")]
        "dash" => {
            let config = ferrokit_dash::PoolConfig::from_url(&url)?;
            let verified = ferrokit_dash::tools::verify(host, &config)?;
            Ok(Verified { report: verified.to_string(), damage: verified.damage })
        }
        #[cfg(feature = "hybridlog")]
        "hybridlog" => {
            let config = ferrokit_hybridlog::HybridLogConfig::from_url(&url)?;
            let verified = ferrokit_hybridlog::tools::verify(host, &config)?;
            Ok(Verified { report: verified.to_string(), damage: verified.damage })
        }
        #[cfg(feature = "lsm")]
        "lsm" => {
            let config = ferrokit_lsm::LsmConfig::from_url(&url)?;
            let verified = ferrokit_lsm::tools::verify(host, &config.directory)?;
            Ok(Verified { report: verified.to_string(), damage: verified.damage })
        }
        engine => Err(Error::unsupported("verify", format!("there is no check for {engine}"))),
    }
}

fn identity_of(host: &Host, directory: &str) -> Result<Identity> {
    refuse_unfinished(host, directory)?;
    let engine = holder(host, directory)?.ok_or_else(|| no_store(directory))?;
    Ok(Identity::read(&*host.fs, directory)?.unwrap_or_else(|| Identity::new(None, engine)))
}
