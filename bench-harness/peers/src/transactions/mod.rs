//! The peers of the command `transactions`. Every commit is synced, and every read is validated.

use ferrokit_bench::transactions::TransactionAdapter;
use ferrokit_engine::{Error, ErrorKind};

mod fjall;
mod redb;
mod rocksdb;

/// Every adapter.
pub const PEERS: &[TransactionAdapter] = &[redb::ADAPTER, fjall::ADAPTER, rocksdb::ADAPTER];

#[cold]
fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Io, "peer.transaction", error.to_string())
}
