//! The client of ferrokit-node: strictly serializable transactions over gRPC.
//!
//! [`Client`] implements [`Transact`], as the embedded store does, so the same closures run on
//! both. It needs a tokio runtime.
//!
//! ```no_run
//! use ferrokit_client::Txn;
//!
//! # async fn example() -> ferrokit_client::Result<()> {
//! let client = ferrokit_client::connect("cluster://127.0.0.1:7420").await?;
//! client.set("draft", "Hello").await?;
//! client.run_transaction(|txn| async move {
//!     let text = txn.get("draft").await?.unwrap_or_default();
//!     txn.set("published", text).await?;
//!     txn.add("editions", 1).await
//! }).await
//! # }
//! ```

#![forbid(unsafe_code)]

mod addresses;
mod client;
mod cluster;
mod commits;
mod error;
mod hints;
mod link;
mod members;
mod method;
mod opener;
mod options;
mod pipeline;
mod pool;
mod search;
mod streams;
mod task;
mod transaction;

use ferrokit_primitives::lock;

pub use client::{Client, connect, connect_with};
pub use commits::{Commits, Cursor, Event, EventKind, Start};
pub use error::{Error, ErrorKind, Result};
pub use ferrokit_proto::v1::{
    AffectedRange, BackupResponse as BackupPage, DescribeResponse as ClusterDescription,
    GroupDescription, KeyValue, Limits, Namespace, NodeDescription, Position, RecoverResponse,
    ReplicaDescription, StatusResponse as Status,
};
pub use ferrokit_transact::{
    Bytes, Changed, Direction, Entries, KeyRange, Mutation, RangeOptions, RetryPolicy, StampAt,
    Transact, Txn, TxnError, Versionstamp,
};
pub use options::{Options, Tls};
pub use streams::{Backup, Watch};
pub use transaction::Transaction;

fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
