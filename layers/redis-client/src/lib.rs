//! A client of RESP2 and RESP3. The caller brings the stream, with its TLS and its time limits.
//!
//! | item | subject |
//! |---|---|
//! | [`Url`], [`Login`] | where a server is, and how to log in |
//! | [`push_request`], [`Requests`] | encode requests |
//! | [`Token`] | the parser, which neither copies nor allocates |
//! | [`Decoder`] | collects bytes, and gives out replies: as they are, or as a [`Value`] |
//! | [`Connection`], [`blocking::Connection`] | a stream with its decoder |

#![forbid(unsafe_code)]

pub mod blocking;
mod connection;
mod decoder;
mod request;
#[cfg(test)]
mod tests;
mod token;
mod url;
mod value;

pub use connection::{Connection, Stream, within};
pub use decoder::Decoder;
pub use request::{Login, Requests, push_count, push_request, push_word};
pub use token::{Fault, Token, parse_count, tokens};
pub use url::{Url, unescape};
pub use value::Value;
