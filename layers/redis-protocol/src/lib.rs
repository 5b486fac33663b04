//! The Redis protocol: requests are read by [`parse`](parse()), replies are written by [`Reply`].
//!
//! The parser is a pure function over bytes, so that it can be fuzzed alone. Neither half uses
//! sockets.
//!
//! The crate also has the texts that the protocol shares with the data model: error replies
//! ([`refusal`]) and numbers ([`integer`], [`score`]). [`slot_of`] gives the hash slot of a key.

#![forbid(unsafe_code)]

mod address;
mod arguments;
mod framing;
pub mod integer;
mod lookahead;
mod ordered_replies;
mod parse;
pub mod refusal;
mod remainder;
mod reply;
pub mod score;
mod slot;
mod values;
mod words;

pub use address::join_address;
pub use arguments::{Arguments, Command, OwnedCommand};
pub use framing::is_one_reply;
pub use integer::{parse_integer, push_integer};
pub use lookahead::Lookahead;
pub use ordered_replies::{OrderedReplies, ReplySegment};
pub use parse::{ParseLimits, Parsed, ProtocolError, parse, parse_within};
pub use remainder::Remainder;
pub use reply::{Protocol, Reply};
pub use slot::{SLOTS, Slot, SlotSet, slot_of};
pub use values::{Keyword, shown};
pub use words::split_line;
