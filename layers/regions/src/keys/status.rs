//! [`KeyStatus`]: the part of a shadow's head that no other region gets.
//!
//! ```text
//! head of a shadow = flags (1) kind (1) epoch [since] note head
//! ```
//!
//! `kind` is 0 for an absent key, and otherwise 1 above that of a delta. The name of a cell is its
//! kind as in a delta, and then the name of its element.

use ferrokit_engine::UnixMillis;
use ferrokit_redis::Result;
use smallvec::SmallVec;

use crate::crdt::wire::{Reader, damaged, put_bytes, put_number};
use crate::crdt::{Bytes, Element, Epoch, Head, Kind};

const HAS_RUNS: u8 = 1;
const IS_MIXED: u8 = 2;
const HAS_SINCE: u8 = 4;
const HAS_RESCUED: u8 = 8;
const HAS_FIELD_EXPIRIES: u8 = 16;
const HAS_RESCUED_FIELDS: u8 = 32;
const ALL_FLAGS: u8 = 63;

#[derive(Debug, Default)]
pub(super) struct KeyStatus {
    /// What the key held after its last write. If it is absent now, it has expired.
    pub(super) kind: Option<Kind>,
    /// Some cell may have live runs.
    pub(super) has_runs: bool,
    /// Some cell may be live although the key does not show its kind.
    pub(super) is_mixed: bool,
    /// This store has assigned expired elements again.
    pub(super) has_rescued: bool,
    /// Some cell may be the expiry of a field.
    pub(super) has_field_expiries: bool,
    /// This store has assigned fields again that had expired on their own.
    pub(super) has_rescued_fields: bool,
    /// The last epoch in which the key was queued for settling.
    pub(super) queued: Epoch,
    /// When the key last began in this store, if that is known.
    pub(super) since: Option<UnixMillis>,
    pub(super) note: Bytes,
}

impl KeyStatus {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(
            u8::from(self.has_runs) * HAS_RUNS
                + u8::from(self.is_mixed) * IS_MIXED
                + u8::from(self.since.is_some()) * HAS_SINCE
                + u8::from(self.has_rescued) * HAS_RESCUED
                + u8::from(self.has_field_expiries) * HAS_FIELD_EXPIRIES
                + u8::from(self.has_rescued_fields) * HAS_RESCUED_FIELDS,
        );
        out.push(self.kind.map_or(0, |kind| kind as u8 + 1));
        put_number(out, self.queued.0);
        if let Some(since) = self.since {
            put_number(out, since.0);
        }
        put_bytes(out, &self.note);
    }

    pub(super) fn decode(stored: &[u8]) -> Result<(Self, Head)> {
        let mut reader = Reader(stored);
        let status = Self::take(&mut reader).ok_or_else(|| damaged("the shadow of a key"))?;
        Ok((status, Head::decode(reader.0)?))
    }

    pub(super) fn take(reader: &mut Reader<'_>) -> Option<Self> {
        let flags = reader.byte().filter(|flags| *flags <= ALL_FLAGS)?;
        let kind = match reader.byte()? {
            0 => None,
            code => Some(Kind::from_byte(code - 1)?),
        };
        Some(Self {
            kind,
            has_runs: flags & HAS_RUNS != 0,
            is_mixed: flags & IS_MIXED != 0,
            has_rescued: flags & HAS_RESCUED != 0,
            has_field_expiries: flags & HAS_FIELD_EXPIRIES != 0,
            has_rescued_fields: flags & HAS_RESCUED_FIELDS != 0,
            queued: Epoch(reader.number()?),
            since: if flags & HAS_SINCE == 0 { None } else { Some(UnixMillis(reader.number()?)) },
            note: Bytes::from_slice(reader.bytes()?),
        })
    }
}

#[inline]
pub(super) fn cell_name(element: &Element) -> SmallVec<[u8; 64]> {
    let kind = element.kind as u8;
    let len = 1 + element.name.len();
    let mut name = match len <= 64 {
        true => SmallVec::from_buf_and_len([kind; 64], len),
        false => SmallVec::from_elem(kind, len),
    };
    name[1..].copy_from_slice(&element.name);
    name
}

pub(super) fn element_of(cell_name: &[u8]) -> Option<Element> {
    let (kind, name) = cell_name.split_first()?;
    Some(Element { kind: Kind::from_byte(*kind)?, name: Bytes::from_slice(name) })
}
