//! [`Refusal`]: why a command was refused.

use std::borrow::Cow;

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_work::Stop;

/// `Result` of an operation.
pub type Result<T, E = Refusal> = std::result::Result<T, E>;

/// Why a command was refused, or failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Refusal {
    /// An error of the Redis protocol: the code, then the message.
    #[error("{0}")]
    Text(Cow<'static, str>),
    /// An error of the engine.
    #[error("{}", engine_error_text(.0))]
    Engine(Error),
}

impl Refusal {
    /// An engine has completed an update without calling its function.
    pub const NOT_LOOKED_AT: Self = Self::text("ERR the engine did not look at the key");
    /// The key holds a value of another type.
    pub const WRONG_TYPE: Self =
        Self::text("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// Unknown options, or options that exclude each other.
    pub const SYNTAX: Self = Self::text("ERR syntax error");
    /// Not a 64-bit integer.
    pub const NOT_AN_INTEGER: Self = Self::text("ERR value is not an integer or out of range");
    /// Not a number.
    pub const NOT_A_FLOAT: Self = Self::text("ERR value is not a valid float");
    /// The value of a hash's field is not a 64-bit integer.
    pub const FIELD_NOT_AN_INTEGER: Self = Self::text("ERR hash value is not an integer");
    /// The value of a hash's field is not a number.
    pub const FIELD_NOT_A_FLOAT: Self = Self::text("ERR hash value is not a float");
    /// There is no database with this number.
    pub const NO_SUCH_DATABASE: Self = Self::text("ERR DB index is out of range");
    /// The source of RENAME or a similar command does not exist.
    pub const NO_SUCH_KEY: Self = Self::text("ERR no such key");
    /// A string would become longer than the limit.
    pub const TOO_LONG: Self =
        Self::text("ERR string exceeds maximum allowed size (proto-max-bulk-len)");

    /// The result of INCRBY or a similar command does not fit into 64 bits.
    pub const OVERFLOW: Self = Self::text("ERR increment or decrement would overflow");
    /// The result of INCRBYFLOAT is not a finite number.
    pub const NOT_FINITE: Self = Self::text("ERR increment would produce NaN or Infinity");
    /// The server does not have its data yet.
    pub const LOADING: Self = Self::text("LOADING Redis is loading the dataset in memory");

    /// The kind of the refusal, for callers that react to it.
    pub fn kind(&self) -> RefusalKind {
        let Self::Text(text) = self else { return RefusalKind::Engine };
        let is = |known: &Self| matches!(known, Self::Text(known) if known == text);
        let known = RefusalKind::KNOWN.iter().find(|(refusal, _)| is(refusal));
        known.map_or(RefusalKind::Other, |(_, kind)| *kind)
    }

    /// Whether stored data are [damaged](ferrokit_engine::damage). Other keys are not affected.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Engine(error) if error.kind() == ErrorKind::Corruption)
    }

    /// A refusal with this text, which begins with the code.
    pub const fn text(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }

    /// Whether the write that has ended in this refusal may have taken effect all the same.
    pub fn may_have_written(&self) -> bool {
        let Self::Engine(error) = self else { return false };
        !matches!(
            error.kind(),
            ErrorKind::OutOfSpace
                | ErrorKind::InvalidArgument
                | ErrorKind::Busy
                | ErrorKind::Unsupported
        )
    }

    /// A wrong number of arguments for a command.
    pub fn wrong_arity(name: &str) -> Self {
        Self::Text(format!("ERR wrong number of arguments for '{name}' command").into())
    }

    /// The engine's error, or the text as an invalid argument of `operation`.
    pub fn into_error(self, operation: &'static str) -> Error {
        match self {
            Self::Engine(error) => error,
            Self::Text(why) => Error::invalid(operation, why),
        }
    }

    /// The text that a client gets.
    pub fn into_text(self) -> Cow<'static, str> {
        match self {
            Self::Text(text) => text,
            Self::Engine(error) => engine_error_text(&error).into(),
        }
    }
}

impl From<Stop> for Refusal {
    fn from(stop: Stop) -> Self {
        Self::text(stop.0)
    }
}

