//! What `ferrokit-server` and `ferrokit-node` share as services of Linux: configuration files, the
//! log, metrics and health over HTTP, the limit of memory, signals and systemd.
//!
//! The crate knows neither program's parameters. The tests of both programs exercise it.

#![forbid(unsafe_code)]

pub mod config_file;
pub mod encoding;
pub mod log;
pub mod memory;
pub mod metrics;
pub mod signals;
pub mod systemd;
pub mod toml;
