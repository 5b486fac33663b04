//! Commands on strings: GET, SET and others.

mod bounded;
mod commands;
pub(crate) mod compared;
pub(crate) mod parts;

use ferrokit_engine::{Entry, UnixMillis};
use ferrokit_protocol::refusal::{Refusal, Result};

pub use self::bounded::{BoundedIncrement, Incremented};
pub use self::parts::range as byte_range;
pub use crate::db::{STREAMED_BYTES_MIN, StringReader};
use crate::layout::value::Value;
pub use crate::write_path::{Condition, Expiry};

/// The options of SET.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SetOptions {
    /// The condition for writing.
    pub condition: Condition,
    /// The new expiry.
    pub expiry: Expiry,
    /// Whether the caller wants the previous value, which must then be a string.
    pub gets: bool,
}

/// The decision of an edit, with its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit<T> {
    /// The key stays as it is.
    Keep(T),
    /// The key gets the written bytes as its value, and keeps its expiry.
    Put(T),
    /// The key is removed.
    Delete(T),
}

/// The string that a key holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StringEntry<'a> {
    /// Its bytes.
    pub bytes: &'a [u8],
    /// When it expires, if ever.
    pub expire_at: Option<UnixMillis>,
}

impl<'a> StringEntry<'a> {
    /// The string of an entry.
    ///
    /// # Errors
    /// [`Refusal::WRONG_TYPE`].
    #[inline]
    pub fn of(entry: Entry<'a>) -> Result<Self> {
        let bytes = Value::decode(entry.value).as_string().ok_or(Refusal::WRONG_TYPE)?;
        Ok(Self { bytes, expire_at: entry.expire_at })
    }
}

/// The decision of a rewrite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rewrite {
    /// The key stays as it is.
    Keep,
    /// The key gets the written bytes as its value, with this expiry.
    Put(Expiry),
    /// The key is removed.
    Delete,
}
