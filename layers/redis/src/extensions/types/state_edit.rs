//! [`StateEdit`]: overwrites bytes of the state of a module's value, in its [head](crate::collection::head).

use std::ops::Range;

use ferrokit_engine::Edit;

use super::small::SmallValue;
use crate::collection::head::{Head, splice_difference};
use crate::collection::sections::{STATE, TABLE};
use crate::layout::kind::Kind;
use crate::layout::type_name::TypeName;

/// The state of a value during [`Db::edit_state`](crate::Db::edit_state).
pub struct StateEdit<'a> {
    state: &'a [u8],
    /// The offset of the state in the head.
    start: usize,
    /// The length of the state after the edit.
    len: usize,
    small: Option<SmallValue<'a>>,
    /// The offset of the table in the head.
    table_start: usize,
    is_write: bool,
    edit: &'a mut Edit,
}

impl<'a> StateEdit<'a> {
    /// The state, without the writes of this edit.
    #[inline]
    pub fn state(&self) -> &'a [u8] {
        self.state
    }

    /// Overwrites bytes that no earlier write of this edit has covered. Those at both ends that stay
    /// the same are not logged.
    ///
    /// # Panics
    /// If they do not lie within the state.
    #[inline]
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let old = &self.state[offset..][..bytes.len()];
        splice_difference(self.start + offset, old, bytes, self.edit);
    }

    /// Replaces a range by bytes of any length. Later writes of this edit must lie before it.
    ///
    /// # Panics
    /// If the range does not lie within the state, or the state would become empty.
    #[inline]
    pub fn splice(&mut self, range: Range<usize>, bytes: &[u8]) {
        let old = &self.state[range.clone()];
        self.len = self.len - old.len() + bytes.len();
        assert!(self.len > 0, "an edit cannot remove the state");
        splice_difference(self.start + range.start, old, bytes, self.edit);
    }

    /// The value without the writes of this edit, if its table has no pages.
    #[inline]
    pub fn small_value(&self) -> Option<SmallValue<'a>> {
        self.small
    }

    /// Overwrites pieces of an entry in the table of a [small value](Self::small_value). Each has
    /// its offset within the entry's value.
    ///
    /// # Panics
    /// If there is no such entry, or a piece does not lie within it.
    #[inline]
    pub fn table_overwrite(&mut self, key: &[u8], pieces: &[(usize, impl AsRef<[u8]>)]) {
        let place = self.small.and_then(|small| small.place_of(key)).expect("the entry exists");
        for (offset, bytes) in pieces {
            let bytes = bytes.as_ref();
            assert!(offset + bytes.len() <= place.len(), "a piece lies beyond its entry");
            self.edit.write(self.table_start + place.start + offset, bytes);
        }
    }

    /// Makes this a read: nothing is stored, and the key does not count as modified.
    #[inline]
    pub fn keep_value(&mut self) {
        self.is_write = false;
    }

    /// Lends the state in a head to `change`, and mends the header if its length has changed.
    /// Returns the outcome, and whether the edit is to be stored.
    #[inline]
    pub(crate) fn apply<R>(
        stored: &'a [u8],
        name: TypeName,
        edit: &mut Edit,
        change: impl Fn(&mut StateEdit<'_>) -> Option<R>,
    ) -> Option<(R, bool)> {
        let mut head = Head::parse(stored, stored.len(), Kind::Module(name))?;
        let state = head.elements_of(STATE)?;
        let mut state_edit = StateEdit {
            state,
            start: head.start_of(STATE),
            len: state.len(),
            small: SmallValue::of(&head),
            table_start: head.start_of(TABLE.0),
            is_write: true,
            edit,
        };
        let outcome = change(&mut state_edit)?;
        let is_write = state_edit.is_write;
        if state_edit.len != state.len() {
            head.header.sections[STATE].len = state_edit.len;
            head.write_header(Kind::Module(name), edit);
        }
        Some((outcome, is_write))
    }
}
