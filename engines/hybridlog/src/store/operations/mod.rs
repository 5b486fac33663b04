//! The operations that run on the caller's thread.
//!
//! | module | subject |
//! |---|---|
//! | [`chain`] | finding a key's record in its hash chain; linking and unlinking records |
//! | [`read`], [`read_many`], [`prefetch`] | reading one key, or many; prefetching |
//! | [`parts`], [`edit`] | reading and changing parts of a value |
//! | [`write`](mod@write), [`update`], [`erase`] | put and delete; read-modify-write; tombstones |
//! | [`batch`] | writes that become visible together |
//! | [`in_place`] | updates of several keys with one record of the journal |
//! | [`behind`] | edits that are logged at once, and applied later |
//! | [`sweep`] | visiting all keys |
//! | [`key_lists`] | the lists of the keys of small keyspaces |
//! | [`long`] | values that are longer than a record |
//! | [`expiry`] | removing the expired keys that an operation meets |
//! | [`scratch`] | buffers that each thread reuses |
//!
//! # Inlining
//! The functions that find, read and write a record in memory are `inline(always)`. They return
//! structs of several words. A real call writes such a struct in pieces and reads it as a whole,
//! and that load waits for the store buffer.

pub(crate) mod batch;
pub(crate) mod behind;
pub(crate) mod chain;
mod edit;
mod erase;
pub(crate) mod expiry;
mod in_place;
mod key_lists;
pub(crate) mod long;
mod parts;
pub(crate) mod prefetch;
pub(crate) mod read;
mod read_many;
pub(crate) mod scratch;
pub(crate) mod sweep;
mod update;
pub(crate) mod write;
