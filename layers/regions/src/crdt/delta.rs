//! [`Delta`]: a part of the state of a key, as the log and the links carry it.
//!
//! Its bytes are the length of the rest, the database, the key, the head, and then the kind, the
//! name and the cell of each element. A *commit* is some encoded deltas in a row.

use ferrokit_engine::KeyspaceId;
use smallvec::SmallVec;

use super::encoding::{Decoder, Encoder};
use super::wire::{Reader, damaged, put_bytes, put_number};
use super::{Bytes, Cell, Epoch, FieldExpiry, Head};
use crate::Result;

/// Stands for the kind of a field's expiry, before the name of the field. A release without these
/// refuses the delta, and would otherwise store a field.
const FIELD_EXPIRY: u8 = 7;

/// The types that have a merge rule. Of two in one key, the later one is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A string, a counter or a HyperLogLog.
    String,
    /// A set.
    Set,
    /// A sorted set.
    SortedSet,
    /// A hash.
    Hash,
    /// A list.
    List,
    /// A stream.
    Stream,
    /// A document of JSON.
    Json,
}

impl Kind {
    /// All kinds, in their order.
    pub const ALL: [Self; 7] = [
        Self::String,
        Self::Set,
        Self::SortedSet,
        Self::Hash,
        Self::List,
        Self::Stream,
        Self::Json,
    ];

    /// The inverse of `kind as u8`.
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.get(usize::from(byte)).copied()
    }
}

/// The part of a value that has one cell.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Element {
    /// The type of the value.
    pub kind: Kind,
    /// A field, a member, or whatever the type's view chooses.
    pub name: Bytes,
}

// A derived `clone` would copy item by item.
impl Clone for Element {
    fn clone(&self) -> Self {
        Self { kind: self.kind, name: Bytes::from_slice(&self.name) }
    }
}

/// A part of the state of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delta {
    /// The key's database.
    pub database: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// A part of its head.
    pub head: Head,
    /// Parts of some cells, in any order. No value is hidden.
    pub cells: SmallVec<[(Element, Cell); 1]>,
}

impl Delta {
    /// A delta that changes nothing.
    pub fn new(database: KeyspaceId, key: &[u8]) -> Self {
        Self {
            database,
            key: Bytes::from_slice(key),
            head: Head::default(),
            cells: SmallVec::new(),
        }
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.head.is_empty() && self.cells.is_empty()
    }

    /// Drops what every store has in the epoch `now`.
    pub fn strip_known(&mut self, now: Epoch) {
        self.head.strip_known(now);
        self.cells.retain(|(_, cell)| {
            cell.strip_known(now);
            !cell.is_empty()
        });
    }

    /// Appends its bytes to a commit.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        put_number(out, self.database.0.into());
        put_bytes(out, &self.key);
        let mut encoder = Encoder::new(out);
        encoder.head(&self.head);
        for (element, cell) in &self.cells {
            let field = element.expiring_field();
            encoder.out.push(if field.is_some() { FIELD_EXPIRY } else { element.kind as u8 });
            put_bytes(encoder.out, &field.as_ref().unwrap_or(element).name);
            encoder.cell(cell);
        }
        let len = out.len() - start;
        put_number(out, len as u64);
        out[start..].rotate_left(len);
    }
}

/// A delta of which only the key was read, so that a link can filter it.
#[derive(Debug, Clone, Copy)]
pub struct EncodedDelta<'a> {
    /// The key's database.
    pub database: KeyspaceId,
    /// The key.
    pub key: &'a [u8],
    /// All that [`Delta::encode`] wrote.
    pub bytes: &'a [u8],
    pub(super) state: &'a [u8],
}

impl<'a> EncodedDelta<'a> {
    /// The deltas of a commit. They end with an error if it is damaged.
    pub fn split(mut commit: &'a [u8]) -> impl Iterator<Item = Result<Self>> {
        std::iter::from_fn(move || {
            if commit.is_empty() {
                return None;
            }
            let first = Self::first(commit);
            commit = first.and_then(|it| commit.get(it.bytes.len()..)).unwrap_or_default();
            Some(first.ok_or_else(|| damaged("a commit")))
        })
    }

    /// Reads the rest.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn decode(&self) -> Result<Delta> {
        self.read_state().ok_or_else(|| damaged("a delta"))
    }

    fn first(commit: &'a [u8]) -> Option<Self> {
        let mut rest = Reader(commit);
        let mut body = Reader(rest.bytes()?);
        let database = KeyspaceId(body.number()?.try_into().ok()?);
        let key = body.bytes()?;
        let bytes = commit.get(..commit.len() - rest.0.len())?;
        Some(Self { database, key, bytes, state: body.0 })
    }

    fn read_state(&self) -> Option<Delta> {
        let mut decoder = Decoder::new(self.state);
        let mut delta = Delta::new(self.database, self.key);
        delta.head = decoder.head()?;
        while !decoder.is_done() {
            let code = decoder.reader.byte()?;
            let name = decoder.reader.bytes()?;
            let element = match code {
                FIELD_EXPIRY => Element { kind: Kind::Hash, name: FieldExpiry::name(name) },
                _ => Element { kind: Kind::from_byte(code)?, name: Bytes::from_slice(name) },
            };
            let cell = decoder.cell().filter(|cell| !cell.is_hidden())?;
            delta.cells.push((element, cell));
        }
        Some(delta)
    }
}
