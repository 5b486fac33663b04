//! [`Error`]: the error of every operation.

use std::borrow::Cow;

use ferrokit_redis::streams::GroupRefusal;
use ferrokit_redis::{Refusal, RefusalKind};

use crate::reason::Reason;

/// `Result` with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The kind of an error, for callers that react to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The key holds a value of another type.
    WrongType,
    /// The value is no 64-bit integer, or is a counter of the other format: decimal or binary.
    NotAnInteger,
    /// The value is no number.
    NotAFloat,
    /// A counter would leave the range of 64 bits.
    Overflow,
    /// The result is infinite, or not a number.
    NotFinite,
    /// A string would become longer than the limit.
    TooLong,
    /// The operation needs a key that does not exist.
    NoSuchKey,
    /// There is no database with this number.
    NoSuchDatabase,
    /// The key is not one of those that the transaction was begun with.
    NotInTransaction,
    /// The store has its maximum number of watches.
    TooManyWatches,
    /// Any other refusal. [`Error::reason`] tells which.
    Refused,
    /// An error of the engine: see [`engine_error`](Error::engine_error).
    Engine(ferrokit_engine::ErrorKind),
    /// The stream has no consumer group of this name.
    NoSuchGroup,
    /// The [table](crate::table) was created with other types, or with another codec.
    TableTypeMismatch,
    /// A Rust value cannot be encoded, or stored data cannot be decoded as its type.
    Codec,
}

/// The error of an operation. Its text includes that of the cause. So it has no
/// [source](std::error::Error::source), which would repeat it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{cause}{}", gave_up(*attempts))]
pub struct Error {
    kind: ErrorKind,
    cause: Cause,
    attempts: Option<u32>,
}

#[derive(Debug, Clone, thiserror::Error)]
enum Cause {
    #[error("{0}")]
    Message(Cow<'static, str>),
    #[error("{1}")]
    Refusal(Reason, Cow<'static, str>),
    #[error("{0}")]
    Engine(ferrokit_engine::Error),
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<Cow<'static, str>>) -> Self {
        Self { kind, cause: Cause::Message(message.into()), attempts: None }
    }

    pub(crate) fn refused(reason: Reason, message: impl Into<Cow<'static, str>>) -> Self {
        let cause = Cause::Refusal(reason, message.into());
        Self { kind: ErrorKind::Refused, cause, attempts: None }
    }

    /// The kind of the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Why the operation was refused. `None` unless the kind is [`Refused`](ErrorKind::Refused).
    pub fn reason(&self) -> Option<Reason> {
        match self.cause {
            Cause::Refusal(reason, _) => Some(reason),
            Cause::Message(_) | Cause::Engine(_) => None,
        }
    }

    /// The engine's error with its sources, such as an I/O error. `None` if it is not from the
    /// engine.
    pub fn engine_error(&self) -> Option<&ferrokit_engine::Error> {
        match &self.cause {
            Cause::Engine(error) => Some(error),
            Cause::Message(_) | Cause::Refusal(..) => None,
        }
    }

    /// The first 32 bytes of the key that the engine's error is about. For a conflict that is a key
    /// which another writer has changed.
    pub fn key(&self) -> Option<&[u8]> {
        self.engine_error()?.key()
    }

    /// How often [`transact`](crate::Ferrokit::transact) ran its body, if it has given up.
    pub fn attempts(&self) -> Option<u32> {
        self.attempts
    }

    /// Whether the engine lacks a capability that the operation needs: ordered keys, checkpoints
    /// or a durability.
    pub fn is_unsupported(&self) -> bool {
        self.kind == ErrorKind::Engine(ferrokit_engine::ErrorKind::Unsupported)
    }

    /// Whether an [optimistic transaction](crate::optimistic) has lost a conflict or was too old. It
    /// had no effect, and may succeed if it is run again.
    pub fn is_retryable(&self) -> bool {
        // Not `Busy`: the engine contract allows such a write to have taken effect.
        self.kind == ErrorKind::Engine(ferrokit_engine::ErrorKind::Conflict)
    }

    /// Whether the store was closed.
    pub fn is_closed(&self) -> bool {
        self.kind == ErrorKind::Engine(ferrokit_engine::ErrorKind::Closed)
    }
}

pub(crate) fn unfinished() -> Error {
    Error::refused(Reason::OperationUnfinished, "an operation of the transaction did not finish")
}

/// The end of an error's text.
fn gave_up(attempts: Option<u32>) -> String {
    match attempts {
        Some(1) => "; gave up after 1 attempt".to_owned(),
        Some(attempts) => format!("; gave up after {attempts} attempts"),
        None => String::new(),
    }
}

impl ferrokit_transact::TxnError for Error {
    fn is_retryable(&self) -> bool {
        self.is_retryable()
    }

