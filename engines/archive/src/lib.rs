//! Recovery to a moment. An [`Archiver`] runs beside an engine, and sends its checkpoints and its
//! log to an [`Archive`]: a directory or an object store. [`Archive::restore`] makes a new store
//! with the data of any moment within the retention.
//!
//! | module | subject |
//! |---|---|
//! | `archiver` | [`Archiver`]: ships the log, takes checkpoints, deletes what is too old |
//! | `location` | [`Archive`]: where an archive is, and its key |
//! | `listing`, `restore` | what an archive can restore; the restore |
//! | `catalog`, `retention` | which objects a moment needs; which ones no moment needs |
//! | `names`, `objects`, `segment`, `checkpoint` | the stored format |
//! | `store_files` | what the archiver keeps in the store's directory |
//! | [`time`] | moments as RFC 3339 text |
//!
//! `docs/design.md` describes the timelines and the bytes.

#![forbid(unsafe_code)]

mod archiver;
mod catalog;
mod checkpoint;
mod flushes;
mod listing;
mod location;
mod names;
mod objects;
mod restore;
mod retention;
mod segment;
mod store_files;
pub mod time;

pub use archiver::{ArchiveOptions, ArchiveStatus, Archiver};
pub use listing::{Listing, Span};
pub use location::Archive;
pub use names::TimelineId;
pub use restore::{Recovered, Target};
pub use store_files::note_unarchived_opening;
