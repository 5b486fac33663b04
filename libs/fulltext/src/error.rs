//! What can go wrong.

use std::io;

/// The result of an operation on an index.
pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation on an index failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The query is nested too deeply, has too many words or too long a pattern, or compares too
    /// many positions in one document.
    #[error("the text query is too complex")]
    TooComplex,
    /// Highlighting would make a text too long.
    #[error("the tags would add more than 64 MiB to a text")]
    TooManyTags,
    /// What was saved cannot be used. The index must be built again.
    #[error("the saved text index is damaged: {0}")]
    Damaged(&'static str),
    /// An index without a directory cannot be saved.
    #[error("the text index has no directory")]
    NoDirectory,
    /// A file could not be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Error {
    pub(crate) fn other(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Io(io::Error::other(error))
    }
}
