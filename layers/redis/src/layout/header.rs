//! [`Header`]: the start of a collection's head.
//!
//! ```text
//! head    = kind format encoding id [seed nodes first_free outside] {detached} section_count section* <deadline> content*
//! section = len count shape [weight]                            numbers are unsigned LEB128
//! ```
//!
//! The fields in brackets are left out if the number before them is 0.
//!
//! A head has format 1 while it has detached subtrees or a deadline, and
//! otherwise format 0. Only format 1 has the field in braces, and it leaves out no weight.
//!
//! The deadline is there if `detached` is there and 0. A version that knows no deadlines refuses
//! such a head for its length, but still reads its id. With a format that it does not know, it
//! would take the pages for orphans and delete them.

use std::ops::Deref;

use ferrokit_engine::{Parts, Span, UnixMillis};
use ferrokit_primitives::leb128;

use super::element::push_number;
use super::kind::{KIND_BYTES_MAX, Kind};
use super::paged_strings::StringHead;
use super::value::Type;

const FORMAT: u8 = 0;
const EXTENDED_FORMAT: u8 = 1;
/// The most sections of a collection.
pub(super) const SECTIONS: usize = 6;
/// No header is longer.
pub(crate) const HEADER_BYTES_MAX: usize = KIND_BYTES_MAX + 3 + 10 * (6 + 4 * SECTIONS);

/// The encoding that Redis would give to a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Encoding {
    /// Small. A table keeps the order of insertion.
    #[default]
    Listpack = 0,
    /// A small set of integers, in ascending order.
    Intset = 1,
    /// Any size.
    Large = 2,
}

impl Encoding {
    /// What OBJECT ENCODING answers.
    pub(crate) fn name(self, kind: Type) -> &'static str {
        match (self, kind) {
            (_, Type::Stream) => "stream",
            (Self::Listpack, _) => "listpack",
            (Self::Intset, _) => "intset",
            (Self::Large, Type::List) => "quicklist",
            (Self::Large, Type::SortedSet) => "skiplist",
            (Self::Large, _) => "hashtable",
        }
    }
}

/// Names the pages of one collection. A head without pages stores 0, which no pages have.
pub(crate) type CollectionId = u64;

/// One table, tree or note of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Section {
    /// The bytes of its content in the head.
    pub(crate) len: usize,
    /// Its elements.
    pub(crate) count: usize,
    /// The buckets of a table, or the levels of pages of a tree. 0 if the head has the elements.
    pub(crate) shape: u32,
    /// The bytes of its elements in the head and in pages, without values that lie outside.
    /// Detached leaves count until they are freed.
    pub(crate) weight: usize,
}

/// What a head says about its collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Header {
    pub(crate) encoding: Encoding,
    pub(crate) id: CollectionId,
    /// Keeps clients from choosing keys that share a bucket.
    pub(crate) seed: u64,
    /// The nodes below this number exist, in use or free.
    pub(crate) nodes: u32,
    /// The first free node, plus 1. Each free node names the next in the same way.
    pub(crate) first_free: u32,
    /// The bytes of the values that have pages of their own.
    pub(crate) outside_bytes: usize,
    /// The top record of the detached subtrees, plus 1.
    pub(crate) detached: u32,
    /// The earliest expiry of a hash's fields. A hash has no detached subtrees.
    pub(crate) deadline: Option<UnixMillis>,
    pub(crate) sections: [Section; SECTIONS],
}

