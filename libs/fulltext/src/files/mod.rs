//! The files of an index. They are mapped, so they bypass the engines' file system.

mod folder;
#[expect(unsafe_code, reason = "maps files")]
mod mapping;
mod spool;

pub(crate) use folder::{Folder, SegmentFile};
pub(crate) use spool::Spool;

/// How much is copied or checked in one step.
pub(crate) const CHUNK_BYTES: usize = 128 << 10;
