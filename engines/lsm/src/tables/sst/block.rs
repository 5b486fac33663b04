//! A block of sorted records. The common prefix of all keys is stored once. Each record has a slot
//! with its offset, so that a search reaches any record directly.
//!
//! ```text
//! block   = count(4) prefix_len(4) tag* slot* prefix record*
//! tag     = fingerprint(1) in a data block, head(8) in an index block
//! slot    = offset of a record after the prefix (2 bytes; 4 in a wide block)
//! record  = flags(1) expire_at(8, if flagged) suffix_len value_len sequence key_suffix value
//! count   = records(30 bits) | has fingerprints(1) | is wide(1)
//! ```
//! Lengths and the sequence are varints. Flags and expiry come first, so that a scan sees
//! tombstones and expired entries before it reads the value. Everything that a search needs is at
//! the beginning of the block, in one or two cache lines of a data block.
//!
//! A *fingerprint* is one byte of a key's hash. A point lookup compares the fingerprints, and
//! normally decodes one record only. A *head* is the first eight bytes of a key's suffix, as a
//! number that sorts in the same order. Index blocks are searched by their heads.

use std::cmp::Ordering;
use std::ops::Deref;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::leb128;

use crate::config::MAX_KEY_BYTES;
use crate::memory::raw::{prefetch, prefetch_slice};
use crate::records::Kind;
use crate::records::encoding::{Malformed, Reader};
use crate::records::key::{HashedKey, KEYSPACE_BYTES, StoredKey, compare_versions, key_hash};

bitflags::bitflags! {
    /// The first byte of a record.
    #[derive(Clone, Copy)]
    pub(super) struct RecordFlags: u8 {
        const DELETE = 1;
        const EXPIRES = 2;
        /// The record has the same key as the previous one in the block.
        const REPEATS = 4;
        /// The value is in the value log, and this record holds the pointer to it.
        const VALUE_POINTER = 8;
    }
}

const COUNT_IS_WIDE: u32 = 1 << 31;
const COUNT_HAS_FINGERPRINTS: u32 = 1 << 30;
/// The count and the prefix length.
const HEADER_BYTES: usize = 8;
const HEAD_BYTES: usize = 8;
/// If less than this part of a block is free, the builder does not look for a record that fits.
const ROOM_SHARE_MIN: usize = 16;
/// The size of a slot in a block that is not wide.
const SLOT_BYTES: usize = 2;
/// The longest header of a record: flags, expiry, lengths and sequence.
const RECORD_HEADER_BYTES_MAX: usize = 1 + 8 + 5 + 5 + 10;
/// The cache lines that a search of a data block normally reads, and those of a short record.
const SEARCHED_LINES: usize = 2;
/// How far a scan prefetches: about what it visits while memory answers.
const SCAN_AHEAD_BYTES: usize = 1024;

pub(super) const STORED_KEY_BYTES_MAX: usize = MAX_KEY_BYTES + KEYSPACE_BYTES;

/// The byte of a key's hash that data blocks store.
fn fingerprint(hash: u64) -> u8 {
    hash as u8
}

/// A record that was added to the builder. Its key and value are in the builder's `bytes`.
#[derive(Debug)]
struct Pending {
    kind: Kind,
    expire_at: Option<UnixMillis>,
    repeats: bool,
    is_in_value_log: bool,
    key_len: usize,
    value_len: usize,
    sequence: u64,
}

/// Collects sorted records into a block.
#[derive(Debug, Default)]
pub(crate) struct BlockBuilder {
    is_data: bool,
    records: Vec<Pending>,
    fingerprints: Vec<u8>,
    /// Keys and values, one after another.
    bytes: Vec<u8>,
    /// The space for everything else: headers, slots and tags.
    overhead_bytes: usize,
    /// The length of the common prefix of all keys.
    prefix_len: usize,
    /// Where the last key begins.
    last_key_at: usize,
}

impl BlockBuilder {
    /// A builder for data blocks, which are searched by key.
    pub(crate) fn data() -> Self {
        Self::new(true)
    }

    /// A builder for index blocks, which point to other blocks.
    pub(crate) fn index() -> Self {
        Self::new(false)
    }

    fn new(is_data: bool) -> Self {
        Self { is_data, ..Self::default() }
    }

