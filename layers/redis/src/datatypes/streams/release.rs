//! XNACK: pending entries are released, so that any consumer can claim them at once.
//!
//! A released entry belongs to no consumer, and was delivered at time 0. Listings give it the empty
//! name.

/// What a release does to an entry's number of deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recount {
    /// SILENT: the last delivery does not count.
    Decrement,
    /// FAIL: the number stays.
    Keep,
    /// FATAL and RETRYCOUNT: it becomes this one.
    Set(u64),
}

/// How entries are released.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReleaseOptions {
    /// What becomes of their numbers of deliveries.
    pub recount: Recount,
    /// FORCE: an entry of the stream need not be pending.
    pub is_forced: bool,
}