    fn after_attempts(self, attempts: u32) -> Self {
        Self { attempts: Some(attempts), ..self }
    }
}

/// The operations of errors that carry the refusal of a mutation through the engine.
pub(crate) const MUTATE_COLLECTION: &str = "mutate a collection";
pub(crate) const MUTATE_DECIMAL: &str = "mutate a decimal number";
pub(crate) const INCR_OTHER: &str = "increment what is no decimal integer";
pub(crate) const INCR_BEYOND: &str = "increment beyond 64 bits";

impl From<ferrokit_engine::Error> for Error {
    fn from(source: ferrokit_engine::Error) -> Self {
        let key = || source.key().unwrap_or_default().escape_ascii();
        match source.operation() {
            MUTATE_COLLECTION => return Refusal::WRONG_TYPE.into(),
            MUTATE_DECIMAL => {
                let message = format!(
                    "\"{}\" holds a decimal number, and `add` is for little-endian counters: use \
                     `incr_by` or `incr_at_commit`",
                    key()
                );
                return Self::new(ErrorKind::NotAnInteger, message);
            }
            INCR_OTHER => {
                let message = format!("\"{}\" holds no 64-bit integer in decimal digits", key());
                return Self::new(ErrorKind::NotAnInteger, message);
            }
            INCR_BEYOND => {
                let message = format!("\"{}\" would leave the range of 64 bits", key());
                return Self::new(ErrorKind::Overflow, message);
            }
            _ => {}
        }
        let kind = ErrorKind::Engine(source.kind());
        Self { kind, cause: Cause::Engine(source), attempts: None }
    }
}

/// Whether the text of a refusal begins with `code`.
pub(crate) fn has_code(refusal: &Refusal, code: &str) -> bool {
    matches!(refusal, Refusal::Text(text) if text.starts_with(code))
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let (kind, message) = match refusal.kind() {
            RefusalKind::WrongType => {
                (ErrorKind::WrongType, "the key holds a value of another type")
            }
            RefusalKind::NotAnInteger => {
                (ErrorKind::NotAnInteger, "the value is no 64-bit integer")
            }
            RefusalKind::NotAFloat => (ErrorKind::NotAFloat, "the value is no number"),
            RefusalKind::Overflow => {
                (ErrorKind::Overflow, "the counter would leave the range of 64 bits")
            }
            RefusalKind::NotFinite => {
                (ErrorKind::NotFinite, "the counter would become infinite, or no number")
            }
            RefusalKind::TooLong => {
                (ErrorKind::TooLong, "the string would become longer than the limit")
            }
            RefusalKind::NoSuchKey => (ErrorKind::NoSuchKey, "there is no such key"),
            RefusalKind::NoSuchDatabase => {
                (ErrorKind::NoSuchDatabase, "there is no database of that number")
            }
            _ if has_code(&refusal, "NOGROUP") => {
                (ErrorKind::NoSuchGroup, "there is no such consumer group")
            }
            _ if has_code(&refusal, &GroupRefusal::NO_STREAM.into_text()) => {
                (ErrorKind::NoSuchKey, "there is no such stream")
            }
            _ => {
                let reason = Reason::of(&refusal);
                return match refusal {
                    Refusal::Engine(error) => error.into(),
                    Refusal::Text(text) => Self::refused(reason, text),
                };
            }
        };
        Self::new(kind, message)
    }
}
