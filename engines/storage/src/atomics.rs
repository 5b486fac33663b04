//! Atomics for the modules that loom checks. The loom models substitute loom's own types.

pub(crate) use std::sync::atomic::{AtomicU64, Ordering};
