//! The Redis protocol: requests are read by [`parse`](parse()), replies are written by [`Reply`].
//!
//! The parser is a pure function over bytes, so that it can be fuzzed alone. Neither half uses
//! sockets.

mod arguments;
mod lookahead;
mod parse;
mod reply;
mod words;

pub use arguments::{Arguments, Command, OwnedCommand};
pub use ferrokit_redis::integer::{parse_integer, push_integer};
pub(crate) use lookahead::Lookahead;
pub use parse::{ParseLimits, Parsed, ProtocolError, parse, parse_within};
pub use reply::{Protocol, Reply};
pub(crate) use words::split_line;
