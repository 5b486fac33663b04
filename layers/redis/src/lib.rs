//! The semantics of Redis over any ferrokit engine, for every frontend. The crate has no sockets,
//! no protocol and no async runtime.
//!
//! All threads of a frontend share one [`Store`]. A [`Db`] is one caller's view of one database, and
//! the commands are its methods.
//!
//! | subject | modules |
//! |---|---|
//! | the arguments and answers of commands | [`strings`], [`lists`], [`hashes`], [`sets`], [`sorted_sets`], [`geo`], [`streams`], [`arrays`], [`keys`], [`sort`], [`refusal`] |
//! | atomic changes | [`transaction`], [`optimistic`], [`watch`], [`compared`], [`rewrite`] |
//! | learning of changes | [`events`], [`follow`], [`waiters`], [`changes`], [`feeds`] |
//! | what modules add | [`types`], [`commit`], [`records`] |
//! | work beside commands | [`expiry`], [`eviction`], [`access`], [`read_ahead`], [`pace`] |
//! | copies of data | [`dump`], [`rdb`], [`replica`], [`transfer`], [`shared`] |
//! | stored forms | [`keyspaces`], [`value`], [`paged_strings`] |
//! | algorithms and syntax | [`bits`], [`hyperloglog`], [`lcs`], [`glob`], [`decimal`], [`integer`], [`score`] |
//!
//! The source lies in rooms that import in one direction. `docs/design.md` lists them.

#![forbid(unsafe_code)]

mod algorithms;
mod collection;
mod commands;
mod concurrency;
mod datatypes;
pub mod db;
mod drafts;
pub mod dump;
mod extensions;
pub mod feeds;
mod layout;
mod listeners;
mod maintenance;
pub mod rdb;
pub mod replica;
pub mod shared;
pub mod store;
mod tenants;
pub mod transfer;
mod write_path;

pub use algorithms::{bits, decimal, glob, hyperloglog, lcs};
pub use collection::read_ahead;
pub use commands::{keys, sort, watch};
pub use concurrency::pace;
pub use datatypes::{arrays, geo, hashes, lists, sets, sorted_sets, streams, strings};
pub use extensions::{commit, types};
pub use layout::{keyspaces, paged_strings, records, value};
pub use listeners::{backlog, events, follow, waiters};
pub use maintenance::{eviction, expiry};
pub use write_path::{optimistic, transaction};

pub use collection::End;
pub use commands::payloads::RestoreOptions;
pub use commands::watch::WatchList;
pub use datatypes::strings::{Rewrite, SetOptions};
pub use db::{Db, ManyVisitor, Scope, VisitBytes};
pub use drafts::{CombinedWrite, Ending, KeptRead};
pub use ferrokit_engine::EvictionPolicy;
pub use ferrokit_engine::eviction::FrequencyOptions;
pub use ferrokit_protocol::refusal::{Refusal, RefusalKind, Result};
pub use ferrokit_protocol::{integer, refusal, score};
pub use layout::value::{Type, Value};
pub use listeners::events::{ClientId, Event, EventClass, Interest, Observer};
pub use listeners::waiters::{Awaited, Waiter};
pub use store::Store;
pub use store::settings::EncodingLimit;
pub use write_path::transaction::{KeySet, Transaction};
pub use write_path::{Condition, Expiry, Tally, WriteStamp};

/// When and how often keys were accessed.
pub mod access {
    pub use ferrokit_engine::eviction::FrequencyOptions;
}

/// The record of changes: what a commit has done, by key and element. [`feeds`] and a
/// [`Tap`](changes::Tap) read it. Without such a reader none is made.
pub mod changes {
    pub use crate::layout::changes::{
        Arithmetic, Change, Changes, Hints, Increment, Item, Op, Steps, Subject,
    };
    pub use crate::listeners::readers::Tap;
    pub use crate::write_path::Cut;
}

/// Writes that depend on the string in their key: SET with IFEQ, DELEX and their like.
pub mod compared {
    pub use crate::datatypes::strings::compared::{Comparison, digest};
}

/// Atomic changes of one string by a caller's own function.
pub mod rewrite {
    pub use crate::datatypes::strings::Rewrite;
}

/// What a store keeps in order to call later rooms. These take the store, so each closes a circle.
/// They are the only names that a room may use from a later one.
mod callbacks {
    pub(crate) use crate::extensions::types::TypeRegistry;
    pub(crate) use crate::write_path::{Capturer, Lookups, Participant};
}
