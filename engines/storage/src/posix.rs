//! System calls on files and directories, shared by the real backends.
//!
//! Thread-safety: everything here is a thin layer over file descriptors and may be called from any
//! thread. Crash-safety: as the operating system gives it; see `docs/design.md`.

mod descriptor;
mod direct_write;
mod file;
pub(crate) mod mapped;
pub(crate) mod namespace;
pub(crate) mod open_files;
pub(crate) mod platform;
mod window;

#[cfg(target_os = "linux")]
pub(crate) use descriptor::CACHED_READ_BYTES_MAX;
pub(crate) use descriptor::{Cached, Descriptor, check_range};
pub(crate) use file::{Backend, PosixFile};
