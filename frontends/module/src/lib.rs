//! The API through which a crate adds commands and value types to `ferrokit-server`.
//!
//! A crate fills a [`Module`], and a program hands that to the server. Each command has one
//! [`Declaration`] and a handler, which is an async function of a [`Call`]. The server's own
//! commands have the same declarations. So MULTI, scripts, COMMAND, MONITOR, client tracking,
//! `maxmemory` and the statistics treat a module's commands as they treat any other.
//!
//! The tutorial is `docs/modules.md` in the repository.

#![forbid(unsafe_code)]

mod declaration;
mod flags;
mod frontend;
mod handler;
mod job;
mod keys;
mod module;
mod site;
pub mod syntax;

pub use declaration::{Arity, Declaration, FindKeys, IsSecret};
/// The engine contract: clocks, times and errors.
pub use ferrokit_engine as engine;
pub use ferrokit_protocol::{Command, OwnedCommand, Protocol, Reply, shown};
/// Redis' data model: what a [`Db`] can do.
pub use ferrokit_redis as redis;
pub use ferrokit_redis::{Db, End, Refusal, Result, commit, types};
pub use flags::{Access, Categories, Flags};
pub use frontend::{Frontend, Gather, Reach};
pub use handler::{Call, Handler, Outcome, Running};
pub use job::{Job, JobBody, Jobs};
pub use keys::{KeyPlace, Keys};
pub use module::{Configure, Module, Report, StoreSetup};
pub use site::Site;
