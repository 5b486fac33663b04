//! The entries of the tree. The key of each begins with an [`Id`].

use std::ops::ControlFlow;

use ferrokit_module::types::{ValueReader, VisitEntry};
use ferrokit_module::{End, Result};
use smallvec::SmallVec;

use crate::refusals::DAMAGED;
use crate::value::packed;

pub(super) const ID_BYTES: usize = 6;
pub(super) const PART_BYTES: usize = ID_BYTES + size_of::<u32>();

/// A number that a document gives out once, in ascending order. It is big-endian.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(pub(super) [u8; ID_BYTES]);

impl Id {
    pub(super) fn number(self) -> u64 {
        let mut word = [0; 8];
        word[2..].copy_from_slice(&self.0);
        u64::from_be_bytes(word)
    }

    pub(super) fn next(self) -> Self {
        let [_, _, next @ ..] = (self.number() + 1).to_be_bytes();
        Self(next)
    }

    pub(super) fn key(self, suffix: &[u8]) -> SmallVec<[u8; 48]> {
        let mut key = SmallVec::from_slice(&self.0);
        key.extend_from_slice(suffix);
        key
    }
}

/// Refers to contents in the tree: `id (6) len (4)`. The length counts bytes, elements or members.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub(super) id: Id,
    pub(super) len: usize,
}

impl Part {
    pub(super) fn decode(bytes: &[u8; PART_BYTES]) -> Self {
        let [id @ .., a, b, c, d] = *bytes;
        Self { id: Id(id), len: u32::from_le_bytes([a, b, c, d]) as usize }
    }

    pub(super) fn encode(self) -> [u8; PART_BYTES] {
        let mut bytes = [0; PART_BYTES];
        bytes[..ID_BYTES].copy_from_slice(&self.id.0);
        bytes[ID_BYTES..].copy_from_slice(&(self.len as u32).to_le_bytes());
        bytes
    }

    /// Of a long string or a long object.
    pub(super) fn of(value: &[u8]) -> Result<Self> {
        packed::contents(value).first_chunk().map(Self::decode).ok_or(DAMAGED)
    }

    pub(super) fn to_value(self, tag: u8) -> Vec<u8> {
        packed::assemble(tag, &[&self.encode()])
    }
}

/// Visits the `count` entries whose keys begin with an id, and shows the rest of each key.
pub(super) async fn visit(
    reader: &mut ValueReader<'_>,
    id: Id,
    count: usize,
    visit: &mut VisitEntry<'_, ControlFlow<()>>,
) -> Result<()> {
    let first = reader.tree_rank(&id.0).await?;
    let mut is_damaged = first + count > reader.tree_len();
    let mut visit = |key: &[u8], value: &[u8]| match key.strip_prefix(&id.0) {
        Some(suffix) => visit(suffix, value),
        None => {
            is_damaged = true;
            ControlFlow::Break(())
        }
    };
    reader.tree_visit(first..first + count, End::Front, &mut visit).await?;
    if is_damaged { Err(DAMAGED) } else { Ok(()) }
}
