//! Records: a key with its value and expiry. A record is written once, then published by a slot.
//!
//! ```text
//! offset  bytes  field
//!      0      8  physical keyspace (see `keyspaces`)
//!      8      4  value length
//!     12      2  key length
//!     14      2  flags: bit 0, the record expires; bit 1, it is editable
//!     16      8  expiry in milliseconds since the Unix epoch; 0 without
//!     24      8  hash of the key
//!     32      v  value, padded with zeros to 8
//!   32+v      k  key, padded with zeros to 8
//! ```
//! Only [edits](crate::table::edit) change a published record, with one exception.
//! A value of up to 8 bytes is one aligned
//! word, and one atomic store replaces it if length and expiry stay the same. A longer update in
//! place could be torn by a crash. So readers borrow longer values without a copy. They copy a
//! short value, and the bucket's version tells them whether the copy is valid.
//!
//! An editable record pads its value to a [capacity], and ends with the address of an undo record.

use crossbeam_epoch::Guard;
use ferrokit_engine::{Entry, Result, UnixMillis};
use ferrokit_storage::PmemRegion;

use crate::hash::KeyHash;
use crate::keyspaces::PhysicalKeyspace;
use crate::loans::{Loan, Loans};
use crate::raw::PinnedRecord;

/// Length of the header before the value.
pub(crate) const RECORD_HEADER_BYTES: u64 = 32;
/// Values up to this length are updated in place.
pub(crate) const INLINE_VALUE_BYTES: usize = 8;
/// Records of at least this length are written with stores that bypass the cache.
const STREAMING_BYTES: usize = 1024;

const HAS_EXPIRY: u64 = 1 << 48;
const IS_EDITABLE: u64 = 1 << 49;
/// The offset of the word with the lengths and the flags.
pub(crate) const LENGTHS_AT: u64 = 8;
/// The offset of the expiry.
pub(crate) const EXPIRY_AT: u64 = 16;

/// A key with its hash: what a lookup needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probe<'k> {
    pub(crate) hash: KeyHash,
    pub(crate) physical: PhysicalKeyspace,
    pub(crate) key: &'k [u8],
}

/// The fixed part of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) physical: PhysicalKeyspace,
    pub(crate) key_len: usize,
    pub(crate) value_len: usize,
    pub(crate) is_editable: bool,
    pub(crate) expire_at: Option<UnixMillis>,
    pub(crate) hash: KeyHash,
}

impl RecordHeader {
    /// The header of a record that is not editable.
    pub(crate) fn new(probe: &Probe<'_>, value_len: usize, expire_at: Option<UnixMillis>) -> Self {
        let Probe { hash, physical, key } = *probe;
        Self { physical, key_len: key.len(), value_len, is_editable: false, expire_at, hash }
    }

    /// The word at [`LENGTHS_AT`].
    pub(crate) fn lengths_word(&self) -> u64 {
        let expires = if self.expire_at.is_some() { HAS_EXPIRY } else { 0 };
        let editable = if self.is_editable { IS_EDITABLE } else { 0 };
        self.value_len as u64 | (self.key_len as u64) << 32 | expires | editable
    }

    /// The bytes of key and value.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.key_len + self.value_len
    }

    /// The address of the last word of the editable record at `at`.
    pub(crate) fn undo_link_at(&self, at: u64) -> u64 {
        self.key_at(at) + padded(self.key_len)
    }

    pub(crate) fn load(region: &PmemRegion, at: u64) -> Self {
        let lengths = region.load_relaxed(at + LENGTHS_AT);
        let expire_at = region.load_relaxed(at + EXPIRY_AT);
        Self {
            physical: PhysicalKeyspace(region.load_relaxed(at)),
            key_len: usize::from((lengths >> 32) as u16),
            value_len: lengths as u32 as usize,
            is_editable: lengths & IS_EDITABLE != 0,
            expire_at: (lengths & HAS_EXPIRY != 0).then_some(UnixMillis(expire_at)),
            hash: KeyHash(region.load_relaxed(at + 24)),
        }
    }

    /// The space that the record takes.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.undo_link_at(0) + if self.is_editable { 8 } else { 0 }
    }

    /// The address of the key, for the record at `at`.
    #[inline]
    pub(crate) fn key_at(&self, at: u64) -> u64 {
        let room = if self.is_editable { capacity(self.value_len) } else { self.value_len };
        at + RECORD_HEADER_BYTES + padded(room)
    }
}

