//! Regions on simulated machines.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod copying;
mod crdt;
mod harness;
mod json;
mod keys;
mod links;
mod properties;
mod rooms;
mod sequences;
mod store;
