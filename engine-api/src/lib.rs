//! The contract of ferrokit's storage engines.
//!
//! An engine implements [`KvEngine`] and [`KvRead`]. A frontend holds an `Arc<dyn KvEngine>`, and
//! does not know which engine it is. Further capabilities have traits of their own, which the
//! `as_*` methods return: [`Ordered`], [`Bulk`], [`Snapshots`], [`Checkpoint`], [`Changes`],
//! [`Transactions`]. [`Capabilities`] states them as data.
//!
//! | module | subject |
//! |---|---|
//! | [`engine`] | the traits [`KvRead`] and [`KvEngine`] |
//! | [`op`] | [`Op`], a result that is ready or pending |
//! | [`options`] | durability, completion, read and write options, [`CommitTicket`] |
//! | [`batch`] | [`WriteBatch`] |
//! | [`parts`], [`edit`], [`edit_batch`], [`deltas`] | reading and changing parts of values |
//! | [`write_behind`] | edits that are logged at once, and applied later |
//! | [`inventory`], [`eviction`] | data limits and eviction |
//! | [`expiries`], [`compaction`] | removing expired entries on time; freeing space on request |
//! | [`partitions`] | many small groups of keyspaces, and a view of one as an engine |
//! | [`fallback`] | operations that an engine can build from its others |
//! | [`ordered`], [`bulk`], [`snapshot`], [`checkpoint`], [`changes`], [`transaction`] | the extension traits |
//! | [`mutation`] | atomic operations of transactions |
//! | [`capabilities`], [`stats`] | what an engine can do, its limits and its figures |
//! | [`env`](mod@env) | clock, timer, randomness and threads |
//! | [`shrinking`](mod@shrinking) | marks writes that a full device should accept |
//! | [`damage`] | what damaged data costs, and how a sweep goes on past it |
//! | [`error`] | the one error type |
//! | [`ext`] | [`KvEngineExt`], convenience methods |
//! | [`url`] | [`EngineUrl`], the name of an engine with its options |
//!
//! The crate depends on no engine, no frontend, no file system and no async runtime.

#![forbid(unsafe_code)]

pub mod batch;
pub mod bulk;
pub mod capabilities;
pub mod changes;
pub mod checkpoint;
pub mod compaction;
pub mod damage;
pub mod deltas;
pub mod edit;
pub mod edit_batch;
pub mod engine;
pub mod entry;
pub mod env;
pub mod error;
pub mod eviction;
pub mod expiries;
pub mod ext;
pub mod fallback;
mod forward;
pub mod inventory;
pub mod mutation;
pub mod op;
pub mod options;
pub mod ordered;
pub mod partitions;
pub mod parts;
pub mod shrinking;
pub mod snapshot;
pub mod stats;
mod system_timer;
pub mod transaction;
pub mod url;
pub mod write_behind;

pub use batch::{BatchOp, WriteBatch};
pub use bulk::{Bulk, Ingest};
pub use capabilities::{Capabilities, Tier};
pub use changes::{Change, ChangeBatch, ChangeFeed, ChangePosition, Changes, LogHistory};
pub use checkpoint::{Checkpoint, CheckpointInfo};
pub use compaction::Compaction;
pub use damage::skipping_damage;
pub use deltas::{Delta, DeltaBatch, DeltaFeed};
pub use edit::{Edit, EditEffect, Splice, Splices};
pub use edit_batch::{EditBatch, EditBatches, KeyEdit, UpdateAt, UpdatedInPlace};
pub use engine::{EditValue, KvEngine, KvRead, SweepCursor, Swept};
pub use entry::{Entry, KeyspaceId, Sequence, UnixMillis, Update};
#[allow(deprecated, reason = "programs may still use it")]
pub use env::ExpiryClock;
pub use env::{Clock, Env, Random, Spawner, StoppableClock, Timer};
pub use error::{Advice, Error, ErrorKind, Result};
pub use eviction::{DataLimit, EvictionPolicy, Limited};
pub use expiries::{Expiries, ExpiryListener, ExpiryListeners, ExpirySummary};
pub use ext::KvEngineExt;
pub use inventory::{Candidate, Inventory, Usage, VisitCandidate};
pub use mutation::{Mutation, StampAt, Versionstamp};
pub use op::{Op, WaitsAlone, block_on, may_block};
pub use options::{
    CommitTicket, Completion, Durability, KeyspaceLen, ReadOptions, Seen, WriteOptions, Written,
};
pub use ordered::{Direction, KeyRange, Ordered, ScanLimits, Scanned};
pub use partitions::{PartitionId, PartitionLimits, PartitionView, Partitions};
pub use parts::{Offset, Parts, Span};
pub use shrinking::{is_shrinking, shrinking};
pub use snapshot::{Snapshot, Snapshots};
pub use stats::{Stat, Stats};
pub use transaction::{Isolation, Savepoint, Transaction, TransactionOptions, Transactions};
pub use url::{EngineUrl, UrlOption};
pub use write_behind::{BehindCache, WriteBehind};

// Only the benchmarks use it, and cargo would call it unused.
#[cfg(feature = "bench")]
use criterion as _;
