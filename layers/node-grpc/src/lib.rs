//! The gRPC API of ferrokit-node: what is generated from the `.proto` files, and the rules that node and
//! client share. Rust programs usually want `ferrokit-client`.

#![forbid(unsafe_code)]

mod codec;
mod convert;
mod limits;
mod problems;
mod range_set;
mod reason;
mod transaction_id;

pub use ferrokit_tls::certificate_advice;
pub use limits::{KEY_BYTES_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_ITEMS_MAX, VALUE_BYTES_MAX};
pub use range_set::RangeSet;
pub use reason::{REASON_HEADER, full_store, is_full_store, is_lost_cursor, lost_cursor};
pub use transaction_id::TransactionId;

/// The package `ferrokit.v1`.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod v1 {
    tonic::include_proto!("ferrokit.v1");
}

/// The compiled `.proto` with its comments, for reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("descriptors");

/// The port of a node, unless another is given.
pub const DEFAULT_PORT: u16 = 7420;

/// The version with which `Locate` asks for the addresses alone.
pub const WITHOUT_HINTS: u64 = u64::MAX;

/// The calls that a connection is sure to carry at a time, and the most watches among them. The node
/// refuses a further watch. HTTP/2 may make other calls wait in the client.
pub const CALLS_PER_CONNECTION: u32 = 256;

/// The calls of a pipeline that run at a time. Further ones wait.
pub const PIPELINE_CALLS_MAX: usize = 1024;

/// The longest message of a stream of commits.
pub const COMMIT_MESSAGE_BYTES_MAX: usize = 48 << 20;

/// The longest message of calls in a pipeline.
pub const PIPELINE_MESSAGE_BYTES_MAX: usize = 256 << 10;
