//! [`Key`]: the name of an entry. The first byte `S` belongs to the search indexes.

use std::ops::Deref;

use ferrokit_cypher::graph::Side;
use ferrokit_cypher::schema::EntityKind;
use ferrokit_cypher::value::{NodeId, Token};
use ferrokit_primitives::leb128;

/// A letter, a token of 24 bits, and a number of 32 bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key(u64);

/// The entries that nodes and edges both have. Those of edges have the letter in lower case.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Family {
    All = b'A',
    Block = b'B',
    Count = b'C',
    Free = b'F',
    Labelled = b'L',
    Value = b'V',
    Wide = b'W',
}

pub(crate) struct TableKey {
    bytes: [u8; 9],
    len: usize,
}

impl Key {
    pub(crate) const SCHEMA: Self = Self::of_letter(b'M');
    pub(crate) const PROGRESS: Self = Self::of_letter(b'P');
    pub(crate) const NEGATIVE: Self = Self::of_letter(b'n');

    const fn of_letter(letter: u8) -> Self {
        Self((letter as u64) << 56)
    }

    #[inline]
    pub(crate) fn new(family: Family, entity: EntityKind) -> Self {
        match entity {
            EntityKind::Node => Self::of_letter(family as u8),
            EntityKind::Edge => Self::of_letter((family as u8).to_ascii_lowercase()),
        }
    }

    #[inline]
    pub(crate) fn links(node: NodeId, side: Side) -> Self {
        Self::of_letter(if side == Side::Outgoing { b'O' } else { b'I' }).at(node.0)
    }

    #[inline]
    pub(crate) fn of(self, token: Token) -> Self {
        Self(self.0 | u64::from(token.0 & 0xff_ffff) << 32)
    }

    #[inline]
    pub(crate) fn at(self, number: u32) -> Self {
        Self(self.0 | u64::from(number))
    }

    #[inline]
    pub(crate) fn in_table(self) -> TableKey {
        let mut key = TableKey { bytes: [(self.0 >> 56) as u8; 9], len: 1 };
        leb128::encode(self.0 & (u64::MAX >> 8), |byte| {
            key.bytes[key.len] = byte;
            key.len += 1;
        });
        key
    }

    pub(crate) fn in_tree(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

impl Deref for TableKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}
