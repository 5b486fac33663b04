//! An ordered, transactional key-value store over gRPC, on any ferrokit engine.
//!
//! [`Node::start`] serves a [`Config`] on threads of its own. A call passes these modules:
//!
//! | module | subject |
//! |---|---|
//! | `transport` | sockets, TLS, tokens, deadlines, the memory of calls |
//! | `permissions` | named users and their rights |
//! | `proxy` | the gRPC services: they check requests and pass them to a `backend` |
//! | `standalone` | the backend of one machine |
//! | `ranges` | the backend of a cluster |
//! | `journal` | the records of commits, which both backends keep for streams |
//! | `store` | the engine, its health, and the records of transaction ids |
//!
//! `docs/design.md` describes the mechanism.

#![forbid(unsafe_code)]

mod backend;
mod commit;
mod config;
mod drain;
mod health;
mod journal;
mod monitor;
mod node;
mod permissions;
mod proxy;
mod ranges;
mod standalone;
mod store;
mod transport;
mod worker;

use ferrokit_primitives::lock;

pub use config::{ClusterConfig, Config, Role, Tls};
pub use ferrokit_cluster::PeerTls;
pub use monitor::Monitor;
pub use node::Node;
pub use permissions::{Prefix, User};
