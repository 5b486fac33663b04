//! An ordered, transactional key-value store over gRPC, on any ferrokit engine.
//!
//! [`Node::start`] serves a [`Config`] on threads of its own. A call passes these modules:
//!
//! | module | subject |
//! |---|---|
//! | `transport` | sockets, TLS, tokens, deadlines, the memory of calls |
//! | `proxy` | the gRPC service: it checks requests and passes them on |
//! | `controller` | the shard's epoch, and whether this node serves it |
//! | `coordinator` | read timestamps, and commits that are applied at most once |
//! | `storage` | reads and writes of the engine |
//!
//! `docs/design.md` describes the mechanism.

#![forbid(unsafe_code)]

mod commit;
mod config;
mod controller;
mod coordinator;
mod health;
mod monitor;
mod node;
mod proxy;
mod storage;
mod transport;
mod worker;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use config::{Config, Tls};
pub use monitor::Monitor;
pub use node::Node;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
