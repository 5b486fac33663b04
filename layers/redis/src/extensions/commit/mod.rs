//! [`CommitHook`]: sees what a commit changes, and adds its own writes to the same batch.
//!
//! A write of a key that a hook covers runs as a transaction. A store without hooks runs no code of
//! this module. An index that can be rebuilt from the keys is cheaper as a
//! [`Follower`](crate::follow::Follower).

mod change;
mod hook;

pub use self::change::{Commit, DatabaseChange, KeyChange, KeyVersion};
pub use self::hook::{CommitHook, HookWrites};
