//! Replication between ferrokit servers, and with Redis and Valkey. `docs/design.md` has the design.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `parameters` | its parameters |
//! | `state` | whom the server follows, and who follows it |
//! | `links` | the threads that carry data between servers; the files that Redis has left |
//! | `commands`, `info` | REPLICAOF and its relatives; the fields of INFO |
//! | `feature` | how all that plugs into the core |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub mod commands;
pub(crate) mod feature;
pub(crate) mod info;
pub mod links;
pub mod parameters;
pub mod state;

pub use feature::install;
