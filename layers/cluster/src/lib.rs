//! What a ferrokit program needs to run on many machines: authenticated links, membership, failure
//! detection, and Raft groups that share one log. Consensus is openraft's, gossip is chitchat's, and
//! the transport is tonic's.
//!
//! A program implements [`Application`], and a [`Machine`] for its groups. Then it opens and runs a
//! [`Cluster`]. Each module uses only those above it.
//!
//! | module | subject |
//! |---|---|
//! | [`wire`] | the messages, as they are sent and stored |
//! | `store` | the entries that a node keeps for itself |
//! | `peers` | calls between nodes, and detours round cut links |
//! | `gossip` | which nodes are alive |
//! | `raft` | replicas, their log, their heartbeat, their images |
//! | `metadata` | replicated maps: the members, and what the program adds; the ring of placement |
//! | `cluster` | founding, joining, running |
//! | `discovery` | nodes whose addresses have changed; clones |
//! | `retirement` | a node that was removed, or whose twin runs |
//! | `survey`, `census` | the replicas of all nodes, one by one and summed up |
//!
//! `docs/design.md` describes the mechanism.

#![forbid(unsafe_code)]

mod census;
mod cluster;
mod discovery;
mod founding;
mod gossip;
mod metadata;
mod peers;
#[doc(hidden)]
pub mod planted;
mod raft;
mod retirement;
mod store;
mod survey;
pub mod wire;

use ferrokit_primitives::lock;

pub use cluster::{Cluster, Config, Options};
pub use discovery::is_clone;
pub use founding::{Founding, found, is_removal, visit};
pub use gossip::{Condition, Liveness};
pub use metadata::{
    Application, CONTROLLER_ROLE, Catalog, METADATA, MapError, MapLeader, MapSession, Placement,
};
pub use peers::{
    CallError, ELECTION_TIME, Incoming, Lane, Network, PeerTls, Security, Socket, Tcp,
};
pub use raft::{Deposed, Groups, Image, Leadership, Machine, Placing, Reservation, Room, Space};
pub use survey::clock_offsets_ms;

/// The number of a node. The first is 1, and none is used twice.
pub type NodeId = u64;

/// The number of a Raft group.
pub type GroupId = u64;
