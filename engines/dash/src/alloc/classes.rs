//! Sizes: short objects are cells of a size class, all others are extents.

use crate::pool::layout::{BLOCK_BYTES, GRANULE_BYTES};

/// Up to here there is a class for each multiple of a granule.
const LINEAR_BYTES_MAX: u64 = 256;
const LINEAR_CLASSES: u64 = LINEAR_BYTES_MAX / GRANULE_BYTES;
/// Above that, each doubling has so many classes.
const STEPS: u64 = 8;
const CELL_BYTES_MAX: u64 = 2048;
pub(super) const CLASSES: usize =
    (LINEAR_CLASSES + STEPS * (CELL_BYTES_MAX / LINEAR_BYTES_MAX).ilog2() as u64) as usize;

/// The size and the address of an extent are multiples of this.
pub(super) const EXTENT_UNIT_BYTES: u64 = 256;

/// A size of cells. A slab is a block that is divided into cells of one class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Class(u8);

impl Class {
    /// The class of an object. `None` if it takes an extent.
    #[inline]
    pub(crate) fn of(bytes: u64) -> Option<Self> {
        if bytes <= LINEAR_BYTES_MAX {
            return Some(Self((bytes.saturating_sub(1) / GRANULE_BYTES) as u8));
        }
        if bytes > CELL_BYTES_MAX {
            return None;
        }
        let doubling = ((bytes - 1) / LINEAR_BYTES_MAX).ilog2();
        let base = LINEAR_BYTES_MAX << doubling;
        let step = (bytes - 1 - base) / (base / STEPS);
        Some(Self((LINEAR_CLASSES + u64::from(doubling) * STEPS + step) as u8))
    }

    pub(crate) fn from_index(index: usize) -> Option<Self> {
        (index < CLASSES).then_some(Self(index as u8))
    }

    #[inline]
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }

    #[inline]
    pub(crate) fn cell_bytes(self) -> u64 {
        let index = u64::from(self.0);
        let Some(beyond) = index.checked_sub(LINEAR_CLASSES) else {
            return (index + 1) * GRANULE_BYTES;
        };
        let base = LINEAR_BYTES_MAX << (beyond / STEPS);
        base + base / STEPS * (beyond % STEPS + 1)
    }

    /// The bytes of a slab that its cells take. The rest is slack.
    pub(crate) fn slab_bytes(self) -> u64 {
        BLOCK_BYTES / self.cell_bytes() * self.cell_bytes()
    }
}

/// The space that an object of this length takes.
pub(crate) fn rounded_bytes(bytes: u64) -> u64 {
    Class::of(bytes).map_or_else(|| bytes.next_multiple_of(EXTENT_UNIT_BYTES), Class::cell_bytes)
}

/// Consecutive cells of one slab, or an extent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) at: u64,
    pub(crate) bytes: u64,
    pub(crate) class: Option<Class>,
}

impl Span {
    /// The space of one object.
    pub(crate) fn of_object(at: u64, bytes: u64) -> Self {
        Self { at, bytes: rounded_bytes(bytes), class: Class::of(bytes) }
    }

    pub(crate) fn end(self) -> u64 {
        self.at + self.bytes
    }

    /// Whether the allocator can have made it.
    pub(crate) fn is_aligned(self) -> bool {
        let offset = self.at % BLOCK_BYTES;
        let unit = self.class.map_or(EXTENT_UNIT_BYTES, Class::cell_bytes);
        let fits = self.class.is_none_or(|class| offset + self.bytes <= class.slab_bytes());
        fits && self.bytes > 0 && offset.is_multiple_of(unit) && self.bytes.is_multiple_of(unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_gets_the_least_class_that_holds_it() {
        for bytes in 1..=CELL_BYTES_MAX {
            let mut classes = (0..CLASSES).filter_map(Class::from_index);
            assert_eq!(Class::of(bytes), classes.find(|it| it.cell_bytes() >= bytes), "{bytes}");
        }
        assert_eq!(Class::of(CELL_BYTES_MAX + 1), None);
        assert_eq!(rounded_bytes(CELL_BYTES_MAX + 1), CELL_BYTES_MAX + EXTENT_UNIT_BYTES);
    }
}
