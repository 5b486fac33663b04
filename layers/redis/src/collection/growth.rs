//! Measures what the commit of a collection adds. A full device accepts a removal, and a quota refuses
//! a large addition.

use ferrokit_protocol::refusal::Result;

use super::Collection;
use crate::drafts::{Resize, Size};
use crate::layout::value::Type;
use crate::store::LARGE_WRITE_BYTES;

impl Collection<'_> {
    /// Keeps a command that adds and trims from counting as a removal. Otherwise a producer would
    /// use up the reserve that its consumers need.
    pub(crate) fn note_addition(&mut self) {
        self.draft.has_added = true;
    }

    /// Comes before the draft's changes are written.
    #[inline]
    pub(super) fn admit_growth(&self) -> Result<()> {
        if self.draft.used_bytes() < LARGE_WRITE_BYTES {
            return Ok(());
        }
        let growth = usize::try_from(self.resize().change.bytes).unwrap_or(0);
        if growth < LARGE_WRITE_BYTES {
            return Ok(());
        }
        let unwritten = self.draft.changed_pages().map(|(_, page)| page.bytes.len()).sum();
        self.store().admit_part_of_large_write(growth.min(unwritten))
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
