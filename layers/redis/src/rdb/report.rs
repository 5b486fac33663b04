//! What loads and saves tell their caller.

use std::fmt::{self, Display, Formatter};

use ferrokit_protocol::refusal::Refusal;

use crate::layout::type_name::TypeName;

/// So many skipped keys are named, unless the options say otherwise.
pub(super) const LISTED_MAX: usize = 100;
/// Progress is told after so many bytes of the file.
pub(super) const PROGRESS_BYTES: u64 = 1 << 20;
/// A longer key is cut off in reports.
const SHOWN_KEY_BYTES_MAX: usize = 256;

/// How far a load or a save is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Progress {
    /// The bytes of the file so far.
    pub bytes: u64,
    /// The keys so far.
    pub keys: u64,
}

/// Why a file was not loaded or saved. An offset counts from the first byte of the RDB.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbError {
    /// The input or the output has failed.
    #[error("at offset {offset}: {error}")]
    Io {
        /// The bytes before the failure.
        offset: u64,
        /// The failure.
        error: std::io::Error,
    },
    /// The input does not begin like an RDB file.
    #[error("it is no RDB file: it begins with neither REDIS nor VALKEY and a version")]
    NotRdb,
    /// The file begins with this text, which names an unknown version.
    #[error("the format {0} is unknown; REDIS0001 to REDIS0014 and VALKEY080 can be read")]
    Version(String),
    /// The input ends before the file does.
    #[error("the file is cut off at offset {offset}")]
    Truncated {
        /// The length of the input.
        offset: u64,
    },
    /// The file breaks a rule of the format, or its checksum is wrong.
    #[error("the file is damaged at offset {offset}: {why}")]
    Damaged {
        /// Where the damage was noticed.
        offset: u64,
        /// What is wrong.
        why: String,
    },
    /// The format that was asked for cannot hold these keys.
    #[error("the format cannot hold {0}")]
    Unsupported(Skipped),
    /// The store has failed.
    #[error("{0}")]
    Store(#[from] Refusal),
}

impl From<ferrokit_engine::Error> for RdbError {
    fn from(error: ferrokit_engine::Error) -> Self {
        Self::Store(error.into())
    }
}

/// The keys that were left out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Skipped {
    /// How many there are.
    pub count: u64,
    /// The first ones.
    pub listed: Vec<SkippedKey>,
}

impl Skipped {
    pub(super) fn add(&mut self, database: u64, key: &[u8], reason: SkipReason, listed_max: usize) {
        self.count += 1;
        if self.listed.len() < listed_max {
            self.listed.push(SkippedKey::new(database, key, reason));
        }
    }
}

/// The count, and then one line for each listed key.
impl Display for Skipped {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}:", self.count, if self.count == 1 { "key" } else { "keys" })?;
        self.listed.iter().try_for_each(|key| write!(out, "\n  {key}"))?;
        match self.count.saturating_sub(self.listed.len() as u64) {
            0 => Ok(()),
            more => write!(out, "\n  and {more} more"),
        }
    }
}

/// A key that was left out.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedKey {
    /// The number of its database.
    pub database: u64,
    /// The key, up to 256 bytes.
    pub key: Vec<u8>,
    /// Why it was left out.
    pub reason: SkipReason,
}

impl SkippedKey {
    pub(crate) fn new(database: u64, key: &[u8], reason: SkipReason) -> Self {
        Self { database, key: key[..key.len().min(SHOWN_KEY_BYTES_MAX)].to_vec(), reason }
    }
}

impl Display for SkippedKey {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "database {}, key {}: {}", self.database, shown(&self.key), self.reason)
    }
}

/// A key in quotes, without control characters.
pub(super) fn shown(key: &[u8]) -> String {
    format!("\"{}\"", key[..key.len().min(SHOWN_KEY_BYTES_MAX)].escape_ascii())
}

/// Why a key was left out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SkipReason {
    /// The store has only so many databases.
    #[error("the store has only {0} databases")]
    NoSuchDatabase(u32),
    /// The key has more than so many bytes.
    #[error("the key is longer than the engine's limit of {0} bytes")]
    KeyTooLong(usize),
    /// The string, or an element, has more than so many bytes.
    #[error("a value is longer than the limit of {0} bytes")]
    ValueTooLong(usize),
    /// The value has this type of a module.
    #[error("it has the type '{0}' of a module")]
    Module(TypeName),
    /// The value is an array, which only the format of Redis 8.8 has.
    #[error("it is an array")]
    Array,
    /// The value is a hash with field expiries.
    #[error("fields of the hash have expiries")]
    FieldExpiries,
    /// The store or a module has refused the value with this text.
    #[error("{0}")]
    Refused(String),
    /// The value is a stream with parts that only the format of Redis 8.8 has.
    #[error("the stream has idempotent producers or released entries")]
    StreamAdditions,
}
