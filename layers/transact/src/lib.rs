//! The transaction API that the embedded store and the client of a node share.
//!
//! Code that is written against [`Transact`] and [`Txn`] runs on both. So do the layers:
//! [tuples](mod@tuple), [`Subspace`], [`Directories`] and, with the feature `serde`, `TypedMap`.

#![forbid(unsafe_code)]

mod directory;
mod entries;
mod retry;
mod subspace;
pub mod tuple;
mod txn;
#[cfg(feature = "serde")]
mod typed_map;

pub use bytes::Bytes;
pub use directory::{Directories, Directory};
pub use entries::{Entries, Page, RangeOptions};
pub use ferrokit_engine::{Direction, KeyRange, Mutation, StampAt, Versionstamp};
pub use retry::{RetryPolicy, Transact};
pub use subspace::Subspace;
pub use txn::{Changed, Txn, TxnError};
#[cfg(feature = "serde")]
pub use typed_map::{TypedEntries, TypedMap};
