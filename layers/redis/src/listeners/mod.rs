//! The parties that learn of changes: the observer, followers, the waiters of blocking commands, and
//! the readers of the record of changes.

pub mod backlog;
pub mod events;
pub(crate) mod feed_counters;
pub mod follow;
pub(crate) mod notice;
pub(crate) mod readers;
pub(crate) mod sharding;
pub mod waiters;
