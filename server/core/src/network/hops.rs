//! [`Hops`]: how often a request has gone to an upstream. It ends a loop of routes.
//!
//! A link carries the count as its client name. HELLO sets that, so every user may, and Redis takes it.

use ferrokit_protocol::Protocol;

/// The name of a link after each hop.
const NAMES: [&str; 5] =
    ["", "ferrokit-hop-1", "ferrokit-hop-2", "ferrokit-hop-3", "ferrokit-hop-4"];

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Hops(usize);

impl Hops {
    pub fn of_client(name: &str) -> Self {
        Self(NAMES.iter().position(|known| *known == name).unwrap_or(0))
    }

    /// `None` if there may be no further hop.
    pub fn next(self) -> Option<Self> {
        Some(Self(self.0 + 1)).filter(|next| next.0 < NAMES.len())
    }

    /// The request that tells the other server.
    pub fn hello(self, protocol: Protocol) -> [&'static [u8]; 4] {
        let version = if protocol == Protocol::Resp3 { b"3" } else { b"2" };
        [b"HELLO", version, b"SETNAME", NAMES[self.0].as_bytes()]
    }
}
