//! What makes several `ferrokit-server`s a Redis Cluster: the map of slots and shards, leases,
//! failover, and the moves of slots. One Raft group of `ferrokit-cluster` decides.
//!
//! The crate knows neither RESP nor how keys are stored. A server implements [`Data`], runs an
//! [`Agent`], and asks the [`Gate`] before each command. Each module uses only those above it.
//!
//! | module | subject |
//! |---|---|
//! | [`wire`] | the messages, as they are sent and stored |
//! | `map` | questions to the map |
//! | `holdings` | which slots a store has, and where their keys come from |
//! | `gate` | whether this server may serve a slot now |
//! | `data` | what the agent needs of its server |
//! | `leader` | what the leader of the Raft group decides |
//! | `agent` | what every server does about that |
//!
//! `docs/design.md` describes the mechanism.

#![forbid(unsafe_code)]

mod agent;
mod data;
mod gate;
mod holdings;
mod leader;
mod map;
#[cfg(test)]
mod simulation;
pub mod wire;

use std::ops::RangeInclusive;

use ferrokit_primitives::lock;

pub use agent::{Agent, Config, Kept, Restoration};
pub use data::{Arrival, Backlog, Data, Departure, Duty, Follower, Precision, Volume};
pub use ferrokit_cluster::{MapError, NodeId};
pub use ferrokit_protocol::{SLOTS, Slot, SlotSet, join_address, slot_of};
pub use gate::{Gate, Intent, Pass, Route, View};

/// The versions of the protocol that this release speaks. A release keeps that of the one before.
pub const PROTOCOLS: RangeInclusive<u32> = 1..=1;

/// No node has this number.
const NO_NODE: NodeId = 0;

fn refuse<T>(why: impl Into<String>) -> Result<T, MapError> {
    Err(MapError::Refused(why.into()))
}
