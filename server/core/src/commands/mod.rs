//! The commands: how they are declared, admitted and run.
//!
//! A request comes from a client, from EXEC, from a script, from a wait that is over, or as part of
//! a run. Whatever its origin, it takes these steps:
//!
//! 1. The [`Registry`](registry::Registry) finds its command.
//! 2. [`admission::admit`] decides whether it may run now. Only that function makes the proof that
//!    the next step needs.
//! 3. [`invocation::invoke`] runs the handler, and tells tracking, statistics and monitors.
//!
//! | module | subject |
//! |---|---|
//! | `builtin` | the commands of the core, each declared beside its handler |
//! | `registry`, `entry`, `declaring` | all commands by name; one of them; how a file declares its own |
//! | `dispatch`, `run`, `sharing` | how the workers hand over requests |
//! | [`update_runs`] | how the handler of a command such as INCR answers a run |
//! | `context`, `services`, `scratch`, `replying` | what a handler gets, and how it writes maps |
//! | `session`, `transacting`, `blocked` | what a client keeps between commands |
//! | `supervision`, `many_arguments` | lists a long command, and ends it early; reserves for its arguments |
//! | `metering`, `effects`, `tracked_reads` | what a command leaves in statistics, logs and tracking |
//! | `last_write` | what a client of a store with shared keys has written last |
//! | `permission`, `redaction` | whether a user may run a request; what logs may show of it |
//! | [`seams`], [`per_client`] | where features plug in; what they keep for a client |
//! | [`write_stops`] | why writes are refused, for monitoring |
//! | `module_call`, `suspension` | how the handler of a module runs, and waits |
//! | [`tenancy`] | the services of a tenant, and how a session enters them |
//! | `reconfigure` | how CONFIG SET reaches the other rooms |
//! | `upkeep` | the expiry cycle and the jobs, of the server or a tenant |

pub mod admission;
pub mod all_shards;
pub mod blocked;
pub mod builtin;
pub mod context;
pub mod declaring;
mod dispatch;
mod effects;
pub mod entry;
pub mod importing;
pub mod invocation;
mod large_commands;
pub mod last_write;
mod many_arguments;
pub mod metering;
pub mod module_call;
mod module_frontend;
pub mod per_client;
pub mod permission;
mod reconfigure;
pub mod redaction;
pub mod registry;
mod relaying;
mod replying;
mod run;
mod scratch;
pub mod seams;
pub mod services;
pub mod session;
mod sharing;
mod slot_metering;
#[cfg(feature = "opentelemetry")]
mod spans;
mod supervision;
pub(crate) mod suspension;
pub mod tenancy;
mod tracked_reads;
pub mod transacting;
pub mod update_runs;
mod upkeep;
pub mod write_stops;

pub use admission::{is_paused, is_undecided};
pub(crate) use builtin::InfoFields;
pub use dispatch::Caller;
pub(crate) use dispatch::{may_join_streak, refuse_unread};
pub(crate) use entry::CommandEntry;
pub(crate) use invocation::invoke;
pub(crate) use registry::{Lookup, NotFound};
pub(crate) use run::Run;
pub use scratch::Scratch;
pub use services::{Services, ServicesWith};
pub use session::Session;
pub(crate) use sharing::may_combine_puts;
pub use sharing::{Sharing, may_combine, reads_collection, target_of};
