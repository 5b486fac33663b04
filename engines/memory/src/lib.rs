//! The ordered in-memory engine: small and complete, and written to be obviously correct. The
//! conformance suite compares other engines with it. It also serves for data that may be lost.
//!
//! | module | subject |
//! |---|---|
//! | `config` | [`MemoryConfig`], also from an engine URL |
//! | `engine` | [`MemoryEngine`]: the engine contract |
//! | `state` | all state behind the one lock, and the function that applies all writes |
//! | `table` | the records of one keyspace, ordered, with their expiries |
//! | `edits`, `value` | edits, and values that change in place |
//! | `read` | point reads, scans and sweeps, for tables, snapshots and transactions |
//! | `snapshot`, `transaction`, `conflicts` | snapshots, optimistic transactions and their validation |
//! | `ingest` | ingestion of sorted entries |
//! | `changes` | the change log, kept while a feed is open |
//! | `checkpoint`, `recovery`, `format` | writing and loading a checkpoint; its bytes |
//!
//! # Thread-safety
//! One mutex guards all state, and visitors run under it. Snapshots share the ordered maps; the
//! first write after a snapshot copies the map. No other lock is taken under the state's lock. A
//! transaction's read set has a lock of its own, which is only taken alone.
//!
//! # Crash-safety
//! None: the strongest durability is [`Durability::Memory`](ferrokit_engine::Durability::Memory). A
//! checkpoint is complete, or refused.

#![forbid(unsafe_code)]

mod changes;
mod checkpoint;
mod config;
mod conflicts;
mod edits;
mod engine;
mod format;
mod ingest;
mod read;
mod recovery;
mod snapshot;
mod state;
mod table;
mod transaction;
mod url_options;
mod value;

pub use config::MemoryConfig;
pub use engine::MemoryEngine;
pub use url_options::URL_OPTIONS;
