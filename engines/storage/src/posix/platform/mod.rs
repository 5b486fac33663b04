//! The system calls in which Linux and macOS differ. `linux` and `macos` have the same functions.
//!
//! They only make the calls. The logic that makes up for a missing call is in [`portable`], which
//! is tested on Linux. `docs/design.md` compares the two systems.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
pub(crate) mod portable;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(target_os = "macos")]
pub(crate) use macos::*;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("ferrokit runs on Linux and macOS");
