//! BITCOUNT and BITPOS over a part of a string: [`count()`] and [`position()`].

use std::ops::Range;

use ferrokit_engine::{Offset, Span};

use super::BitsError;
use super::vectors::{first_other, ones};

/// The unit of a range's ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RangeUnit {
    /// Bytes.
    #[default]
    Byte,
    /// Bits.
    Bit,
}

impl RangeUnit {
    /// Parses `BYTE` or `BIT`.
    ///
    /// # Errors
    /// [`BitsError::Syntax`].
    pub fn parse(word: &[u8]) -> Result<Self, BitsError> {
        if word.eq_ignore_ascii_case(b"bit") {
            Ok(Self::Bit)
        } else if word.eq_ignore_ascii_case(b"byte") {
            Ok(Self::Byte)
        } else {
            Err(BitsError::Syntax)
        }
    }
}

/// A part of a string. Both ends are included, and negative ends count from the end of the string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BitRange {
    /// The first byte or bit.
    pub start: i64,
    /// The last byte or bit. `None` is the last of the string.
    pub end: Option<i64>,
    /// The unit of both ends.
    pub unit: RangeUnit,
}

impl BitRange {
    /// All of a string.
    pub const ALL: Self = Self { start: 0, end: None, unit: RangeUnit::Byte };

    /// The bytes that hold the range. A range before the string stands for its first byte instead.
    pub(crate) fn span(self) -> Span {
        let shift = if self.unit == RangeUnit::Bit { 3 } else { 0 };
        span_between(self.start >> shift, self.end.unwrap_or(-1) >> shift)
    }

    /// As [`position`], for a string of `len` bytes of which `get` has only those before byte
    /// `known`. Returns `None` if the answer depends on later ones.
    pub(crate) fn position_before<'a>(
        self,
        known: usize,
        len: usize,
        get: impl FnOnce(Range<usize>) -> &'a [u8],
        bit: bool,
    ) -> Option<Option<u64>> {
        let known = known as u64 * 8;
        match self.resolve(len) {
            Some((start, _)) if known <= start => None,
            Some((start, end)) if known < end => {
                let end = Some(known.cast_signed() - 1);
                let front = Self { start: start.cast_signed(), end, unit: RangeUnit::Bit };
                position_in(len, get, bit, front).map(Some)
            }
            _ => Some(position_in(len, get, bit, self)),
        }
    }

    /// The bytes that hold the range in a string of `len` bytes.
    pub(crate) fn bytes(self, len: usize) -> Range<usize> {
        self.resolve(len).map_or(0..0, |(start, end)| bytes_of(start, end))
    }

    /// The same bits of a string of `len` bytes, in a piece of it that begins at byte `offset`. The
    /// piece must begin among the [bytes](Self::bytes) of the range.
    pub(crate) fn in_piece(self, len: usize, offset: usize) -> Self {
        let (start, end) = self.resolve(len).unwrap_or_default();
        let moved = |bit: u64| bit.saturating_sub(8 * offset as u64).cast_signed();
        Self { start: moved(start), end: Some(moved(end) - 1), unit: RangeUnit::Bit }
    }

    /// The bits of the range in a string of `len` bytes: the first, and the one after the last.
    fn resolve(self, len: usize) -> Option<(u64, u64)> {
        let bytes = i64::try_from(len).ok()?;
        let total = match self.unit {
            RangeUnit::Byte => bytes,
            RangeUnit::Bit => bytes.checked_mul(8)?,
        };
        let from_end = |index: i64| if index < 0 { (index + total).max(0) } else { index };
        let start = from_end(self.start);
        let end = from_end(self.end.unwrap_or(total - 1)).min(total - 1);
        if start > end {
            return None;
        }
        let scale = if self.unit == RangeUnit::Byte { 8 } else { 1 };
        // Both ends are within the string.
        Some((start as u64 * scale, (end as u64 + 1) * scale))
    }
}

/// The number of ones in a part of a string.
pub fn count(value: &[u8], range: BitRange) -> u64 {
    count_in(value.len(), |bytes| &value[bytes], range)
}

