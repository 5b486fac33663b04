//! [`Progress`]: how far the unfinished indexes of a graph are filled.

use std::ops::Range;

use super::{push_u32, take_u32};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress {
    /// A random number, by which the statement knows its own build.
    pub(crate) build: u64,
    /// A random number from the last step, or 0 if a query has changed the indexes since.
    pub(crate) seal: u64,
    /// The ids that the indexes lack. They are right for all others.
    pub(crate) gap: Range<u32>,
}

impl Progress {
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (build, rest) = bytes.split_first_chunk()?;
        let (seal, mut rest) = rest.split_first_chunk()?;
        let gap = take_u32(&mut rest)?..take_u32(&mut rest)?;
        let build = u64::from_le_bytes(*build);
        let seal = u64::from_le_bytes(*seal);
        rest.is_empty().then_some(Self { build, seal, gap })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [self.build.to_le_bytes(), self.seal.to_le_bytes()].concat();
        push_u32(&mut out, self.gap.start);
        push_u32(&mut out, self.gap.end);
        out
    }
}
