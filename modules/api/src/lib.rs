//! The API through which a crate adds commands and value types to `ferrokit-server`.
//!
//! A crate fills a [`Module`], and a program hands that to the server. Each command has one
//! [`Declaration`] and a handler, which is an async function of a [`Call`]. The server's own
//! commands have the same declarations. So MULTI, scripts, COMMAND, MONITOR, client tracking,
//! `maxmemory` and the statistics treat a module's commands as they treat any other.
//!
//! The tutorial is `docs/modules.md` in the repository. Most modules need only the first three rows:
//!
//! | to | see |
//! |---|---|
//! | declare a command | [`Module`], [`Declaration`], [`Flags`], [`Keys`], [`syntax`] |
//! | run a command | [`Call`], [`Command`], [`Db`], [`Reply`], [`replies`], [`Refusal`] |
//! | define a value type | [`types`] |
//! | describe its changes for feeds | [`changes`] |
//! | make a client wait | [`Call::wait_for_keys`], [`Call::wait_for`] |
//! | use the types of Redis | [`builtin`], [`geo`] |
//! | keep state, or work in the background | [`store`], [`Job`], [`Site`] |
//! | index other keys | [`follow`], [`commit`] |
//! | read the time, or draw random numbers | [`env`](mod@env) |
//! | share the thread during long work | [`pace`] |
//! | reserve memory, or end early | [`work`] |
//! | parse and print as Redis does | [`text`] |
//! | tell errors apart | [`RefusalKind`], [`Cause`], [`refusals!`], [`failure`] |
//! | run a module without a server | [`host`] |

#![forbid(unsafe_code)]

#[cfg(test)]
mod boundary;
mod cause;
mod declaration;
mod deprecated;
mod flags;
mod frontend;
mod handler;
mod job;
mod keys;
mod module;
pub mod replies;
mod site;
pub mod store;
pub mod syntax;
pub mod text;
mod wait;

pub use cause::{Cause, require, unless_wrong_type};
pub use declaration::{Arity, Declaration, FindKeys, IsSecret};
#[allow(deprecated, reason = "programs may still use them")]
pub use deprecated::{engine, redis};
pub use ferrokit_protocol::{Command, OwnedCommand, Protocol, Reply, shown};
pub use ferrokit_redis::{Db, End, Refusal, RefusalKind, Result, VisitBytes, commit, types};
pub use flags::{Access, Categories, Flags};
pub use frontend::{Frontend, Gather, Reach};
pub use handler::{Call, Handler, Outcome, Running};
pub use job::{Job, JobBody, Jobs, WriteGate};
pub use keys::{KeyPlace, Keys};
pub use module::{Configure, Module, Report, StoreSetup};
pub use site::Site;
pub use wait::{Wait, WaitState};

/// The options and results of the common commands of Redis, which are methods of [`Db`].
///
/// Those of rarer commands, such as the commands on streams, are in the crate `ferrokit-redis`.
pub mod builtin {
    pub use ferrokit_redis::keys::ExpireConditions;
    pub use ferrokit_redis::sorted_sets::{AddConditions, Added, Interval, MemberBound, Selection};
    pub use ferrokit_redis::{Condition, Expiry, RestoreOptions, SetOptions, Type};
}

/// What a value type tells the feeds of changes.
///
/// A handler calls [`ValueWriter::describe`](types::ValueWriter::describe), and a type implements
/// [`ValueType::list_steps`](types::ValueType::list_steps). Without them, a feed gets the whole
/// payload of a value for each write.
pub mod changes {
    pub use ferrokit_redis::changes::{Change, Item, Steps};
}

/// Time and randomness. A module takes them from [`Store::env`](store::Store::env), so that a test
/// can control them.
pub mod env {
    pub use ferrokit_engine::{Clock, Env, Random, Timer, UnixMillis};
}

/// Failures of the storage, which reach a module as [`Refusal::Engine`].
///
/// A handler passes them on with `?`. Work on many keys can go on past a damaged one.
pub mod failure {
    pub use ferrokit_engine::{Error, ErrorKind, skipping_damage};
    pub use ferrokit_redis::refusal::unless_damaged;
}

/// The keys that have changed, for an index that is derived from them.
///
/// [`Store::follow`](store::Store::follow) returns a [`Follower`](follow::Follower). A write notes
/// its key there before it is acknowledged. So an index that has read all noted keys again has
/// every acknowledged write. Expiry is no write: the index keeps each key's [`Db::deadline`].
pub mod follow {
    pub use ferrokit_redis::follow::{Follower, HeldCommits, Version};
}

/// Positions and areas on the earth, and the arguments of the `geo_*` methods of [`Db`].
pub mod geo {
    pub use ferrokit_redis::geo::{
        Center, Destination, Found, NO_SUCH_MEMBER, Order, Polygon, Position, Search, Shape,
    };
}

/// What a test or a program needs to open a [`Store`](store::Store) and run a module on it.
///
/// The module itself must not use the engine: such a write would bypass locks, watches and indexes.
pub mod host {
    pub use ferrokit_engine::{EngineUrl, KvEngine, block_on};
}

/// Pauses long work, so that the other clients of the thread are served.
///
/// A long loop awaits [`pause`](pace::pause) in each step. That returns at once until the thread
/// has worked for a whole turn.
pub mod pace {
    pub use ferrokit_redis::pace::{before, give_way, note_bytes, note_work, pause, sort_by};
}

/// The memory of a command, and its end before its time.
///
/// A handler keeps a [`Reservation`](work::Reservation) beside each buffer that can grow large. The
/// reply and the values in the store have theirs. The server may drop a handler's future at any
/// await before its first commit, and the client then gets an error. Work in several commits calls
/// [`begin_step`](work::begin_step) between them. Outside a server, nothing is limited or stopped.
pub mod work {
    pub use ferrokit_work::{
        Holding, Purpose, Reservation, Stop, Turn, begin_step, bytes_to_hold, check, large_turn,
    };
}
