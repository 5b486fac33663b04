//! The peers of the command `transactions`. Every commit is synced, and every read is validated.

use ferrokit_bench::transactions::TransactionAdapter;
use ferrokit_engine::{Error, ErrorKind};

#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;

/// Every adapter that is built.
pub const PEERS: &[TransactionAdapter] = &[
    #[cfg(feature = "redb")]
    redb::ADAPTER,
    #[cfg(feature = "fjall")]
    fjall::ADAPTER,
    #[cfg(feature = "rocksdb")]
    rocksdb::ADAPTER,
];

#[cold]
fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Io, "peer.transaction", error.to_string())
}
