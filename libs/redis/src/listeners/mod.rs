//! The parties that learn of changes: the observer, followers and the waiters of blocking commands.

pub mod events;
pub mod follow;
pub mod waiters;
