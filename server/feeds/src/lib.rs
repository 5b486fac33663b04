//! Feeds of changes, and pipelines that deliver streams. `docs/design.md` has the design of pipelines.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `parameters` | its parameters |
//! | `cdc` | the commands of feeds, and what monitoring sees of them |
//! | `pipelines` | the definitions of pipelines, their positions and their functions |
//! | `delivery` | the tasks that run pipelines |
//! | `commands` | PIPELINE.CREATE and its relatives |
//! | `parting` | what both do in a copy of their store |
//! | `feature` | how all that plugs into the core |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub(crate) mod cdc;
pub(crate) mod commands;
pub(crate) mod delivery;
pub(crate) mod feature;
pub mod parameters;
pub(crate) mod parting;
pub(crate) mod pipelines;

pub use feature::install;
