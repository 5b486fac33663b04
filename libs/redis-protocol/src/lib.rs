//! The Redis protocol: requests are read by [`parse`](parse()), replies are written by [`Reply`].
//!
//! The parser is a pure function over bytes, so that it can be fuzzed alone. Neither half uses
//! sockets.

#![forbid(unsafe_code)]

mod arguments;
mod framing;
mod lookahead;
mod ordered_replies;
mod parse;
mod reply;
mod values;
mod words;

pub use arguments::{Arguments, Command, OwnedCommand};
pub use ferrokit_redis::integer::{parse_integer, push_integer};
pub use framing::is_one_reply;
pub use lookahead::Lookahead;
pub use ordered_replies::{OrderedReplies, ReplySegment};
pub use parse::{ParseLimits, Parsed, ProtocolError, parse, parse_within};
pub use reply::{Protocol, Reply};
pub use values::shown;
pub use words::split_line;