/// The room of an editable value: its length, rounded up to one of four steps in a doubling. It
/// stays the same while the value grows into it, so the key never moves.
pub(crate) fn capacity(value_len: usize) -> usize {
    value_len.next_multiple_of((value_len.next_power_of_two() / 8).max(8))
}

fn padded(len: usize) -> u64 {
    (len as u64).next_multiple_of(8)
}

/// Writes a record that no reader can reach yet, and makes it persistent. An editable `value` is
/// padded to its capacity.
pub(crate) fn write(
    region: &PmemRegion,
    at: u64,
    header: &RecordHeader,
    key: &[u8],
    value: &[u8],
) -> Result<()> {
    region.store(at, header.physical.0);
    region.store(at + LENGTHS_AT, header.lengths_word());
    region.store(at + EXPIRY_AT, header.expire_at.unwrap_or_default().0);
    region.store(at + 24, header.hash.0);
    if header.is_editable {
        region.store(header.undo_link_at(at), 0);
    }
    let value_at = at + RECORD_HEADER_BYTES;
    let key_at = header.key_at(at);
    if value.len() < STREAMING_BYTES {
        region.write(value_at, value);
        region.write(key_at, key);
        region.flush(at, header.record_bytes());
    } else {
        region.write_streaming(value_at, value);
        region.write(key_at, key);
        region.flush(at, RECORD_HEADER_BYTES);
        region.flush(key_at, at + header.record_bytes() - key_at);
    }
    region.fence()
}

/// A published record. Its space is not reused while the pin lives.
pub(crate) struct RecordView<'g> {
    pub(crate) header: RecordHeader,
    /// A copy of the value if it fits one word. It is valid if the bucket's version is.
    inline: [u8; INLINE_VALUE_BYTES],
    record: PinnedRecord<'g>,
    _loan: Option<Loan<'g>>,
}

impl<'g> RecordView<'g> {
    /// The record at `at`, which was loaded from a slot while `pinned` was held.
    #[inline]
    pub(crate) fn new(region: &'g PmemRegion, at: u64, pinned: &'g Guard) -> Self {
        let header = RecordHeader::load(region, at);
        let inline = if (1..=INLINE_VALUE_BYTES).contains(&header.value_len) {
            region.load_relaxed(at + RECORD_HEADER_BYTES).to_le_bytes()
        } else {
            [0; INLINE_VALUE_BYTES]
        };
        Self { header, inline, record: PinnedRecord::new(region, at, pinned), _loan: None }
    }

    /// Lets a reader without a latch borrow the value. The reader validates its bucket afterwards.
    #[inline]
    pub(crate) fn on_loan(mut self, loans: &'g Loans) -> Self {
        if self.header.is_editable {
            self._loan = Some(loans.take(self.at()));
        }
        self
    }

    /// The address of the record.
    #[inline]
    pub(crate) fn at(&self) -> u64 {
        self.record.at()
    }

    /// Whether this is the record of that key.
    #[inline]
    pub(crate) fn is_of(&self, probe: &Probe<'_>) -> bool {
        self.header.hash == probe.hash
            && self.header.physical == probe.physical
            && self.header.key_len == probe.key.len()
            && self.key() == probe.key
    }

    pub(crate) fn key(&self) -> &'g [u8] {
        self.record.key(&self.header)
    }

    pub(crate) fn value(&self) -> &[u8] {
        match self.inline.get(..self.header.value_len) {
            Some(value) => value,
            None => self.record.long_value(&self.header),
        }
    }

    pub(crate) fn entry(&self) -> Entry<'_> {
        Entry { value: self.value(), expire_at: self.header.expire_at, sequence: None }
    }

    /// Replaces the value in place, if one store can do it and length and expiry stay the same.
    pub(crate) fn try_update_in_place(
        &self,
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Option<Result<()>> {
        let fits = value.len() == self.header.value_len
            && value.len() <= INLINE_VALUE_BYTES
            && expire_at == self.header.expire_at;
        if !fits {
            return None;
        }
        if value.is_empty() {
            return Some(Ok(()));
        }
        let mut word = [0; INLINE_VALUE_BYTES];
        word.iter_mut().zip(value).for_each(|(to, from)| *to = *from);
        let at = self.at() + RECORD_HEADER_BYTES;
        Some(self.record.region().store_persist(at, u64::from_le_bytes(word)))
    }
}
