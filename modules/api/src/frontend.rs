//! [`Frontend`]: what a handler can ask of the server, and [`Reach`]: its part in a cluster.

use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;

use crate::flags::Access;
use crate::handler::{Outcome, Running};

/// The server, as one call sees it. The defaults are those of a program without users, parameters
/// and a cluster.
pub trait Frontend {
    /// Whether the client's user may use a key that the request does not name.
    fn may_use(&self, _key: &[u8], _access: Access) -> bool {
        true
    }

    /// Whether the client's user may use every key that has a prefix.
    fn may_use_prefix(&self, _prefix: &[u8], _access: Access) -> bool {
        true
    }

    /// Whether this server [hides](Self::hides) any keys now.
    fn hides_any(&self) -> bool {
        false
    }

    /// Whether a key is only here because its slot is moving, or has moved. Results must omit it.
    fn hides(&self, _key: &[u8]) -> bool {
        false
    }

    /// Whether a policy keeps the values of a key out of all logs.
    fn redacts(&self, _key: &[u8]) -> bool {
        false
    }

    /// Whether the server is part of a cluster, and these keys have different slots.
    fn separates(&self, _one: &[u8], _other: &[u8]) -> bool {
        false
    }

    /// Whether the command has run on Redis before: it comes from a followed server, or from an
    /// append-only file.
    fn is_replaying(&self) -> bool {
        false
    }

    /// The value of a parameter, as CONFIG GET shows it.
    fn parameter(&self, _name: &str) -> Option<String> {
        None
    }

    /// Changes a parameter, as CONFIG SET does.
    ///
    /// # Errors
    /// For an unknown name or a wrong value.
    fn set_parameter(&self, _name: &str, _value: &[u8]) -> Outcome {
        Err(Refusal::text("ERR this program has no parameters"))
    }
}

pub(crate) struct NoFrontend;

impl Frontend for NoFrontend {}

/// Which data a call of a command with [`Flags::ALL_SHARDS`](crate::Flags::ALL_SHARDS) is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// This server has all data. The handler answers the client.
    Whole,
    /// The data is spread over shards. The handler calls [`scatter`](crate::Call::scatter), and
    /// writes no reply.
    Scattered,
    /// Another call has scattered the request. The handler answers for this shard with one bulk
    /// string, in an encoding of its own.
    Part,
}

/// Makes the reply from the answers of the shards.
pub type Gather = Box<dyn for<'r> FnOnce(Vec<Vec<u8>>, &'r mut Reply) -> Running<'r> + Send>;
