//! Versions, snapshots and transactions over any ferrokit engine.
//!
//! [`Mvcc`] wraps an engine, ordered or not, and is an engine itself. The newest version of a key
//! is stored at the key, so a point read is one read of the inner engine. Older versions lie in a
//! keyspace of their own, linked from newest to oldest. They exist only while a snapshot or
//! transaction needs them.
//!
//! [`Snapshots`](ferrokit_engine::Snapshots) are consistent views.
//! [`Transactions`](ferrokit_engine::Transactions) are optimistic, with snapshot isolation or
//! serializable: the first committer wins.
//!
//! | module | subject |
//! |---|---|
//! | `record` | the stored bytes: headers, keys of older versions, meta entries |
//! | `oracle` | timestamps of commits, open views, the watermark |
//! | `operation_lock`, `stripes`, `wait_list` | locks that are held across waits |
//! | `keyspaces` | which physical keyspace holds which keyspace: clear and swap |
//! | `commit`, `garbage` | the write path, and the removal of versions |
//! | `edits` | partial reads and edits, which pass on to the inner engine |
//! | `inventory` | the usage and the keys, for a data limit |
//! | `core` | the shared state, and commits that outlive their callers |
//! | `engine`, `view`, `transaction` | the traits of the engine contract |
//!
//! `docs/design.md` describes the stored bytes, the invariants, and what survives a crash.

#![forbid(unsafe_code)]

mod commit;
mod core;
mod edits;
mod engine;
mod garbage;
mod inventory;
mod keyspaces;
mod operation_lock;
mod options;
mod oracle;
mod record;
mod stripes;
mod transaction;
mod view;
mod wait_list;

pub use engine::Mvcc;
pub use keyspaces::holds_versions;
pub use options::MvccOptions;