/// As [`count`], for a string of `len` bytes whose parts `get` returns.
pub(crate) fn count_in<'a>(
    len: usize,
    get: impl FnOnce(Range<usize>) -> &'a [u8],
    range: BitRange,
) -> u64 {
    // As in Redis: a range such as -1 to -5 is empty, even if both ends would be 0 in a short
    // string.
    if range.start < 0 && range.end.is_some_and(|end| end < 0 && range.start > end) {
        return 0;
    }
    let Some((start, end)) = range.resolve(len) else { return 0 };
    let part = get(bytes_of(start, end));
    let ones = ones(part);
    let (before, after) = margins(start, end);
    let in_margins = part.first().map_or(0, |byte| (byte & before).count_ones())
        + part.last().map_or(0, |byte| (byte & after).count_ones());
    ones - u64::from(in_margins)
}

/// The position of the first bit in the range that equals `bit`.
///
/// If the range has no end, a zero is also found directly after the string.
pub fn position(value: &[u8], bit: bool, range: BitRange) -> Option<u64> {
    position_in(value.len(), |bytes| &value[bytes], bit, range)
}

/// As [`position`], for a string of `len` bytes whose parts `get` returns.
fn position_in<'a>(
    len: usize,
    get: impl FnOnce(Range<usize>) -> &'a [u8],
    bit: bool,
    range: BitRange,
) -> Option<u64> {
    let (start, end) = range.resolve(len)?;
    let part = get(bytes_of(start, end));
    let (before, _) = margins(start, end);
    let skipped = if bit { 0x00 } else { 0xff };
    // Bits before the range must not match.
    let masked = |byte: u8| if bit { byte & !before } else { byte | before };
    let (&first, rest) = part.split_first()?;
    let (index, byte) = if masked(first) == skipped {
        let index = first_other(rest, skipped).map_or(part.len(), |index| index + 1);
        (index, part.get(index).copied())
    } else {
        (0, Some(masked(first)))
    };
    let within = match byte {
        Some(byte) if bit => byte.leading_zeros(),
        Some(byte) => byte.leading_ones(),
        None => 0,
    };
    let found = (start / 8 + index as u64) * 8 + u64::from(within);
    if found < end {
        return Some(found);
    }
    (!bit && range.end.is_none()).then_some(end)
}

/// The bytes that hold the bits from `start` to before `end`.
fn bytes_of(start: u64, end: u64) -> Range<usize> {
    (start / 8) as usize..end.div_ceil(8) as usize
}

/// Masks for the bits of the first byte before `start`, and for those of the last byte from `end`
/// on.
fn margins(start: u64, end: u64) -> (u8, u8) {
    let before = !(0xff_u8 >> (start % 8));
    let after = if end.is_multiple_of(8) { 0 } else { 0xff_u8 >> (end % 8) };
    (before, after)
}

