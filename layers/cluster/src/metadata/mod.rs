//! Small maps that a Raft group keeps. The group [`METADATA`] has the members, the settings, and
//! what the program adds. Every node follows it. A program may have further maps.

mod catalog;
mod fetch;
mod journal;
mod machine;
mod maps;
mod members;
mod orders;
mod placement;
mod session;

pub use self::catalog::Catalog;
pub(crate) use self::catalog::{founding_changes, member_change};
pub(crate) use self::machine::write_founding;
pub(crate) use self::maps::Maps;
pub use self::maps::{Application, MapError};
pub(crate) use self::orders::UNKNOWN_REQUEST;
pub use self::placement::Placement;
pub use self::session::{MapLeader, MapSession};
use crate::GroupId;

/// The group of the members and the settings.
pub const METADATA: GroupId = 0;

/// The role of the nodes that may have a replica of [`METADATA`].
pub const CONTROLLER_ROLE: &str = "controller";
