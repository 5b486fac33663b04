//! Commands on sparse arrays: ARSET, ARGET, ARRING and others.
//!
//! An array is a tree of its elements, whose keys are their indexes as 8 bytes, big-endian. So a
//! gap costs nothing, and the elements in a range of indexes are counted by two searches. A note has
//! the *cursor*, the index at which ARINSERT goes on: 8 bytes, little-endian, or nothing for 0.
//!
//! Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.

mod commands;
pub(crate) mod elements;
mod ring;

use std::ops::{ControlFlow, RangeInclusive};

use ferrokit_protocol::refusal::{Refusal, Result};

use crate::collection::End;

/// The highest index of an element.
pub const INDEX_MAX: u64 = u64::MAX - 1;
/// As an end of the range of a [scan](crate::Db::array_scan), the index of the last element.
pub const LAST: u64 = u64::MAX;
/// The indexes that Redis keeps in one allocation.
pub const SLICE_LEN: u64 = 4096;
/// The refusal of an index above [`INDEX_MAX`].
pub const INVALID_INDEX: Refusal = Refusal::text("ERR invalid array index");

/// Receives the value at each index, or `None` for a gap.
pub type VisitSlots<'a> = dyn FnMut(Option<&[u8]>) + Send + 'a;
/// Receives elements with their indexes, and can end the visit.
pub type VisitElements<'a> = dyn FnMut(u64, &[u8]) -> ControlFlow<()> + Send + 'a;

/// The indexes from `start` to `end`, both included. They descend if `start` is the higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Indexes {
    /// The first index.
    pub start: u64,
    /// The last index.
    pub end: u64,
}

impl Indexes {
    fn ascending(self) -> RangeInclusive<u64> {
        self.start.min(self.end)..=self.start.max(self.end)
    }

    fn first_end(self) -> End {
        if self.start <= self.end { End::Front } else { End::Back }
    }

    fn reversed(self) -> Self {
        Self { start: self.end, end: self.start }
    }
}

/// What ARINFO tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArrayInfo {
    /// The number of elements.
    pub count: usize,
    /// The highest index of an element, plus 1.
    pub len: u64,
    /// The index at which ARINSERT goes on. Above [`INDEX_MAX`], none is left.
    pub cursor: u64,
}

fn checked(index: u64) -> Result<u64> {
    if index <= INDEX_MAX { Ok(index) } else { Err(INVALID_INDEX) }
}
