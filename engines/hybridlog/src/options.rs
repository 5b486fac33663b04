//! [`HybridLogOptions`]: the settings beside the [configuration](crate::HybridLogConfig).

use ferrokit_engine::{EngineUrl, Result};
use ferrokit_storage::Compression;

use crate::config::CODECS;

/// Further settings, for [`HybridLogEngine::open_with`](crate::HybridLogEngine::open_with).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct HybridLogOptions {
    /// `compression`: how pages on the local disk are compressed from now on, once the store has
    /// outgrown its memory. Pages of any codec can be read. The default is lz4.
    pub compression: Compression,
    /// `page_cache`: the most bytes of the files that the system can cache. In a store of more than
    /// four times as much, random reads may bypass that cache. By default they never do.
    pub page_cache_bytes: Option<u64>,
}

impl HybridLogOptions {
    /// Takes these options out of a URL. Call it before
    /// [`HybridLogConfig::from_url`](crate::HybridLogConfig::from_url), which refuses them.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown value.
    pub fn from_url(url: &EngineUrl) -> Result<Self> {
        if url.path().is_empty() {
            return Ok(Self::default());
        }
        let compression = url.take_choice("compression", &CODECS)?.unwrap_or_default();
        Ok(Self { compression, page_cache_bytes: url.take_bytes("page_cache")? })
    }
}
