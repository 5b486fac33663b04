//! Measures whether the commit of a collection only removes data, which a full device accepts.

use super::Collection;
use crate::drafts::{Resize, Size};
use crate::layout::value::Type;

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
