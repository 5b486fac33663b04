//! The engine's memory: its limit, and the pages of memtables and cached blocks.

pub(crate) mod budget;
pub(crate) mod raw;
