//! [`Part`]: some elements of one key. A *chunk* is some parts in a row.
//!
//! ```text
//! part = flags (1) kind (1) delta
//! ```
//!
//! `kind` is 0 for an absent key, and otherwise 1 above that of an element.

use ferrokit_redis::Result;

use crate::crdt::wire::damaged;
use crate::crdt::{Delta, EncodedDelta, Kind};

const IS_FIRST: u8 = 1;
const IS_LAST: u8 = 2;

#[derive(Debug)]
pub(super) struct Part {
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    /// What the source's key shows.
    pub(super) kind: Option<Kind>,
    /// Whole cells with their bases. Only the first part has a head. A later removal must come with
    /// the merge, which also applies it to the bases of the earlier parts.
    pub(super) delta: Delta,
}

impl Part {
    pub(super) fn encode(&self, chunk: &mut Vec<u8>) {
        chunk.push(u8::from(self.is_first) * IS_FIRST + u8::from(self.is_last) * IS_LAST);
        chunk.push(self.kind.map_or(0, |kind| kind as u8 + 1));
        self.delta.encode(chunk);
    }

    /// Takes a part from the front of a chunk.
    pub(super) fn take(chunk: &mut &[u8]) -> Result<Self> {
        let damage = || damaged("a chunk of a copy");
        let [flags @ 0..=3, kind, rest @ ..] = *chunk else { return Err(damage()) };
        let kind =
            kind.checked_sub(1).map(|it| Kind::from_byte(it).ok_or_else(damage)).transpose()?;
        let encoded = EncodedDelta::split(rest).next().ok_or_else(damage)??;
        *chunk = &rest[encoded.bytes.len()..];
        let delta = encoded.decode()?;
        Ok(Self { is_first: flags & IS_FIRST != 0, is_last: flags & IS_LAST != 0, kind, delta })
    }
}
