//! A durable, ordered key-value engine: a log-structured merge-tree (O'Neil et al., 1996) that
//! implements ferrokit's engine API.
//!
//! **A write** is appended to the log and inserted into the memtable. A full memtable is sealed and
//! flushed into a table on level 0. Compactions merge the tables of a level into the next one.
//!
//! **A read** searches the memtables, then the tables, from newer to older data. Every version of a
//! key has a sequence, and a reader sees the versions up to its own. A snapshot keeps the sequence
//! at which it was taken.
//!
//! `docs/design.md` describes the mechanisms, the file formats and recovery.
//!
//! The code lies in *rooms*. A room uses only those above it in this table, and a test keeps it so.
//!
//! | room | subject |
//! |---|---|
//! | [`config`] | the options |
//! | `records` | keys, range deletes and log records, and their encoding |
//! | `memory` | the memory budget, and pages from the system |
//! | `memtable` | the newest versions, by key |
//! | `cache` | cached blocks and long values |
//! | `tables` | table files, the value log, and how their blocks are fetched |
//! | `manifest` | the durable record of which tables make up the tree |
//! | `lookup` | the view of a reader; point lookups and scans in it |
//! | `tree` | the shared state and its locks; admission and commit of a write |
//! | `operations` | the reads, writes and snapshots of the engine API; expiry |
//! | `output` | how a job writes tables, and which versions it drops |
//! | `compaction` | which tables are merged, and when |
//! | `maintenance` | the jobs and their state; flushes, ingests, checkpoints |
//! | `engine` | the engine API, recovery, the change feed, statistics |
//! | [`tools`] | verify, repair and dump |
//! | [`fuzzing`] | entry points for fuzz targets |

#![deny(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod cache;
mod compaction;
pub mod config;
mod engine;
pub mod fuzzing;
mod lookup;
mod maintenance;
mod manifest;
mod memory;
mod memtable;
mod operations;
mod output;
mod records;
mod tables;
pub mod tools;
mod tree;

pub use config::{CompactionStyle, FilterKind, LsmConfig, URL_OPTIONS};
pub use engine::LsmEngine;
