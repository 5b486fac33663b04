//! Sets of keys.

use std::fmt;

pub type Key = usize;

/// The third key lets a participant split while the home stays apart from it.
pub const KEY_COUNT: usize = 3;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Keys(u8);

impl Keys {
    pub const NONE: Self = Self(0);
    pub const A: Self = Self(0b001);
    pub const B: Self = Self(0b010);
    pub const C: Self = Self(0b100);
    pub const AB: Self = Self(0b011);
    pub const BC: Self = Self(0b110);
    pub const ABC: Self = Self(0b111);

    pub(crate) fn below(key: Key) -> Self {
        Self((1 << key) - 1)
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) fn within(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) fn is_empty(self) -> bool {
        self == Self::NONE
    }

    pub(crate) fn contains(self, key: Key) -> bool {
        self.0 & (1 << key) != 0
    }

    pub(crate) fn covers(self, other: Self) -> bool {
        other.without(self).is_empty()
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        !self.within(other).is_empty()
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Key> {
        (0..KEY_COUNT).filter(move |&key| self.contains(key))
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter()).finish()
    }
}
