//! The stored record of a region, its scope, its clock and its counters.

mod counters;
mod heard;
mod local;
mod mesh;
mod phase;
mod record;
mod scope;
mod slots;
pub(crate) mod wire;

pub use counters::{Counter, Counters};
pub use heard::Heard;
pub use local::{Local, Round};
pub(crate) use mesh::{About, Mesh, is_name};
pub use phase::{Copying, Phase};
pub(crate) use record::{Acknowledged, Record, Stale};
pub use scope::Scope;
pub use slots::Slots;

/// Returns an error for an operator.
pub(crate) fn failure(why: impl std::fmt::Display) -> ferrokit_redis::Refusal {
    ferrokit_redis::Refusal::Text(format!("ERR {why}").into())
}
