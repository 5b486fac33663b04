//! What a server is told: its parameters, its command line and its log.
//!
//! This room stores values and knows nothing that they act on. A parameter names the
//! [`Subsystem`](settings::change::Subsystem) that must hear of a change, and CONFIG SET tells it.

pub mod cli;
pub mod config;
pub mod logs;
pub mod settings;
pub mod start_up;

/// The version of Redis that this server behaves like.
pub const REDIS_VERSION: &str = "8.8.0";
