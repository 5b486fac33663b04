//! [`Error`]: why a tool, or one of its commands, has failed.

use std::{fmt, io};

use crate::escape;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// The messages may quote a server. They are escaped when they are displayed.
#[derive(Debug)]
pub(crate) enum Error {
    /// The arguments or the line that the user has given are wrong.
    Usage(String),
    /// A connection could not be made, or is of no more use.
    Connection(String),
    /// A file cannot be read, or the server refuses its contents.
    Data(String),
    /// The user has pressed Ctrl-C.
    Interrupted,
    /// The standard input or output has failed.
    Terminal(io::Error),
}

impl Error {
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(message) | Self::Connection(message) | Self::Data(message) => {
                out.write_str(&escape::text(message.as_bytes()))
            }
            Self::Interrupted => out.write_str("interrupted"),
            Self::Terminal(error) => write!(out, "cannot use the input or output: {error}"),
        }
    }
}

impl std::error::Error for Error {}
