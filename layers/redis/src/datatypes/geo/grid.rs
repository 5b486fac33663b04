//! The grid of geohashes. At each level, longitudes and latitudes are halved once more. The number
//! of a [`Cell`] interleaves the bits of its column and its row, so the finer cells within it have
//! adjacent numbers.

use std::ops::Range;

/// The level of scores. Its 52 bits fit into a double.
pub(super) const FINEST_LEVEL: u32 = 26;
pub(super) const LONGITUDES: Axis = Axis { degrees_max: 180.0 };
/// The latitudes of the Web Mercator projection.
pub(super) const LATITUDES: Axis = Axis { degrees_max: 85.051_128_78 };

/// Degrees on both sides of zero.
#[derive(Clone, Copy)]
pub(super) struct Axis {
    pub(super) degrees_max: f64,
}

impl Axis {
    /// Returns the column or row of a coordinate. As in Redis, the highest coordinate gets one of
    /// its own, behind the last.
    pub(super) fn index(self, degrees: f64, level: u32) -> u32 {
        ((degrees + self.degrees_max) / (2.0 * self.degrees_max) * f64::from(1_u32 << level)) as u32
    }

    /// Returns the degrees that a column or row covers.
    pub(super) fn span(self, index: u32, level: u32) -> Range<f64> {
        let index = f64::from(index);
        let count = f64::from(1_u32 << level);
        let edge = |index: f64| index / count * (2.0 * self.degrees_max) - self.degrees_max;
        edge(index)..edge(index + 1.0)
    }

    /// Returns the middle of a column or row of the finest level.
    pub(super) fn middle(self, index: u32) -> f64 {
        let span = self.span(index, FINEST_LEVEL);
        span.start.midpoint(span.end).min(self.degrees_max)
    }
}

/// Returns the column or row that is `step` further, around the globe.
pub(super) fn neighbour(index: u32, step: i32, level: u32) -> u32 {
    if step == 0 { index } else { index.wrapping_add_signed(step) % (1 << level) }
}

/// A cell of some level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) column: u32,
    pub(super) row: u32,
}

impl Cell {
    pub(super) fn with_number(number: u64) -> Self {
        Self { column: even_bits(number >> 1), row: even_bits(number) }
    }

    pub(super) fn number(self) -> u64 {
        (to_even_bits(self.column) << 1) | to_even_bits(self.row)
    }

    /// Returns the scores of the positions in this cell.
    pub(super) fn scores(self, level: u32) -> Range<f64> {
        let first_score = |number: u64| (number << (2 * (FINEST_LEVEL - level))) as f64;
        first_score(self.number())..first_score(self.number() + 1)
    }
}

/// Returns the mask in which `width` ones and `width` zeros alternate.
#[inline(always)]
const fn stripes(width: u32) -> u64 {
    u64::MAX / ((1 << width) + 1)
}

fn to_even_bits(index: u32) -> u64 {
    let spread = |bits: u64, width: u32| (bits | (bits << width)) & stripes(width);
    [16, 8, 4, 2, 1].into_iter().fold(u64::from(index), spread)
}

fn even_bits(number: u64) -> u32 {
    let gather = |bits: u64, width: u32| (bits | (bits >> width)) & stripes(2 * width);
    [1, 2, 4, 8, 16].into_iter().fold(number & stripes(1), gather) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_interleaves_column_and_row() {
        assert_eq!(Cell { column: 0b110, row: 0b011 }.number(), 0b10_11_01);
        for number in [0, 0x0123_4567_89AB_CDEF, u64::MAX] {
            assert_eq!(Cell::with_number(number).number(), number);
        }
    }
}
