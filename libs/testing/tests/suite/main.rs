//! The tests of this crate, and those of the workspace's layout, which build fastest here.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod layout;
mod skips;
mod workspace;
