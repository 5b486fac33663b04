//! The commands that belong to no single data type.

mod blocking;
mod databases;
mod kept_feeds;
pub mod keys;
mod metadata;
pub(crate) mod payloads;
pub mod sort;
pub mod watch;
