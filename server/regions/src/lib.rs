//! Several regions that all take writes. `ferrokit-regions` has the data types and their protocol.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `parameters` | its parameters |
//! | `state` | the open region, its options and addresses |
//! | `links` | the thread of a primary's region, and its links |
//! | `commands`, `info`, `metrics` | REGION, and what monitoring sees |
//! | `feature` | how all that plugs into the core and into replication |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub(crate) mod commands;
pub(crate) mod feature;
pub(crate) mod info;
pub(crate) mod links;
pub(crate) mod metrics;
pub mod parameters;
pub mod state;

pub use feature::install;
