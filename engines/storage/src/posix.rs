//! System calls on files and directories, shared by the real backends.
//!
//! Thread-safety: everything here is a thin layer over file descriptors and may be called from any
//! thread. Crash-safety: as the operating system gives it; see `docs/design.md`.

mod descriptor;
pub(crate) mod mapped;
pub(crate) mod namespace;
mod window;

pub(crate) use descriptor::{CACHED_READ_BYTES_MAX, Cached, Descriptor, check_range};
