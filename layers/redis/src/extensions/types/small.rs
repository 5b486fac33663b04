//! [`SmallValue`]: a value of a module whose table lies in its [head](crate::collection::head).

use std::ops::Range;

use ferrokit_engine::Entry;
use ferrokit_protocol::refusal::Result;

use super::ValueType;
use crate::collection::head::Head;
use crate::collection::sections::{STATE, TABLE};
use crate::db::Db;
use crate::drafts::Sharing;
use crate::layout::element::{element_at, find_key};
use crate::layout::kind::Kind;

/// The state and the table of a value, while the engine lends them.
#[derive(Clone, Copy)]
pub struct SmallValue<'a> {
    state: &'a [u8],
    table: &'a [u8],
}

impl<'a> SmallValue<'a> {
    /// `None` if the table has pages.
    #[inline]
    pub(super) fn of(head: &Head<'a>) -> Option<Self> {
        Some(Self { state: head.elements_of(STATE)?, table: head.elements_of(TABLE.0)? })
    }

    /// The state.
    #[inline]
    pub fn state(self) -> &'a [u8] {
        self.state
    }

    /// Returns the value of a key in the table.
    #[inline]
    pub fn table_get(self, key: &[u8]) -> Option<&'a [u8]> {
        self.place_of(key).map(|place| &self.table[place])
    }

    /// Where the value of a key lies within the table.
    #[inline]
    pub(super) fn place_of(self, key: &[u8]) -> Option<Range<usize>> {
        let found = find_key(self.table, key, |_| true)?;
        let (range, element) = element_at(self.table, found.start)?;
        Some(range.end - element.value.len()..range.end)
    }
}

impl Db<'_> {
    /// Lends a value whose table has no pages to `read`, and returns what that returns. That is one
    /// read of the engine, and cheaper than [`read_value`](Self::read_value). `read` must not block.
    ///
    /// `None` means that nothing was done, and the caller should use `read_value`: `read` has
    /// returned `None`, the key holds no such value, its table has pages, this view is inside a
    /// transaction, or other commands on the key share their copy with it.
    ///
    /// # Errors
    /// `T` is not registered; the engine's errors.
    #[inline]
    pub async fn read_small_value<T: ValueType, R: Send>(
        &mut self,
        key: &[u8],
        read: impl Fn(SmallValue<'_>) -> Option<R> + Sync,
    ) -> Result<Option<R>> {
        self.store.types().require::<T>()?;
        if !matches!(self.sharing, Sharing::None) || self.overlay.is_some() {
            return Ok(None);
        }
        let mut outcome = None;
        let mut visit = |entry: Entry<'_>| {
            let head = Head::parse(entry.value, entry.value.len(), Kind::Module(T::NAME));
            outcome = head.as_ref().and_then(SmallValue::of).and_then(&read);
        };
        self.peek_entry(key, &mut visit).await?;
        if outcome.is_some() {
            self.touch(key);
            self.looked_up(key, true);
        }
        Ok(outcome)
    }
}