/// The kind of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RefusalKind {
    /// [`Refusal::WRONG_TYPE`].
    WrongType,
    /// [`Refusal::SYNTAX`].
    Syntax,
    /// [`Refusal::NOT_AN_INTEGER`].
    NotAnInteger,
    /// [`Refusal::NOT_A_FLOAT`].
    NotAFloat,
    /// [`Refusal::OVERFLOW`].
    Overflow,
    /// [`Refusal::NOT_FINITE`].
    NotFinite,
    /// [`Refusal::TOO_LONG`].
    TooLong,
    /// [`Refusal::NO_SUCH_KEY`].
    NoSuchKey,
    /// [`Refusal::NO_SUCH_DATABASE`].
    NoSuchDatabase,
    /// Any other refusal with a text.
    Other,
    /// An error of the engine.
    Engine,
}

impl RefusalKind {
    const KNOWN: &[(Refusal, Self)] = &[
        (Refusal::WRONG_TYPE, Self::WrongType),
        (Refusal::SYNTAX, Self::Syntax),
        (Refusal::NOT_AN_INTEGER, Self::NotAnInteger),
        (Refusal::NOT_A_FLOAT, Self::NotAFloat),
        (Refusal::FIELD_NOT_AN_INTEGER, Self::NotAnInteger),
        (Refusal::FIELD_NOT_A_FLOAT, Self::NotAFloat),
        (Refusal::OVERFLOW, Self::Overflow),
        (Refusal::NOT_FINITE, Self::NotFinite),
        (Refusal::TOO_LONG, Self::TooLong),
        (Refusal::NO_SUCH_KEY, Self::NoSuchKey),
        (Refusal::NO_SUCH_DATABASE, Self::NoSuchDatabase),
    ];
}

// Not derived, because that would make the error a source, which the text already includes.
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::Engine(error)
    }
}

/// Returns `None` for a read that has met damage, so that work on many keys can go on.
///
/// # Errors
/// Any other error of `read`.
#[inline]
pub fn unless_damaged<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(refusal) if refusal.is_damage() => Ok(None),
        read => read.map(Some),
    }
}

const DEVICE_FULL: &str = "MISCONF There is no space left on the device that the data is on: \
    commands that may modify the data are refused until there is. The server's log says more.";

/// Whether the device that holds the data is full. An engine's own limit does not count.
pub fn is_device_full(error: &Error) -> bool {
    let first: &(dyn std::error::Error + 'static) = error;
    let mut sources = std::iter::successors(Some(first), |error| error.source());
    error.kind() == ErrorKind::OutOfSpace && sources.any(|it| it.is::<std::io::Error>())
}

/// An engine's error as a client sees it.
pub fn engine_error_text(error: &Error) -> String {
    if is_device_full(error) {
        return DEVICE_FULL.to_owned();
    }
    let code = match error.kind() {
        ErrorKind::Poisoned | ErrorKind::Corruption | ErrorKind::Io => "MISCONF",
        // The engine's own limit, such as its memory budget.
        ErrorKind::OutOfSpace => "OOM",
        ErrorKind::Busy | ErrorKind::Conflict => "TRYAGAIN",
        _ => "ERR",
    };
    format!("{code} {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_known_by_its_words() {
        for (refusal, kind) in RefusalKind::KNOWN {
            assert_eq!(refusal.kind(), *kind, "{refusal}");
        }
        assert_eq!(Refusal::text("ERR of another kind").kind(), RefusalKind::Other);
        let failed = Refusal::from(Error::invalid("put", "too long"));
        assert_eq!(failed.kind(), RefusalKind::Engine);
    }

    #[test]
    fn a_full_device_is_not_reported_as_oom_and_reveals_no_paths() {
        let full = || std::io::Error::from(std::io::ErrorKind::StorageFull);
        let error = Error::io("file.write", full()).with_file("/srv/data/log");
        let text = engine_error_text(&error);
        assert!(text.starts_with("MISCONF There is no space left on the device"), "{text}");
        assert!(!text.contains("/srv"), "{text}");
        let within = Error::new(ErrorKind::OutOfSpace, "put", "the flush").with_source(error);
        assert!(is_device_full(&within));
        let limit = Error::new(ErrorKind::OutOfSpace, "put", "the budget is used up");
        assert!(engine_error_text(&limit).starts_with("OOM "));
        assert!(!is_device_full(&Error::io("put", full()).into_poison()));
    }
}