/// Returns the span from byte `first` to byte `last`. Negative ones count from the end.
pub(crate) fn span_between(first: i64, last: i64) -> Span {
    let offset = |index: i64, after: usize| {
        let bytes = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index < 0 {
            Offset::FromEnd(bytes - after)
        } else {
            Offset::FromStart(bytes.saturating_add(after))
        }
    };
    Span { start: offset(first, 0), end: offset(last, 1) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::get;
    use super::*;

    fn range(start: i64, end: Option<i64>, unit: RangeUnit) -> BitRange {
        BitRange { start, end, unit }
    }

    #[test]
    fn counts_are_those_of_redis() {
        use RangeUnit::{Bit, Byte};
        for (value, start, end, unit, expected) in [
            (&b"foobar"[..], 0, -1, Byte, 26),
            (b"foobar", 0, 0, Byte, 4),
            (b"foobar", 1, 1, Byte, 6),
            (b"foobar", 5, 30, Bit, 17),
            (b"foobar", 0, -1, Bit, 26),
            (b"foobar", -100, -90, Byte, 4),
            (b"foobar", -90, -100, Byte, 0),
            (b"foobar", 6, 9, Byte, 0),
            (b"foobar", i64::MIN, i64::MAX, Bit, 26),
            (b"__PPxxxxxxxxxxxxxxxxRR__", -6, -1, Byte, 26),
            (b"", 0, -1, Byte, 0),
        ] {
            assert_eq!(count(value, range(start, Some(end), unit)), expected, "{start} {end}");
        }
        assert_eq!(count(b"foobar", BitRange::ALL), 26);
    }

    #[test]
    fn a_zero_is_found_after_a_string_of_ones_only_without_an_end() {
        let ones = [0xff; 3];
        assert_eq!(position(&ones, false, BitRange::ALL), Some(24));
        assert_eq!(position(&ones, false, range(0, Some(-1), RangeUnit::Byte)), None);
        assert_eq!(position(&ones, false, range(2, None, RangeUnit::Byte)), Some(24));
        assert_eq!(position(&ones, false, range(3, None, RangeUnit::Byte)), None);
        assert_eq!(position(&ones, true, range(13, None, RangeUnit::Bit)), Some(13));
        assert_eq!(position(b"", false, BitRange::ALL), None);
        assert_eq!(position(&[0; 100], true, BitRange::ALL), None);
    }

    fn any_range() -> impl Strategy<Value = BitRange> {
        let end = prop::option::of(-300_i64..300);
        let unit = prop_oneof![Just(RangeUnit::Byte), Just(RangeUnit::Bit)];
        (-300_i64..300, end, unit).prop_map(|(start, end, unit)| range(start, end, unit))
    }

    /// The bits of the range, one by one.
    fn bits_in(value: &[u8], range: BitRange) -> Vec<u64> {
        let total = value.len() as i64 * if range.unit == RangeUnit::Bit { 8 } else { 1 };
        let scale = 8 * value.len() as u64 / total.max(1) as u64;
        let absolute = |index: i64| if index < 0 { (total + index).max(0) } else { index };
        let start = absolute(range.start);
        let end = absolute(range.end.unwrap_or(-1));
        (0..total)
            .filter(|index| (start..=end).contains(index))
            .flat_map(|index| index as u64 * scale..(index as u64 + 1) * scale)
            .collect()
    }

    /// Byte strings with long runs of zeros and ones.
    fn any_value() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![3 => Just(0), 3 => Just(0xff), 1 => any::<u8>()], 0..40)
    }

    proptest! {
        #[test]
        fn count_and_position_match_a_naive_search(value in any_value(), range in any_range()) {
            let bits = bits_in(&value, range);
            let is_backwards = range.start < 0 && range.end.is_some_and(|end| end < 0 && range.start > end);
            if !is_backwards {
                let ones = bits.iter().filter(|bit| get(&value, **bit)).count() as u64;
                prop_assert_eq!(count(&value, range), ones);
            }
            for wanted in [false, true] {
                let mut found = bits.iter().copied().find(|bit| get(&value, *bit) == wanted);
                if !wanted && range.end.is_none() && found.is_none() && !bits.is_empty() {
                    found = Some(value.len() as u64 * 8);
                }
                prop_assert_eq!(position(&value, wanted, range), found);
            }
        }

        #[test]
        fn a_search_of_a_beginning_has_the_right_answer_or_none(
            value in any_value(), range in any_range(), bit: bool,
        ) {
            let whole = position(&value, bit, range);
            for known in 0..=value.len() {
                let found = range.position_before(known, value.len(), |it| &value[..known][it], bit);
                let is_known = known == value.len() || whole.is_some_and(|at| at < known as u64 * 8);
                prop_assert!(found == Some(whole) || found.is_none() && !is_known);
            }
        }

        #[test]
        fn extreme_range_bounds_work(value in any_value(), start: i64, end: Option<i64>) {
            for unit in [RangeUnit::Byte, RangeUnit::Bit] {
                let _ = count(&value, range(start, end, unit));
                let _ = position(&value, true, range(start, end, unit));
            }
        }
    }
}
