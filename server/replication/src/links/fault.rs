//! [`Fault`]: why a link has ended.

use std::fmt::{self, Display};
use std::io;

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_redis::Refusal;

use crate::state::succession::Objection;

pub(super) type Result<T, E = Fault> = std::result::Result<T, E>;

#[derive(Debug)]
pub(super) struct Fault {
    why: String,
    /// Another attempt would end in the same way, after all the work of a full sync.
    pub(super) is_final: bool,
    pub(super) lacks_room: bool,
}

impl Fault {
    pub(super) fn passing(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_final: false, lacks_room: false }
    }

    pub(super) fn lasting(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_final: true, lacks_room: false }
    }

    /// This fault, as that of a full sync beside the old data.
    pub(super) fn beside_old_data(self) -> Self {
        if !self.lacks_room {
            return self;
        }
        let why = format!(
            "there is no room for a full sync beside the old data, which are kept; free some space, \
             or set replica-drop-data-first yes ({self})"
        );
        Self { why, ..self }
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
        Self { why: error.to_string(), is_final, lacks_room: error.kind() == ErrorKind::OutOfSpace }
    }
}

impl From<Objection> for Fault {
    fn from(objection: Objection) -> Self {
        Self::passing(objection.to_string())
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