    /// Adds a record. It must sort after the previous one.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        sequence: u64,
        kind: Kind,
        expire_at: Option<UnixMillis>,
        value: &[u8],
    ) {
        debug_assert!(
            self.is_empty() || compare_versions(self.last(), (key, sequence)) == Ordering::Less
        );
        let repeats = !self.is_empty() && self.last().0 == key;
        if self.is_data {
            self.fingerprints.push(fingerprint(key_hash(key)));
        }
        self.prefix_len = self.prefix_len_with(key);
        self.last_key_at = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        let key_len = key.len();
        let value_len = value.len();
        self.overhead_bytes += self.overhead_of(key_len, sequence, expire_at, value_len);
        self.records.push(Pending {
            kind,
            expire_at,
            repeats,
            is_in_value_log: false,
            key_len,
            value_len,
            sequence,
        });
    }

    /// As [`add`](Self::add), for an entry whose value is in the value log. `pointer` is the
    /// encoded pointer.
    pub(crate) fn add_value_pointer(
        &mut self,
        key: &[u8],
        sequence: u64,
        kind: Kind,
        expire_at: Option<UnixMillis>,
        pointer: &[u8],
    ) {
        self.add(key, sequence, kind, expire_at, pointer);
        if let Some(last) = self.records.last_mut() {
            last.is_in_value_log = true;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The number of records.
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// The length of the common prefix if `key` is added.
    fn prefix_len_with(&self, key: &[u8]) -> usize {
        if self.is_empty() {
            return key.len();
        }
        let prefix = self.bytes.get(..self.prefix_len).unwrap_or_default();
        prefix.iter().zip(key).take_while(|(a, b)| a == b).count()
    }

    /// An upper limit for the space that a record takes in addition to its key and value.
    fn overhead_of(
        &self,
        key_len: usize,
        sequence: u64,
        expire_at: Option<UnixMillis>,
        value_len: usize,
    ) -> usize {
        let tag = if self.is_data { 1 } else { HEAD_BYTES };
        let flags = if expire_at.is_some() { 1 + 8 } else { 1 };
        let lengths = leb128::len(key_len as u64) + leb128::len(value_len as u64);
        tag + SLOT_BYTES + flags + lengths + leb128::len(sequence)
    }

    /// An upper limit for the size of a block with this prefix length.
    fn bytes_with(&self, prefix_len: usize, records: usize, bytes: usize) -> usize {
        HEADER_BYTES + bytes - prefix_len * records.saturating_sub(1)
    }

    /// An upper limit for the size of the finished block. It is exact enough for blocks up to about
    /// 64 KiB.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = self.bytes.len() + self.overhead_bytes;
        self.bytes_with(self.prefix_len, self.records.len(), bytes)
    }

    /// Whether a record fits into a block of `limit` bytes. A key with a shorter common prefix
    /// makes all other records longer.
    pub(crate) fn has_room(
        &self,
        limit: usize,
        key: &[u8],
        sequence: u64,
        expire_at: Option<UnixMillis>,
        value_len: usize,
    ) -> bool {
        let new =
            key.len() + value_len + self.overhead_of(key.len(), sequence, expire_at, value_len);
        let bytes = self.bytes.len() + self.overhead_bytes + new;
        let prefix_len = self.prefix_len_with(key);
        self.is_empty() || self.bytes_with(prefix_len, self.records.len() + 1, bytes) <= limit
    }

    /// Whether the block is nearly full. That is so if the free space is smaller than the average
    /// record, and than a small part of the block.
    pub(crate) fn is_nearly_full(&self, limit: usize) -> bool {
        let mean = (self.bytes() - self.prefix_len) / self.len().max(1);
        self.bytes() + mean.min(limit / ROOM_SHARE_MIN) > limit
    }

    /// The last record added.
    pub(crate) fn last(&self) -> (&[u8], u64) {
        let Some(last) = self.records.last() else { return (&[], 0) };
        let key = self.bytes.get(self.last_key_at..self.last_key_at + last.key_len);
        (key.unwrap_or_default(), last.sequence)
    }

    /// Encodes the block, and empties the builder for the next one.
    pub(crate) fn finish(&mut self) -> Vec<u8> {
        let count = self.records.len();
        let mut records = Vec::with_capacity(self.bytes.len() + count * RECORD_HEADER_BYTES_MAX);
        let mut offsets = Vec::with_capacity(count);
        let mut heads = Vec::new();
        let mut rest = self.bytes.as_slice();
        for record in &self.records {
            let (key, behind) = rest.split_at(record.key_len);
            let (value, behind) = behind.split_at(record.value_len);
            rest = behind;
            let suffix = key.get(self.prefix_len..).unwrap_or_default();
            offsets.push(u32::try_from(records.len()).unwrap_or(u32::MAX));
            if !self.is_data {
                heads.extend_from_slice(&head_of(suffix).to_le_bytes());
            }
            put_record(&mut records, record, suffix, value);
        }
        let is_wide = offsets.last().is_some_and(|last| *last > u32::from(u16::MAX));
        let mut flagged = u32::try_from(count).unwrap_or(u32::MAX);
        if is_wide {
            flagged |= COUNT_IS_WIDE;
        }
        if self.is_data {
            flagged |= COUNT_HAS_FINGERPRINTS;
        }
        let tags = if self.is_data { &self.fingerprints } else { &heads };
        let before = HEADER_BYTES + tags.len() + count * 4 + self.prefix_len;
        let mut out = Vec::with_capacity(before + records.len());
        out.extend_from_slice(&flagged.to_le_bytes());
        let prefix_len = u32::try_from(self.prefix_len).unwrap_or(u32::MAX);
        out.extend_from_slice(&prefix_len.to_le_bytes());
        out.extend_from_slice(tags);
        for offset in offsets {
            let bytes = offset.to_le_bytes();
            out.extend_from_slice(if is_wide { &bytes[..] } else { &bytes[..SLOT_BYTES] });
        }
        out.extend_from_slice(self.bytes.get(..self.prefix_len).unwrap_or_default());
        out.append(&mut records);
        self.records.clear();
        self.fingerprints.clear();
        self.bytes.clear();
        self.overhead_bytes = 0;
        out
    }
}

