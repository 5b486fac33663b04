//! Borrows the bytes of records without a copy.
//!
//! This module has unsafe code: it makes plain slices of words that all other code accesses as
//! atomics.
//!
//! Invariants:
//! - The caller of [`PinnedRecord::new`] loaded the address from a slot while it held the pin, or
//!   the record is unpublished and belongs to the caller.
//! - A record is unlinked from all slots before it is retired. Its space is reused only when every
//!   thread that was pinned at that moment has unpinned.
//! - Keys are never stored to after publication. Nor are values longer than a word, unless their
//!   record is editable.
//! - A thread borrows an editable value only with its bucket's latch, or with a
//!   [loan](crate::loans) that it took before it validated the bucket.

use crossbeam_epoch::Guard;
use ferrokit_storage::PmemRegion;

use crate::record::{INLINE_VALUE_BYTES, RECORD_HEADER_BYTES, RecordHeader};

/// The address of a record, whose space is not reused while the pin lives.
#[derive(Clone, Copy)]
pub(crate) struct PinnedRecord<'g> {
    region: &'g PmemRegion,
    at: u64,
    _pinned: &'g Guard,
}

impl<'g> PinnedRecord<'g> {
    /// The record at `at`. See the module's invariants.
    #[inline]
    pub(crate) fn new(region: &'g PmemRegion, at: u64, pinned: &'g Guard) -> Self {
        Self { region, at, _pinned: pinned }
    }

    /// The region of the record.
    #[inline]
    pub(crate) fn region(&self) -> &'g PmemRegion {
        self.region
    }

    /// The address of the record.
    #[inline]
    pub(crate) fn at(&self) -> u64 {
        self.at
    }

    /// The key, in place.
    #[inline]
    pub(crate) fn key(&self, header: &RecordHeader) -> &'g [u8] {
        // SAFETY: no thread stores to a key after its record is published, nor to the record's
        // space while the pin lives (the module's invariants). Without the pin the space could hold
        // another record: torn bytes, and a data race.
        unsafe { self.region.bytes(header.key_at(self.at), header.key_len) }
    }

    /// Borrows a value that is longer than a word.
    ///
    /// # Panics
    /// If the value is short enough to be updated in place. Such a value must be copied.
    #[inline]
    pub(crate) fn long_value(&self, header: &RecordHeader) -> &'g [u8] {
        assert!(header.value_len > INLINE_VALUE_BYTES, "a value that is updated in place");
        // SAFETY: as for the key. A longer value changes only by an edit, which the caller's latch
        // or loan excludes. A shorter one could be stored to while it is borrowed.
        unsafe { self.region.bytes(self.at + RECORD_HEADER_BYTES, header.value_len) }
    }
}
