//! Measures servers over sockets: ferrokit with any engine, Redis, Valkey, Kvrocks, memcached.
//!
//! | module | subject |
//! |---|---|
//! | [`args`] | the command line |
//! | [`rounds`] | runs every plan on every server, interleaved |
//! | [`subject`], `engine`, `locate` | the program and the command line of a server |
//! | [`running`], [`usage`] | the server's process, and its costs |
//! | [`mod@measure`] | load, settle, warm up, measure, verify |
//! | `client`, `connection`, `socket` | closed and open loops over non-blocking sockets |
//! | `control`, `reader` | single commands beside a load; the parts of a reply |
//! | `script`, `requests`, `check` | requests generated before the run; the check of the replies |
//! | [`protocol`], `resp`, `memcached` | the wire protocols |
//! | `loads` | commands on all of Redis' types, with servers that take turns |
//! | `modules`, `production`, `cluster`, `redis_replica`, `jobs`, `specification`, `graphs`, `search`, `tenants`, `regions`, `capacity` | the commands of these names |
//! | `testbed` | the servers and the checked requests that those share |
//! | `network` | a network namespace, and a link with a delay |
//! | `grpc` | the node, etcd and their baselines |
//!
//! Client and server share the machine's cores, so operations per second depend on both. Operations
//! per second *of the server's CPU time* do not include the client, and show what a server costs.
//!
//! A wrong answer ends the run. Servers are stopped and directories removed, unless this process is
//! killed: then the kernel kills the server, and the directory stays. `unsafe` code is only in
//! `raw`.

pub mod args;
pub(crate) mod capacity;
mod certificate;
mod check;
mod client;
pub(crate) mod cluster;
pub mod command;
mod connection;
mod control;
mod engine;
pub(crate) mod graphs;
pub(crate) mod grpc;
pub(crate) mod jobs;
mod limits;
pub(crate) mod loads;
mod locate;
pub mod measure;
mod memcached;
pub(crate) mod modules;
mod network;
pub mod output;
pub mod plan;
mod product;
pub(crate) mod production;
pub mod protocol;
pub(crate) mod raw;
mod reader;
pub(crate) mod redis_replica;
pub(crate) mod regions;
mod requests;
mod resp;
pub mod rounds;
pub mod running;
mod script;
pub(crate) mod search;
mod socket;
pub(crate) mod specification;
pub mod stop;
pub mod subject;
pub(crate) mod tenants;
mod testbed;
pub mod usage;

pub use args::ServerArgs;
pub use command::ServerCommand;
pub use measure::{ServerMeasurement, Target, measure};
pub use plan::ServerPlan;
pub use stop::Stop;
pub use subject::{ServerKind, Subject};
pub use usage::ServerUsage;
