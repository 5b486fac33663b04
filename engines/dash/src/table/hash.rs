//! [`KeyHash`]: the 64-bit hash of a key. Its bits say where the entry is stored.
//!
//! ```text
//! bit 63 .. 24     directory index, from the most significant bit on
//! bit 23 .. 8      home bucket in the segment
//! bit  7 .. 0      fingerprint
//! ```
//! Splits look at the high bits only, so an entry keeps its home bucket in every segment.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::segment::HOMES;

/// A slot keeps so many of the bits that splits look at.
pub(crate) const WINDOW_BITS: u32 = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(pub(crate) u64);

impl KeyHash {
    /// The pool's random seed keeps clients from choosing keys that fall into one bucket.
    #[inline(always)]
    pub(crate) fn new(seed: u64, key: &[u8]) -> Self {
        Self(xxh3_64_with_seed(key, seed))
    }

    /// The index into a directory of this depth.
    #[inline]
    pub(crate) fn prefix(self, depth: u32) -> u64 {
        // Two shifts, because a shift by 64 bits overflows.
        (self.0 >> 1) >> (63 - depth)
    }

    #[inline]
    pub(crate) fn home(self) -> usize {
        (usize::from((self.0 >> 8) as u16) * HOMES) >> 16
    }

    #[inline]
    pub(crate) fn fingerprint(self) -> u8 {
        self.0 as u8
    }

    /// The group of bits that has the one by which a segment of this depth is split.
    #[inline]
    pub(crate) fn window(self, depth: u32) -> u64 {
        self.0 << (depth - depth % WINDOW_BITS) >> (64 - WINDOW_BITS)
    }
}

/// A key with its hash.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key<'k> {
    pub(crate) bytes: &'k [u8],
    pub(crate) hash: KeyHash,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_and_windows_are_the_most_significant_bits() {
        let hash = KeyHash(0xc104_0000_0000_0000);
        assert_eq!([0, 1, 2, 3].map(|depth| hash.prefix(depth)), [0, 1, 3, 6]);
        assert_eq!([0, 6, 7].map(|depth| hash.window(depth)), [0x60, 0x60, 0x41]);
    }
}
