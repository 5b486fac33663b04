//! [`Error`]: why a model has returned no vectors.

use std::fmt::{self, Display};
use std::time::Duration;

/// Why a model has returned no vectors, or cannot be opened.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// What may help.
    pub kind: ErrorKind,
    /// How long the endpoint wants to be left alone.
    pub retry_after: Option<Duration>,
    /// The endpoint works, and only asks for fewer requests. Fewer texts would not help.
    pub is_throttled: bool,
    message: String,
}

/// What may help after an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Fewer or other texts.
    Rejected,
    /// Other texts, or another attempt. The model has failed, and does not say whether a text is
    /// the cause.
    Unexplained,
    /// Another attempt, soon.
    Passing,
    /// An operator, for example with a new key.
    Lasting,
}

impl Error {
    /// An error with a message for users.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, retry_after: None, is_throttled: false, message: message.to_string() }
    }

    pub(crate) fn lasting(message: impl Display) -> Self {
        Self::new(ErrorKind::Lasting, message)
    }
}

impl Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
