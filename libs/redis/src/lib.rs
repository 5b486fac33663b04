//! The semantics of Redis over any ferrokit engine, for every frontend. The crate has no sockets
//! and no async runtime, and parses no requests.
//!
//! | module | subject |
//! |---|---|
//! | [`store`] | [`Store`]: an engine with databases, locks, watches and an observer |
//! | [`db`] | [`Db`]: one caller's view of one database, and the basic operations |
//! | [`commit`] | the one write path, and [`CommitHook`](commit::CommitHook) for secondary indexes |
//! | [`follow`] | [`Follower`](follow::Follower): the changed keys, for an index that is derived from them |
//! | [`records`], `attached` | what a module keeps in a store beside keys, and in memory |
//! | [`keyspaces`] | what each keyspace of the engine holds |
//! | [`strings`], [`compared`], `set_many`, [`keys`], `bitmaps`, `hyperloglog_commands`, `dump_commands`, `databases` | the commands, as methods of [`Db`] |
//! | [`lists`], [`hashes`], [`sets`], [`sorted_sets`], [`geo`], [`streams`], [`sort`] | the commands on collections |
//! | `set_inputs` | the sets of a union, an intersection or a difference, read in batches |
//! | `collection` | how collections are stored: heads, pages, tables and trees |
//! | [`waiters`] | [`Waiter`]: the queues of blocking commands |
//! | `encoding_limits` | [`EncodingLimit`]: the `*-max-*` parameters |
//! | `parts`, `string_parts` | reads and edits of parts of values, and of strings |
//! | [`paged_strings`] | long strings that lie outside their key |
//! | [`rewrite`] | atomic changes of a string by a caller's own function |
//! | [`read_ahead`] | reads the pages of a write before it locks its key |
//! | `read_many` | consistent reads of several keys |
//! | `scan_cursors` | SCAN, with cursors that stay valid |
//! | [`transaction`], `overlay` | [`Transaction`]: atomic changes of several keys |
//! | [`optimistic`] | commands inside an optimistic transaction of the engine |
//! | [`watch`] | [`WatchList`]: the keys that a client watches |
//! | `stripes`, `claims` | the locks of keys: of one key for a write, of several for a transaction |
//! | `swap_seqlock` | hides the steps of a commit that swaps databases from readers |
//! | `named_locks`, `key_name` | which claim holds which keys of a stripe |
//! | [`replica`] | a store that changes only as its primary says |
//! | [`transfer`] | moves keys to another store while they are in use |
//! | [`events`] | [`Observer`]: receives notifications about keys |
//! | [`expiry`] | the cycle that finds expired keys |
//! | [`eviction`] | which key goes first when the data limit is reached |
//! | [`access`] | when and how often keys were accessed |
//! | [`pace`] | pauses long work, so that other tasks of the thread can run |
//! | [`value`] | [`Value`]: the stored form of a Redis value |
//! | [`types`] | [`ValueType`](types::ValueType): the types that modules define |
//! | [`refusal`] | [`Refusal`]: why a command was refused |
//! | [`bits`] | strings as arrays of bits |
//! | [`dump`] | the payloads of DUMP and RESTORE |
//! | [`rdb`] | loads and saves the RDB files of Redis and Valkey |
//! | [`hyperloglog`] | HyperLogLog in the format of Redis |
//! | [`lcs`] | the longest common subsequence |
//! | [`decimal`], [`integer`], [`score`], [`glob`] | numbers and patterns in the syntax of Redis |

#![forbid(unsafe_code)]

pub mod access;
mod attached;
mod bitmaps;
pub mod bits;
mod bulk;
mod claims;
mod collection;
pub mod commit;
pub mod compared;
mod databases;
pub mod db;
pub mod decimal;
pub mod dump;
mod dump_commands;
mod encoding_limits;
pub mod events;
pub mod eviction;
pub mod expiry;
pub mod follow;
pub mod geo;
pub mod glob;
pub mod hashes;
pub mod hyperloglog;
mod hyperloglog_commands;
mod key_name;
pub mod keys;
pub mod keyspaces;
pub mod lcs;
pub mod lists;
mod named_locks;
pub mod optimistic;
mod overlay;
pub mod pace;
pub mod paged_strings;
mod parts;
pub mod rdb;
pub mod read_ahead;
mod read_many;
pub mod records;
pub mod replica;
pub mod rewrite;
mod scan_cursors;
mod set_inputs;
mod set_many;
pub mod sets;
pub mod sort;
pub mod sorted_sets;
pub mod store;
pub mod streams;
mod string_parts;
pub mod strings;
mod stripes;
mod swap_seqlock;
pub mod transaction;
pub mod transfer;
pub mod types;
pub mod value;
pub mod waiters;
pub mod watch;

pub use access::FrequencyOptions;
pub use collection::{CombinedWrite, End, Ending, KeptRead};
pub use db::{Db, ManyVisitor, Scope, Tally, VisitBytes};
pub use dump_commands::RestoreOptions;
pub use encoding_limits::EncodingLimit;
pub use events::{ClientId, Event, EventClass, Interest, Observer};
pub use eviction::EvictionPolicy;
pub use ferrokit_protocol::{integer, refusal, score};
pub use refusal::{Refusal, RefusalKind, Result};
pub use rewrite::Rewrite;
pub use store::Store;
pub use strings::{Condition, Expiry, SetOptions};
pub use transaction::{KeySet, Transaction, WriteStamp};
pub use value::{Type, Value};
pub use waiters::{Awaited, Waiter};
pub use watch::WatchList;
