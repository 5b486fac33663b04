//! How a store survives a restart.
//!
//! Each durable write is in the [journal](crate::journal). A [`checkpoint`] saves the index and the
//! pages, so that the older part of the journal can be removed. [`recovery`] loads the last
//! checkpoint and replays the rest. A [`backup`] is a checkpoint in a directory of its own.

pub(crate) mod backup;
pub(crate) mod checkpoint;
pub(crate) mod checkpointer;
pub(crate) mod recovery;
mod recycling;
mod reindexing;
pub(crate) mod replay;
mod syncs;
pub(crate) mod unlogged;
