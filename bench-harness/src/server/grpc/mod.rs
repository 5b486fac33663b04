//! Measures the node and its cluster over gRPC, beside etcd, an empty service and the embedded store.
//!
//! One load generator drives them all. `docs/benchmarks/node.md` describes the method.

mod caller;
mod channel;
mod empty;
mod etcd;
mod keys;
mod kind;
mod layout;
mod load;
mod members;
mod outage;
mod subject;

use ferrokit_engine::{Error, ErrorKind, Result};
use tokio::runtime::{Builder, Runtime};

pub(crate) use empty::EmptyArgs;
pub(super) use kind::Kind;
pub(crate) use outage::OutageArgs;
pub(super) use subject::Selection;

fn runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().map_err(failed)
}

/// The node's default number of threads.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cold]
fn failed(cause: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Io, "bench.grpc", cause.to_string())
}
