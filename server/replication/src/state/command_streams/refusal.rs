//! [`SyncRefusal`]: why the replicas of an edition get no full sync.

use std::fmt::{self, Display};
use std::time::Duration;

use ferrokit_redis::rdb::{SkipReason, SkippedKey};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::scripts::{Libraries, Library};

use super::edition::JSON;
use crate::parameters::ReplicationSettings;
use crate::parameters::redis_features::RedisFeatures;

/// A replica asks again every second. So the server remembers the cause, and takes no further
/// checkpoint while that lasts.
#[derive(Debug, Clone)]
pub struct SyncRefusal {
    pub(crate) obstacle: Obstacle,
    /// No full sync begins before this time of the monotonic clock.
    pub until: Duration,
}

#[derive(Debug, Clone)]
pub(crate) enum Obstacle {
    /// The first keys that the replica cannot hold, and the count of all.
    Keys {
        listed: Vec<SkippedKey>,
        count: u64,
    },
    /// The name of a search index.
    Index(String),
    /// The name of a WebAssembly library.
    Library(String),
    /// The writes during a full sync were more than this `repl-log-limit`.
    Outrun {
        limit_bytes: u64,
    },
    Failure(String),
}

impl SyncRefusal {
    /// A refusal that ends with its cause.
    pub(crate) fn while_there_is(obstacle: Obstacle) -> Self {
        Self { obstacle, until: Duration::ZERO }
    }

    /// The refusal for a WebAssembly library, unless the replicas may do without.
    pub(crate) fn for_libraries(libraries: &Libraries, settings: &Settings) -> Option<Self> {
        let library = libraries.of_engine(Library::WASM).next()?;
        let may_lack =
            settings.replication().repl_redis_features.get().contains(RedisFeatures::NO_WASM);
        (!may_lack).then(|| Self::while_there_is(Obstacle::Library(library.name.clone())))
    }
}

/// One line. A replica logs only its first 255 bytes.
impl Display for SyncRefusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.obstacle {
            Obstacle::Keys { listed, count } => {
                let noun = if *count == 1 { "key" } else { "keys" };
                write!(out, "the replica cannot hold {count} {noun}")?;
                let Some(first) = listed.first() else { return Ok(()) };
                write!(out, ": {first}")?;
                match first.reason {
                    SkipReason::Module(name) if name != JSON => Ok(()),
                    _ => out.write_str("; if it can, say so in repl-redis-features"),
                }
            }
            Obstacle::Index(name) => write!(
                out,
                "the replica would lack the search index \"{}\"; to allow that, add no-indexes to \
                 repl-redis-features",
                name.escape_debug()
            ),
            Obstacle::Library(name) => write!(
                out,
                "the replica would lack the WebAssembly library \"{name}\"; to allow that, add \
                 no-wasm to repl-redis-features"
            ),
            Obstacle::Outrun { .. } => out.write_str(
                "the writes during the last full sync were more than repl-log-limit; raise that",
            ),
            Obstacle::Failure(why) => write!(out, "the full sync has failed: {why}"),
        }
    }
}
