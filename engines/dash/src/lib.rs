//! A hash table engine laid out for persistent memory: Dash extendible hashing.
//!
//! The design is that of Lu et al., "Dash: Scalable Hashing on Persistent Memory", VLDB 2020.
//! Readers take no lock. A lookup touches three places: the line of a bucket that holds the
//! fingerprints, one slot, and the record. A write is published by a single 8-byte store.
//!
//! | module | subject |
//! |---|---|
//! | `config` | [`DashConfig`]: the options |
//! | `engine` | [`DashEngine`]: the engine contract |
//! | `core` | table, keyspaces and clock together |
//! | `table` | directory, segments, buckets, locks, splits, recovery |
//! | `alloc` | allocation of space in the region |
//! | `record`, `hash`, `keyspaces` | the layout of a record, its place, and its keyspace |
//! | `edits`, `loans` | edits, and the readers that keep one from changing a value in place |
//! | `purger` | the background job that removes dead records |
//!
//! `docs/design.md` describes the layout byte by byte, and what survives a crash.

#![deny(unsafe_code)]

mod alloc;
mod config;
mod core;
mod edits;
mod engine;
mod hash;
mod keyspaces;
mod loans;
mod purger;
#[expect(unsafe_code, reason = "lends record bytes in place")]
mod raw;
mod record;
#[expect(unsafe_code, reason = "vector instructions")]
mod simd;
mod table;

pub use config::DashConfig;
pub use engine::DashEngine;
