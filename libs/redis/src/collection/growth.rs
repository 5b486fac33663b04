//! [`Growth`]: whether the commits of collections only remove data.
//!
//! A removal rewrites the head and some pages, which an engine cannot tell from an insertion. So its
//! write is marked as [shrinking](mod@ferrokit_engine::shrinking), and a full device accepts it.

use smallvec::SmallVec;

use super::Collection;
use super::header::Header;
use super::kind::Kind;
use crate::overlay::WriteStamp;
use crate::value::Type;

/// The sections of a stream that have its entries. The others only track their delivery.
const STREAM_ENTRY_SECTIONS: usize = 3;

/// The size of a collection's contents, or its change.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    elements: isize,
    bytes: isize,
}

impl Size {
    #[inline]
    pub(super) fn of(header: &Header, kind: Kind) -> Self {
        let counted = if kind == Type::Stream { STREAM_ENTRY_SECTIONS } else { usize::MAX };
        let mut size = Self { elements: 0, bytes: header.outside_bytes.cast_signed() };
        for section in header.sections.iter().take(counted) {
            size.elements = size.elements.wrapping_add_unsigned(section.count);
            size.bytes = size.bytes.wrapping_add_unsigned(section.weight);
        }
        size
    }
}

/// What one commit does to the size of its collection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Resize {
    change: Size,
    pub(super) is_removal: bool,
}

impl Collection<'_> {
    /// Keeps a command that adds and trims from counting as a removal. Otherwise a producer would
    /// use up the reserve that its consumers need.
    pub(crate) fn note_addition(&mut self) {
        self.draft.has_added = true;
    }

    #[inline]
    pub(super) fn resize(&self) -> Resize {
        self.resize_from(self.draft.size_before)
    }

    #[inline]
    pub(super) fn resize_from(&self, before: Size) -> Resize {
        let after = Size::of(&self.draft.header, self.kind);
        let elements = after.elements.wrapping_sub(before.elements);
        let bytes = after.bytes.wrapping_sub(before.bytes);
        // A consumer has to read and acknowledge entries before it can remove them.
        let is_delivery = self.kind == Type::Stream && self.exists && elements == 0 && bytes <= 0;
        let is_removal = !self.draft.has_added && (elements < 0 || is_delivery);
        Resize { change: Size { elements, bytes }, is_removal }
    }
}

/// The sum of the commits within a transaction.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    change: Size,
    has_removal: bool,
    /// The writes of the heads, in ascending order.
    heads: SmallVec<[WriteStamp; 4]>,
}

impl Growth {
    pub(super) fn add(&mut self, resize: Resize, head: Option<WriteStamp>) {
        self.change.elements = self.change.elements.saturating_add(resize.change.elements);
        self.change.bytes = self.change.bytes.saturating_add(resize.change.bytes);
        self.has_removal |= resize.is_removal;
        self.heads.extend(head);
    }

    /// Whether the transaction removes elements or moves them, and stores nothing else. `stored` has
    /// the last write of each key that keeps a value, without the pages.
    pub(crate) fn only_removes(&self, mut stored: impl Iterator<Item = WriteStamp>) -> bool {
        self.has_removal
            && self.change.elements <= 0
            && self.change.bytes <= 0
            && stored.all(|write| self.heads.binary_search(&write).is_ok())
    }
}
