//! [`Fault`]: why a link has ended.

use std::fmt::{self, Display};
use std::io;

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_redis::Refusal;

pub(super) type Result<T, E = Fault> = std::result::Result<T, E>;

#[derive(Debug)]
pub(super) struct Fault {
    why: String,
    /// Another attempt would end in the same way, after all the work of a full sync.
    pub(super) is_final: bool,
}

impl Fault {
    pub(super) fn passing(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_final: false }
    }

    pub(super) fn lasting(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_final: true }
    }

    pub(super) fn out_of_turn() -> Self {
        Self::passing("the other side has sent a message out of turn")
    }
}

/// One line, because it may quote the other side, and INFO shows it.
impl Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.why.replace(char::is_control, " "))
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::passing(ferrokit_tls::with_advice(&error))
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        let is_final = matches!(
            error.kind(),
            ErrorKind::InvalidArgument | ErrorKind::Unsupported | ErrorKind::VersionTooNew
        );
        Self { why: error.to_string(), is_final }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Engine(error) => error.into(),
            Refusal::Text(why) => Self::lasting(why),
        }
    }
}