impl Header {
    /// Parses the bytes behind the kind, and leaves the contents of the sections.
    #[inline]
    pub(crate) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let format = *bytes.split_off_first().filter(|format| **format <= EXTENDED_FORMAT)?;
        let encoding = match bytes.split_off_first()? {
            0 => Encoding::Listpack,
            1 => Encoding::Intset,
            2 => Encoding::Large,
            _ => return None,
        };
        let mut header = Self { encoding, id: leb128::take(bytes)?, ..Self::default() };
        if header.id != 0 {
            header.seed = take(bytes)?;
            header.nodes = take(bytes)?;
            header.first_free = take(bytes)?;
            header.outside_bytes = take(bytes)?;
        }
        if format == EXTENDED_FORMAT {
            header.detached = take(bytes)?;
        }
        for section in header.sections.get_mut(..take::<usize>(bytes)?)? {
            let len = take::<u32>(bytes)? as usize;
            let count = take(bytes)?;
            let shape = take(bytes)?;
            let weight = if shape == 0 && format == FORMAT { len } else { take(bytes)? };
            *section = Section { len, count, shape, weight };
        }
        if format == EXTENDED_FORMAT && header.detached == 0 {
            header.deadline = Some(UnixMillis(take(bytes)?));
        }
        Some(header)
    }

    /// Returns the kind and the header.
    pub(crate) fn encode(&self, kind: Kind) -> EncodedHeader {
        let mut out = EncodedHeader { bytes: [0; HEADER_BYTES_MAX], len: 0 };
        let has_detached = self.detached != 0;
        debug_assert!(!has_detached || self.deadline.is_none());
        let is_extended = has_detached || self.deadline.is_some();
        let format = if is_extended { EXTENDED_FORMAT } else { FORMAT };
        kind.encode(&mut out);
        out.extend([format, self.encoding as u8]);
        let mut push = |numbers: &[u64]| numbers.iter().for_each(|it| push_number(&mut out, *it));
        push(&[self.id]);
        if self.id != 0 {
            push(&[
                self.seed,
                self.nodes.into(),
                self.first_free.into(),
                self.outside_bytes as u64,
            ]);
        }
        if is_extended {
            push(&[self.detached.into()]);
        }
        let is_used = |it: &Section| it.len > 0 || it.shape > 0 || has_detached && it.weight > 0;
        let last_used = self.sections.iter().rposition(is_used);
        let used = &self.sections[..last_used.map_or(0, |last| last + 1)];
        push(&[used.len() as u64]);
        for section in used {
            push(&[section.len as u64, section.count as u64, section.shape.into()]);
            if section.shape > 0 || is_extended {
                push(&[section.weight as u64]);
            }
        }
        if let Some(deadline) = self.deadline {
            push(&[deadline.0]);
        }
        out
    }

    /// What OBJECT ENCODING answers.
    pub(crate) fn encoding_name(&self, kind: Type) -> &'static str {
        match self.encoding {
            Encoding::Listpack if self.deadline.is_some() => "listpackex",
            encoding => encoding.name(kind),
        }
    }

    /// The id of the pages, if there are any.
    #[inline]
    pub(crate) fn pages(&self) -> Option<CollectionId> {
        Some(self.id).filter(|id| *id != 0)
    }

    /// The bytes of the head behind the header.
    #[inline]
    pub(crate) fn contents_len(&self) -> usize {
        self.sections.iter().map(|section| section.len).sum()
    }

    /// The elements of the first section: those of a hash, a set or a sorted set.
    pub(crate) fn first_count(&self) -> usize {
        self.sections[0].count
    }

    /// The bytes of the elements that lie in pages.
    pub(crate) fn paged_bytes(&self) -> usize {
        self.sections
            .iter()
            .filter(|it| it.shape > 0)
            .fold(self.outside_bytes, |bytes, it| bytes + it.weight)
    }

    /// Returns the header of a stored value, if that is a collection.
    pub(crate) fn of(stored: &[u8]) -> Option<Self> {
        let (_, mut bytes) = Kind::split(stored)?;
        Self::take(&mut bytes)
    }

    /// The bytes of a head that have its header.
    pub(crate) const SPAN: Span = Span::at(0, HEADER_BYTES_MAX);

    /// Returns the id of the pages of any value that has some. [`SPAN`](Self::SPAN) was read.
    pub(crate) fn pages_in(parts: Parts<'_>) -> Option<CollectionId> {
        parts.span(Self::SPAN).and_then(Self::pages_of)
    }

    /// Returns a stored value that has pages with another id for them.
    pub(crate) fn with_pages(stored: &[u8], id: CollectionId) -> Vec<u8> {
        let collection = Kind::split(stored).and_then(|(kind, mut contents)| {
            let header = Self { id, ..Self::take(&mut contents)? };
            Some([&header.encode(kind), contents].concat())
        });
        collection.unwrap_or_else(|| StringHead::encode(id).to_vec())
    }

    pub(crate) fn pages_of(stored: &[u8]) -> Option<CollectionId> {
        Self::of(stored).map_or_else(|| StringHead::id_in(stored), |header| header.pages())
    }
}

/// The bytes of a header.
pub(crate) struct EncodedHeader {
    bytes: [u8; HEADER_BYTES_MAX],
    len: usize,
}

impl Extend<u8> for EncodedHeader {
    #[inline(always)]
    fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
        for byte in bytes {
            self.bytes[self.len] = byte;
            self.len += 1;
        }
    }
}

impl Deref for EncodedHeader {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[inline(always)]
fn take<T: TryFrom<u64>>(bytes: &mut &[u8]) -> Option<T> {
    leb128::take(bytes)?.try_into().ok()
}
