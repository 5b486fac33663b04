//! [`Schema`]: the stored names of a table's types.
//!
//! ```text
//! schema = format (1) | key type (UTF-8) | 0xFF | value type (UTF-8)
//! ```

use bytes::Bytes;

use crate::{EngineError, EngineErrorKind, Error, ErrorKind, Result};

const FORMAT: u8 = 1;
/// No UTF-8 text has this byte.
const SEPARATOR: u8 = 0xFF;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Schema(pub(super) Bytes);

impl Schema {
    pub(crate) fn new(key_type: &str, value_type: &str) -> Self {
        Self([&[FORMAT], key_type.as_bytes(), &[SEPARATOR], value_type.as_bytes()].concat().into())
    }

    /// Returns the key type and the value type of the table `name`.
    pub(crate) fn types(&self, name: &[u8]) -> Result<(&str, &str)> {
        let error = |kind, why: &'static str| EngineError::new(kind, "table", why).with_key(name);
        if self.0.first().is_some_and(|format| *format > FORMAT) {
            let why = "a later version has written this table";
            return Err(error(EngineErrorKind::VersionTooNew, why).into());
        }
        let names = self.0.strip_prefix(&[FORMAT]).unwrap_or_default();
        let mut names = names.splitn(2, |byte| *byte == SEPARATOR).map(str::from_utf8);
        match (names.next(), names.next()) {
            (Some(Ok(key_type)), Some(Ok(value_type))) => Ok((key_type, value_type)),
            _ => Err(error(EngineErrorKind::Corruption, "the table's types are damaged").into()),
        }
    }

    pub(super) fn check(&self, name: &[u8], expected: &Self) -> Result<()> {
        if self == expected {
            return Ok(());
        }
        let (key_type, value_type) = self.types(name)?;
        let (expected_key, expected_value) = expected.types(name)?;
        let message = format!(
            "the table \"{}\" maps {key_type} to {value_type}, but was opened as a map from \
             {expected_key} to {expected_value}",
            String::from_utf8_lossy(name)
        );
        Err(Error::new(ErrorKind::TableTypeMismatch, message))
    }
}
