//! [`LogMapConfig`]: the engine's options, and how they are read from a URL.

use ferrokit_engine::{EngineUrl, Result};

/// How a [`LogMapEngine`](crate::LogMapEngine) is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogMapConfig {
    /// The directory that holds the engine's files.
    pub directory: String,
    /// The size of a log segment file. The log is rewritten when it is longer than twice the live
    /// data plus two segments.
    pub log_segment_bytes: u64,
}

impl LogMapConfig {
    /// Returns the default options for an engine in `directory`.
    pub fn new(directory: impl Into<String>) -> Self {
        Self { directory: directory.into(), log_segment_bytes: 64 << 20 }
    }

    /// Reads the options from a URL: `logmap:DIRECTORY`, with the option `log_segment` (a size).
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown option or a malformed size.
    pub fn from_url(url: &EngineUrl) -> Result<Self> {
        let mut config = Self::new(url.path());
        if let Some(bytes) = url.take_bytes("log_segment")? {
            config.log_segment_bytes = bytes;
        }
        url.finish()?;
        Ok(config)
    }
}
