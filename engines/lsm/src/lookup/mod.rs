//! Point lookups and merged scans in a [`View`], over blocks in memory.
//!
//! All of this code is synchronous. If a block is not in memory, the lookup stops with
//! [`Fault::Missing`]. The caller fetches the block asynchronously and runs the lookup again; a
//! scan goes on from where it stopped. The operation holds the fetched blocks until it ends. So the
//! search code exists only once, and no pointer into the tree is held across an await.
//!
//! [`Fault::Missing`]: crate::tables::Fault::Missing

mod deleted_run;
mod doubt;
pub(crate) mod empty_ranges;
pub(crate) mod expiry_queue;
pub(crate) mod get;
pub(crate) mod get_many;
pub(crate) mod merge;
pub(crate) mod scan;
pub(crate) mod view;

pub(crate) use doubt::spare_newer_versions;
pub(crate) use get::{get, get_from_tables};
pub(crate) use view::{SealedMemtable, View};
