//! [`LogicalAddress`]: the address of a record in the record log, in memory or on disk.

use std::fmt;

/// An address in the record log: 48 bits that count 8-byte words. Addresses are never reused. The
/// high bits are the page number, the low bits the offset in the page. 0 is the null address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct LogicalAddress(u64);

impl LogicalAddress {
    /// Bits of an address.
    pub(crate) const BITS: u32 = 48;
    /// All bits of an address.
    pub(crate) const MASK: u64 = (1 << Self::BITS) - 1;
    /// No record.
    pub(crate) const NULL: Self = Self(0);

    /// Returns the address in the low bits of a word.
    #[inline]
    pub(crate) const fn from_low_bits(word: u64) -> Self {
        Self(word & Self::MASK)
    }

    /// Returns the address `offset` words into `page`.
    #[inline]
    pub(crate) const fn new(page: u64, offset: u64, page_words_log2: u32) -> Self {
        Self((page << page_words_log2) | offset)
    }

    /// Returns the address `words` words after this one.
    #[inline]
    pub(crate) const fn plus_words(self, words: u64) -> Self {
        Self(self.0 + words)
    }

    /// Returns the address as a number.
    #[inline]
    pub(crate) const fn get(self) -> u64 {
        self.0
    }

    /// Returns the page number.
    #[inline]
    pub(crate) const fn page(self, page_words_log2: u32) -> u64 {
        self.0 >> page_words_log2
    }

    /// Returns the offset within the page, in words.
    #[inline]
    pub(crate) const fn offset(self, page_words_log2: u32) -> usize {
        (self.0 & ((1 << page_words_log2) - 1)) as usize
    }
}

impl fmt::Debug for LogicalAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@{:#x}", self.0)
    }
}
