//! [`CommonOptions`]: the options of a URL that the registry handles for every engine.

use ferrokit_engine::{DataLimit, EngineUrl, Result};

use crate::read_only::ReadOnlyOptions;

/// The options that every engine takes.
pub(crate) struct CommonOptions {
    pub(crate) read_only: Option<ReadOnlyOptions>,
    pub(crate) limit: Option<DataLimit>,
}

impl CommonOptions {
    pub(crate) fn from_url(url: &EngineUrl) -> Result<Self> {
        Ok(Self { read_only: ReadOnlyOptions::from_url(url)?, limit: DataLimit::from_url(url)? })
    }
}