fn put_record(out: &mut Vec<u8>, record: &Pending, suffix: &[u8], value: &[u8]) {
    let mut flags = RecordFlags::empty();
    flags.set(RecordFlags::DELETE, record.kind == Kind::Delete);
    flags.set(RecordFlags::EXPIRES, record.expire_at.is_some());
    flags.set(RecordFlags::REPEATS, record.repeats);
    flags.set(RecordFlags::VALUE_POINTER, record.is_in_value_log);
    out.push(flags.bits());
    if let Some(at) = record.expire_at {
        out.extend_from_slice(&at.0.to_le_bytes());
    }
    leb128::push(out, suffix.len() as u64);
    leb128::push(out, value.len() as u64);
    leb128::push(out, record.sequence);
    out.extend_from_slice(suffix);
    out.extend_from_slice(value);
}

/// A decoded record, with the positions of its key and value in the block.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record {
    /// The key without the common prefix is from here to `value_at`.
    suffix_at: usize,
    value_at: usize,
    end: usize,
    pub(crate) sequence: u64,
    pub(crate) kind: Kind,
    pub(crate) expire_at: Option<UnixMillis>,
    /// Whether the previous record in the block has the same key.
    pub(crate) repeats: bool,
    /// Whether the value is in the value log. Then the record's value is the pointer to it.
    pub(crate) is_in_value_log: bool,
}

impl Record {
    #[inline]
    pub(crate) fn suffix_len(&self) -> usize {
        self.value_at - self.suffix_at
    }
}

/// A record without flags: the first version of its key in the block, and a put that has its value
/// there and no expiry. Most records are plain, and scans visit them by a short path.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlainRecord<'b> {
    /// The block from the key's suffix on.
    pub(crate) from_suffix: &'b [u8],
    pub(crate) suffix_len: usize,
    pub(crate) value: &'b [u8],
    pub(crate) sequence: u64,
}

/// See [`Block::plain_records`].
pub(crate) struct PlainRecords<'b> {
    slots: std::slice::Iter<'b, [u8; SLOT_BYTES]>,
    records: &'b [u8],
}

impl<'b> Iterator for PlainRecords<'b> {
    type Item = PlainRecord<'b>;

