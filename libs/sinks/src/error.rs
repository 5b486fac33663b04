//! [`Error`]: why a sink does not open, or has not taken a batch.

use std::fmt;
use std::time::Duration;

/// Whether the messages are the cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The destination is away, busy or wrongly configured. The same messages may succeed later.
    Unavailable,
    /// The destination will never take this batch. It may take a part of it.
    Rejected,
}

/// A failure of a sink. Its text has no secret.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Error {
    /// Whether the messages are the cause.
    pub kind: ErrorKind,
    /// The pause that the destination has asked for.
    pub retry_after: Option<Duration>,
    /// The destination works, and only asks for fewer requests. A smaller batch would not help.
    pub is_throttled: bool,
    text: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self { kind, retry_after: None, is_throttled: false, text: text.into() }
    }

    pub(crate) fn unavailable(text: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, text)
    }

    pub(crate) fn throttled(text: impl Into<String>) -> Self {
        Self { is_throttled: true, ..Self::unavailable(text) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl std::error::Error for Error {}
