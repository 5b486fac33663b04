//! What carries data between servers.
//!
//! One thread carries out the [orders](crate::state::role::Order) of REPLICAOF and FAILOVER.
//! On a replica it is the store's [`Applier`](ferrokit_redis::replica::Applier). A primary has one
//! more task for each replica.
//!
//! | module | subject |
//! |---|---|
//! | `control`, `promotion` | the thread of replication; how a store changes its role |
//! | `link`, `bell`, `handshake` | a replica's connection; what ends its waits; its first commands |
//! | `starting` | a primary's wait for its replicas after a start |
//! | `incumbent`, `full_sync` | asks whether the data may be replaced; replaces them |
//! | `from_ferrokit`, `channel`, `spool`, `former_primary` | follows a ferrokit server |
//! | `tenants` | keeps the tenants of a replica in step with its store |
//! | `seeding`, `checkpoint_sender` | the full sync of a new replica, by the files of a checkpoint |
//! | `from_redis`, `runner` | follows Redis or Valkey, and runs their commands |
//! | `sender`, `outlet`, `sweep`, `watch` | serves a replica; its changes; any other full sync; its limits |
//! | `to_redis`, `burst` | serves Redis or Valkey as a replica; when either kind of sender gathers changes |
//! | `rdb_sender`, [`append_only`] | answers `redis-cli --rdb`; replays the append-only files of Redis |
//! | [`redis_files`], [`first_load`] | the files that Redis has left in `dir`; loads them into a new store |

pub mod append_only;
mod bell;
mod burst;
mod channel;
mod checkpoint_sender;
mod control;
mod fault;
pub(crate) mod first_load;
mod former_primary;
mod from_ferrokit;
mod from_redis;
mod full_sync;
mod handshake;
mod incumbent;
mod link;
mod outlet;
mod promotion;
mod rdb_sender;
pub mod redis_files;
mod runner;
pub(crate) mod seeding;
mod sender;
mod spool;
mod starting;
mod sweep;
pub mod tenants;
mod to_redis;
mod watch;

use ferrokit_server_core::commands::ServicesWith;
use ferrokit_server_core::system::pool::Lane;

use crate::state::Replication;

pub(crate) use control::run;
pub(crate) use seeding::seed;
pub(crate) use sender::take_over;

pub(crate) type ReplicationServices = ServicesWith<Replication>;

/// Carries out the orders, and applies what a primary sends.
pub(crate) const ROLE: Lane = Lane::new("ferrokit-role", 1);
/// An attempt that was given up keeps its thread until its timeout.
const DIALING: Lane = Lane::new("ferrokit-connect", 32);
const SENDERS: Lane = Lane::new("ferrokit-sender", 4);
