//! The errors of this module. Clients match parts of their texts.

use std::fmt::Display;
use std::io;

use ferrokit_module::Refusal;
use ferrokit_module::engine::Error;

const SHOWN_BYTES_MAX: usize = 128;

pub(crate) const TIMEOUT: Refusal = Refusal::text("Timeout limit was reached");
pub(crate) const TOO_LARGE: Refusal =
    Refusal::text("ERR the query needs more than half of search-max-memory");
pub(crate) const DAMAGED: Refusal = Refusal::text("ERR the data of an index is damaged");

/// Makes a refusal as `format!` makes a string.
macro_rules! refusal {
    ($($arguments:tt)*) => { ferrokit_module::Refusal::Text(format!($($arguments)*).into()) };
}
pub(crate) use refusal;

/// The start of a client's bytes, for an error.
pub(crate) fn shown(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into_owned()
}

/// Clients look for either wording.
pub(crate) fn no_such_index(name: &str) -> Refusal {
    refusal!("Unknown index name: {}: no such index", shown(name))
}

pub(crate) fn unsupported(what: impl Display) -> Refusal {
    refusal!("ERR {what} is not supported")
}

pub(crate) fn of_io(error: io::Error) -> Refusal {
    Error::io("search", error).into()
}
