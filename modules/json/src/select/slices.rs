//! [`Slice`]: the elements that `[start:end:step]` selects, as in RFC 9535.

use std::ops::Range;

use crate::path::from_start;

pub(super) struct Slice {
    /// From the lowest index that may be selected to behind the highest.
    span: Range<usize>,
    step: i64,
}

impl Slice {
    pub(super) fn new(start: Option<i64>, end: Option<i64>, step: i64, len: usize) -> Self {
        // Backwards, the start is the highest index, and the end lies before the lowest.
        let shift = i64::from(step < 0);
        let bound =
            |index| from_start(index, len).saturating_add(shift).clamp(0, len as i64) as usize;
        let (lower, upper) = if step < 0 { (end, start) } else { (start, end) };
        let lower = lower.map_or(0, bound);
        let upper = if step == 0 { lower } else { upper.map_or(len, bound).max(lower) };
        Self { span: lower..upper, step }
    }

    pub(super) fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    /// Whether an index within the span is selected.
    pub(super) fn contains(&self, index: usize) -> bool {
        let first = if self.step < 0 { self.span.end - 1 } else { self.span.start };
        (index.abs_diff(first) as u64).is_multiple_of(self.step.unsigned_abs())
    }
}