    // As a call, it would pass each record through memory.
    #[inline(always)]
    fn next(&mut self) -> Option<PlainRecord<'b>> {
        let record = self.records.get(usize::from(u16::from_le_bytes(*self.slots.next()?))..)?;
        // By address, and so beyond the block's end, where the cache mostly has the next one.
        prefetch(record.as_ptr().wrapping_add(SCAN_AHEAD_BYTES));
        prefetch(record.as_ptr().wrapping_add(SCAN_AHEAD_BYTES + 64));
        let [0, suffix_len @ ..0x80, rest @ ..] = record else { return None };
        let suffix_len = usize::from(*suffix_len);
        let mut reader = Reader::new(rest);
        let value_len = reader.length().ok()?;
        let sequence = reader.varint().ok()?;
        let from_suffix = reader.take(reader.remaining()).ok()?;
        let value = from_suffix.get(suffix_len..)?.get(..value_len)?;
        Some(PlainRecord { from_suffix, suffix_len, value, sequence })
    }
}

/// The positions of the parts of a block.
#[derive(Debug, Clone, Copy)]
struct Layout {
    count: usize,
    slots_at: usize,
    prefix_at: usize,
    records_at: usize,
    is_wide: bool,
    has_fingerprints: bool,
}

impl Layout {
    #[inline]
    fn of(bytes: &[u8]) -> Result<Self, Malformed> {
        let Some((&[a, b, c, d, prefix_len @ ..], _)) = bytes.split_first_chunk::<HEADER_BYTES>()
        else {
            return Err(Malformed("a block without a header"));
        };
        let flagged = u32::from_le_bytes([a, b, c, d]);
        let prefix_len = u32::from_le_bytes(prefix_len) as usize;
        let count = (flagged & !(COUNT_IS_WIDE | COUNT_HAS_FINGERPRINTS)) as usize;
        let is_wide = flagged & COUNT_IS_WIDE != 0;
        let has_fingerprints = flagged & COUNT_HAS_FINGERPRINTS != 0;
        if count == 0 || prefix_len > STORED_KEY_BYTES_MAX {
            return Err(Malformed("a block without records, or with a prefix that is too long"));
        }
        // With up to 2^30 records and a short prefix this cannot overflow 64 bits. With 32 bits the
        // check below fails.
        let slots_at = HEADER_BYTES + count.saturating_mul(if has_fingerprints { 1 } else { 8 });
        let prefix_at = slots_at.saturating_add(count.saturating_mul(if is_wide { 4 } else { 2 }));
        let records_at = prefix_at.saturating_add(prefix_len);
        if records_at > bytes.len() {
            return Err(Malformed("more slots than bytes"));
        }
        Ok(Self { count, slots_at, prefix_at, records_at, is_wide, has_fingerprints })
    }
}

/// A decoded block, which owns or borrows its bytes. The checksum has been verified. Records are
/// checked when they are read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block<B> {
    bytes: B,
    layout: Layout,
}

impl<B: Deref<Target = [u8]>> Block<B> {
    /// Parses the header of a block.
    #[inline]
    pub(crate) fn parse(bytes: B) -> Result<Self, Malformed> {
        let layout = Layout::of(&bytes)?;
        Ok(Self { bytes, layout })
    }

    /// The number of records.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.layout.count
    }

    /// Whether this is a data block, and not an index block.
    #[inline]
    pub(crate) fn is_data(&self) -> bool {
        self.layout.has_fingerprints
    }

    #[inline]
    pub(crate) fn lend(&self) -> Block<&[u8]> {
        Block { bytes: &self.bytes, layout: self.layout }
    }
}

