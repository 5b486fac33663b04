//! What a region needs from its server.

use async_trait::async_trait;
use ferrokit_primitives::sort;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Homes;
use crate::Result;
use crate::state::Slots;
use crate::state::wire::wire_fields;

/// A connection to a server of another region, after TLS and the login.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// While it is held, the server stays a primary and no slot moves.
pub type Pass = Box<dyn Send>;

/// The servers of one region. Each address is `host:port`, as other regions dial it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Servers {
    /// The server that tells this. Empty if it does not know its address.
    pub own: String,
    /// The primaries that have slots.
    pub primaries: Vec<String>,
    /// All others.
    pub replicas: Vec<String>,
}

wire_fields!(Servers: own, primaries, replicas);

impl Servers {
    /// Returns all addresses, sorted.
    pub(super) fn addresses(&self) -> Vec<String> {
        let all = self.primaries.iter().chain(&self.replicas).chain([&self.own]);
        let mut addresses: Vec<String> = all.filter(|it| !it.is_empty()).cloned().collect();
        sort::ascending(&mut addresses);
        addresses.dedup();
        addresses
    }

    /// Returns the primaries beside the server that tells this.
    pub(super) fn other_primaries(&self) -> impl Iterator<Item = &String> {
        self.primaries.iter().filter(|address| **address != self.own)
    }
}

/// The server around a region. Its futures may be dropped at any time.
#[async_trait]
pub trait Site: Send + Sync {
    /// Connects to `host:port`. The server there passes its end to `Region::accept`, or to
    /// `redirect` if it has no open region. The caller limits the time.
    async fn dial(&self, address: &str) -> Result<Box<dyn Stream>>;

    /// Returns the servers of this region, as far as they are known.
    fn servers(&self) -> Servers;

    /// Returns the homes by which this server forwards commands. Its links compare them.
    fn homes(&self) -> Homes {
        Homes::new()
    }

    /// Returns the slots whose keys this server writes now. It is asked for each batch.
    fn slots(&self) -> Slots;

    /// Returns whether any slots of the region are on their way to another shard.
    fn is_moving_slots(&self) -> bool {
        false
    }

    /// Returns whether the store is a copy that gets no links until it takes its original's place.
    fn is_detached(&self) -> bool {
        false
    }

    /// Returns whether the work that is done by the clock must rest, as a test may ask.
    fn pauses_jobs(&self) -> bool {
        false
    }

    /// Returns the slot of a key, also on a server without a cluster.
    fn slot_of(&self, key: &[u8]) -> u16;

    /// Waits until the keys of all [`slots`](Self::slots) may be written. A task holds one pass at
    /// a time, for one batch.
    async fn pass(&self) -> Result<Pass>;

    /// Tells that so many commits or chunks of other regions were applied.
    fn note_applied(&self, _count: usize) {}

    /// Waits until all earlier writes of the store are as durable as the server's replies promise.
    async fn committed(&self) -> Result<()>;

    /// Waits until all earlier writes of the store are durable, and on the replicas that are online.
    async fn secured(&self) -> Result<()>;
}
