//! The names and values of a stream's elements.
//!
//! | element | name | value |
//! |---|---|---|
//! | the stream itself | `0` | nothing |
//! | a group | `1 incarnation group` | the id behind which it has begun |
//! | an acknowledged prefix | `2 incarnation origin group` | its last id, and the writer that says so |
//! | an entry | `3 id` | its names and values, each behind its length (LEB128) |
//!
//! The other numbers have 8 bytes, big-endian. An id has two of them.

use ferrokit_primitives::leb128;
use ferrokit_redis::streams::{Fields, StreamId};

use crate::crdt::Bytes;

/// One creation of a group. Regions may create the same group at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Incarnation<'a> {
    pub(super) group: &'a [u8],
    /// Random, or 0 for a group from before the stream was shared.
    pub(super) number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Name<'a> {
    Stream,
    Group(Incarnation<'a>),
    /// Of the entries of one origin.
    Prefix(Incarnation<'a>, u64),
    Entry(StreamId),
}

impl<'a> Name<'a> {
    pub(super) fn encode(self) -> Bytes {
        let (tag, numbers, group): (u8, &[u64], &[u8]) = match self {
            Self::Stream => (0, &[], &[]),
            Self::Group(it) => (1, &[it.number], it.group),
            Self::Prefix(it, origin) => (2, &[it.number, origin], it.group),
            Self::Entry(id) => (3, &[id.millis, id.sequence], &[]),
        };
        let mut name = encode_numbers(numbers);
        name.insert(0, tag);
        name.extend_from_slice(group);
        name
    }

    pub(super) fn decode(name: &'a [u8]) -> Option<Self> {
        let (tag, rest) = name.split_first()?;
        let incarnation = |start: usize| {
            Some(Incarnation { group: rest.get(start..)?, number: number_at(rest, 0)? })
        };
        match (tag, rest.len()) {
            (0, 0) => Some(Self::Stream),
            (1, _) => Some(Self::Group(incarnation(8)?)),
            (2, _) => Some(Self::Prefix(incarnation(16)?, number_at(rest, 1)?)),
            (3, 16) => id_in(rest).filter(|id| *id > StreamId::MIN).map(Self::Entry),
            _ => None,
        }
    }

    /// Whether the record of a stream may have this name with this value.
    pub(super) fn is_recorded_with(self, value: &[u8]) -> bool {
        matches!(
            (self, value.len()),
            (Self::Stream, 0) | (Self::Group(_), 16) | (Self::Prefix(..), 24)
        )
    }
}

pub(super) fn encode_numbers(numbers: &[u64]) -> Bytes {
    let mut bytes = Bytes::new();
    numbers.iter().for_each(|number| bytes.extend_from_slice(&number.to_be_bytes()));
    bytes
}

pub(super) fn number_at(bytes: &[u8], index: usize) -> Option<u64> {
    bytes.as_chunks().0.get(index).copied().map(u64::from_be_bytes)
}

/// The id with which some bytes begin.
pub(super) fn id_in(bytes: &[u8]) -> Option<StreamId> {
    Some(StreamId::new(number_at(bytes, 0)?, number_at(bytes, 1)?))
}

pub(super) fn encode_fields<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Bytes {
    let mut encoded = Bytes::new();
    for string in fields.flat_map(|(name, value)| [name, value]) {
        leb128::encode(string.len() as u64, |byte| encoded.push(byte));
        encoded.extend_from_slice(string);
    }
    encoded
}

pub(super) fn decode_fields(mut rest: &[u8]) -> Option<Fields<'_>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        fields.push((leb128::take_bytes(&mut rest)?, leb128::take_bytes(&mut rest)?));
    }
    Some(fields)
}
