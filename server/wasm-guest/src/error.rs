//! [`Error`]: an error reply.

use alloc::borrow::Cow;
use alloc::string::String;

/// The result of a command or a function.
pub type Result<T> = core::result::Result<T, Error>;

/// An error reply. Its text begins with a code, such as `ERR` or `WRONGTYPE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(pub(crate) Cow<'static, [u8]>);

impl Error {
    /// The text, with its code.
    pub fn text(&self) -> &[u8] {
        &self.0
    }
}

impl From<&'static str> for Error {
    fn from(text: &'static str) -> Self {
        Self(text.as_bytes().into())
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self(text.into_bytes().into())
    }
}
