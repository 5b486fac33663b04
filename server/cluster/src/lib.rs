//! Cluster mode. `ferrokit-slots` has the map of slots, leases, failover and moves.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `parameters` | its parameters |
//! | `state` | the gate, the keys of slots, and the addresses of servers |
//! | `forwarding` | passes requests on, for clients that know no cluster |
//! | `routing` | whether a request runs here, waits, is redirected or is forwarded |
//! | `agent` | the threads that run the Raft group, and move keys |
//! | `commands` | CLUSTER |
//! | `shard` | what replication asks of the cluster |
//! | `feature` | how all that plugs into the core |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub mod agent;
pub(crate) mod commands;
pub(crate) mod feature;
pub mod forwarding;
pub mod parameters;
mod routing;
pub mod shard;
pub mod state;

pub use feature::{gate, install};
