//! The configuration of a region.

use std::time::Duration;

use crate::state::Scope;

/// How a region is opened.
#[derive(Debug, Clone)]
pub struct Options {
    /// The same on all servers of the region: 1 to 64 letters, digits, `-`, `_` or `.`.
    pub name: String,
    /// The shared keys.
    pub scope: Scope,
    /// What can change while it runs.
    pub tuning: Tuning,
}

/// The options that can change while a region runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tuning {
    /// Whether this server compresses what it sends.
    pub compresses: bool,
    /// Beyond this size, the log loses commits that other regions still lack.
    pub log_bytes_max: u64,
    /// How long a change keeps its stamp while no region is short of room. A round lasts 1/64 of it.
    pub settle_time: Duration,
    /// How far the hybrid clock follows a region whose clock is ahead.
    pub max_clock_skew: Duration,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            compresses: true,
            log_bytes_max: 256 << 20,
            settle_time: Duration::from_secs(30),
            max_clock_skew: Duration::from_secs(5),
        }
    }
}