impl<'b> Block<&'b [u8]> {
    pub(crate) fn bytes(self) -> &'b [u8] {
        self.bytes
    }

    /// The common prefix of all keys.
    #[inline]
    pub(crate) fn prefix(self) -> &'b [u8] {
        self.bytes.get(self.layout.prefix_at..self.layout.records_at).unwrap_or_default()
    }

    fn tags(self) -> &'b [u8] {
        self.bytes.get(HEADER_BYTES..self.layout.slots_at).unwrap_or_default()
    }

    #[inline]
    fn offset(self, index: usize) -> Result<usize, Malformed> {
        let Layout { slots_at, prefix_at, is_wide, .. } = self.layout;
        let no_slot = Malformed("a slot is outside of its block");
        let slots = self.bytes.get(slots_at..prefix_at).ok_or(no_slot)?;
        if is_wide {
            let slot = slots.get(index * 4..).and_then(<[u8]>::first_chunk).ok_or(no_slot)?;
            return Ok(u32::from_le_bytes(*slot) as usize);
        }
        let slot = slots.get(index * 2..).and_then(<[u8]>::first_chunk).ok_or(no_slot)?;
        Ok(usize::from(u16::from_le_bytes(*slot)))
    }

    /// Decodes a record.
    #[inline]
    pub(crate) fn record(self, index: usize) -> Result<Record, Malformed> {
        let at = self.layout.records_at + self.offset(index)?;
        let bytes =
            self.bytes.get(at..).ok_or(Malformed("a slot points outside of the records"))?;
        let mut reader = Reader::new(bytes);
        let flags =
            RecordFlags::from_bits(reader.u8()?).ok_or(Malformed("unknown record flags"))?;
        let expire_at = if flags.contains(RecordFlags::EXPIRES) {
            Some(UnixMillis(reader.u64()?))
        } else {
            None
        };
        let kind = if flags.contains(RecordFlags::DELETE) { Kind::Delete } else { Kind::Put };
        let suffix_len = reader.length()?;
        let value_len = reader.length()?;
        let sequence = reader.varint()?;
        let prefix_len = self.layout.records_at - self.layout.prefix_at;
        if suffix_len > STORED_KEY_BYTES_MAX - prefix_len {
            return Err(Malformed("a key beyond the limit"));
        }
        let rest = reader.remaining();
        if rest.checked_sub(suffix_len).is_none_or(|rest| value_len > rest) {
            return Err(Malformed("a record exceeds its block"));
        }
        let suffix_at = self.bytes.len() - rest;
        let value_at = suffix_at + suffix_len;
        let repeats = flags.contains(RecordFlags::REPEATS);
        Ok(Record {
            suffix_at,
            value_at,
            end: value_at + value_len,
            sequence,
            kind,
            expire_at,
            repeats,
            is_in_value_log: flags.contains(RecordFlags::VALUE_POINTER),
        })
    }

    #[inline]
    pub(crate) fn suffix(self, record: &Record) -> &'b [u8] {
        self.bytes.get(record.suffix_at..record.value_at).unwrap_or_default()
    }

    /// The block from a record's suffix on.
    #[inline]
    pub(crate) fn bytes_from_suffix(self, record: &Record) -> &'b [u8] {
        self.bytes.get(record.suffix_at..).unwrap_or_default()
    }

    /// The records from `first` on, while they are plain and have short suffixes. It also ends at a
    /// damaged one, which [`record`](Self::record) reports.
    #[inline]
    pub(crate) fn plain_records(self, first: usize) -> PlainRecords<'b> {
        let Layout { slots_at, prefix_at, records_at, is_wide, .. } = self.layout;
        // With such a prefix, a short suffix could make a key beyond the limit.
        let is_unusual = is_wide || records_at - prefix_at > STORED_KEY_BYTES_MAX - 0x80;
        let slots =
            self.bytes.get(slots_at + first * SLOT_BYTES..prefix_at).filter(|_| !is_unusual);
        let records = self.bytes.get(records_at..).unwrap_or_default();
        PlainRecords { slots: slots.unwrap_or_default().as_chunks().0.iter(), records }
    }

    /// The value of a record.
    #[inline]
    pub(crate) fn value(self, record: &Record) -> &'b [u8] {
        self.bytes.get(record.value_at..record.end).unwrap_or_default()
    }

    /// The whole key of a record.
    pub(crate) fn key(self, index: usize) -> Result<Vec<u8>, Malformed> {
        Ok([self.prefix(), self.suffix(&self.record(index)?)].concat())
    }

    /// The index of the first record at or after this version; the number of records if there is
    /// none.
    #[inline]
    pub(crate) fn lower_bound(self, key: &[u8], sequence: u64) -> Result<usize, Malformed> {
        let Some(suffix) = key.strip_prefix(self.prefix()) else {
            return Ok(if key < self.prefix() { 0 } else { self.len() });
        };
        let mut low = 0;
        let mut high = self.len();
        if !self.layout.has_fingerprints {
            let (heads, _) = self.tags().as_chunks::<HEAD_BYTES>();
            let head = head_of(suffix);
            low = heads.partition_point(|it| u64::from_le_bytes(*it) < head);
            let same = heads.get(low..).unwrap_or_default();
            // There is rarely more than one.
            high = low + same.iter().take_while(|it| u64::from_le_bytes(**it) == head).count();
        } else {
            // Prefetch the records that the first steps of the binary search will read.
            for eighth in 1..8 {
                let offset = self.offset(high * eighth / 8)?;
                prefetch(self.bytes.as_ptr().wrapping_add(self.layout.records_at + offset));
            }
        }
        while low < high {
            let middle = low.midpoint(high);
            let record = self.record(middle)?;
            let at = (self.suffix(&record), record.sequence);
            match compare_versions(at, (suffix, sequence)) {
                Ordering::Less => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// The newest version of `key` up to `sequence`, if it is in this block.
    #[inline]
    pub(crate) fn find(self, key: &HashedKey, sequence: u64) -> Result<Option<Record>, Malformed> {
        let Some(suffix) = key.key.strip_prefix(self.prefix()) else { return Ok(None) };
        // The versions of a key are adjacent, the newest first.
        let mut from = 0;
        while let Some(at) = self.candidate(key.hash, from)? {
            let record = self.record(at)?;
            if record.sequence <= sequence && self.suffix(&record) == suffix {
                return Ok(Some(record));
            }
            from = at + 1;
        }
        Ok(None)
    }

    /// The first version of `key` in the block, unless that is before the record `from`.
    #[inline]
    pub(super) fn find_first(self, key: &HashedKey, mut from: usize) -> Option<Record> {
        let suffix = key.key.strip_prefix(self.prefix())?;
        loop {
            let at = self.candidate(key.hash, from).ok()??;
            let record = self.record(at).ok()?;
            if self.suffix(&record) == suffix {
                return Some(record).filter(|record| !record.repeats);
            }
            from = at + 1;
        }
    }

    /// The hashes of the keys that [`find_first`](Self::find_first) finds, and the offsets of
    /// their records.
    pub(super) fn first_records(self, from: usize) -> impl Iterator<Item = (u64, usize)> {
        let mut key = StoredKey::from_slice(self.prefix());
        (from..self.len()).filter_map(move |index| {
            let record = self.record(index).ok().filter(|record| !record.repeats)?;
            key.truncate(self.prefix().len());
            key.extend_from_slice(self.suffix(&record));
            Some((key_hash(&key), self.layout.records_at + self.offset(index).ok()?))
        })
    }

    /// Prefetches the record that a lookup of `key` will read first.
    #[inline]
    pub(crate) fn prefetch(self, key: &HashedKey) {
        if let Ok(Some(at)) = self.candidate(key.hash, 0)
            && let Ok(offset) = self.offset(at)
        {
            let record = self.bytes.get(self.layout.records_at + offset..).unwrap_or_default();
            prefetch_slice(record, SEARCHED_LINES + 1);
        }
    }

    /// Prefetches a record, if it exists.
    #[inline]
    pub(crate) fn prefetch_record(self, index: usize) {
        if let Ok(offset) = self.offset(index) {
            let record = self.bytes.as_ptr().wrapping_add(self.layout.records_at + offset);
            prefetch(record);
            prefetch(record.wrapping_add(64));
        }
    }

    /// The first record from `from` on with the fingerprint of a key.
    #[inline]
    fn candidate(self, hash: u64, from: usize) -> Result<Option<usize>, Malformed> {
        if !self.layout.has_fingerprints {
            return Err(Malformed("a data block has no fingerprints"));
        }
        let rest = self.tags().get(from..).unwrap_or_default();
        Ok(position(rest, fingerprint(hash)).map(|at| from + at))
    }
}

/// The position of the first byte that equals `wanted`. Compares eight bytes at a time.
#[inline]
fn position(bytes: &[u8], wanted: u8) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (chunks, rest) = bytes.as_chunks::<8>();
    for (index, chunk) in chunks.iter().enumerate() {
        let differ = u64::from_le_bytes(*chunk) ^ (ONES * u64::from(wanted));
        // The high bit of the first zero byte is set, and possibly those of later bytes.
        let zeros = differ.wrapping_sub(ONES) & !differ & (ONES << 7);
        if zeros != 0 {
            return Some(index * 8 + zeros.trailing_zeros() as usize / 8);
        }
    }
    let at = rest.iter().position(|byte| *byte == wanted)?;
    Some(chunks.len() * 8 + at)
}

/// The first eight bytes of a suffix as a number. If two numbers differ, they sort as the suffixes
/// do.
fn head_of(suffix: &[u8]) -> u64 {
    match suffix.first_chunk() {
        Some(head) => u64::from_be_bytes(*head),
        None => {
            let mut head = [0; 8];
            head.iter_mut().zip(suffix).for_each(|(to, from)| *to = *from);
            u64::from_be_bytes(head)
        }
    }
}

#[cfg(test)]
mod tests;
