//! The on-disk form of a page of the record log, and the checksums of its records.
//!
//! A page on disk has the same bytes as in memory, except that each record is *sealed*:
//! - Its latch bit and its "replaced" flag are cleared.
//! - Its version is replaced by a checksum of the record and its address.
//!
//! So a single record can be read and checked without its page. A whole page is checked against the
//! checksum in its [`PageFacts`].
//!
//! Words are in the byte order of the machine; a checkpoint of another order is refused.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::address::LogicalAddress;
use crate::log::record::{Header, Layout, Record};
use crate::primitive::{AtomicU64, Ordering};
use crate::raw::append_bytes;

/// The length and the checksum of a page on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PageFacts {
    /// Bytes of records, from the start of the page.
    pub(crate) used_bytes: u32,
    /// The low bits of the checksum of those bytes.
    pub(crate) checksum: u32,
}

impl PageFacts {
    /// Computes the facts of a page from its bytes.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self { used_bytes: bytes.len() as u32, checksum: xxh3_64_with_seed(bytes, 0) as u32 }
    }
}

/// A record as it lies on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredRecord<'b> {
    pub(crate) header: Header,
    pub(crate) physical: u64,
    pub(crate) key: &'b [u8],
    pub(crate) value: &'b [u8],
    /// 0 = never.
    pub(crate) expire_at: u64,
    /// Bytes up to the next record.
    pub(crate) size_bytes: usize,
}

fn word(bytes: &[u8], index: usize) -> Option<u64> {
    let bytes = bytes.get(index * 8..index * 8 + 8)?;
    Some(u64::from_ne_bytes(bytes.try_into().ok()?))
}

fn set_word(bytes: &mut [u8], index: usize, value: u64) {
    bytes[index * 8..index * 8 + 8].copy_from_slice(&value.to_ne_bytes());
}

/// The layout of a record, the length that its checksum covers, and its full size.
#[derive(Clone, Copy)]
struct Extent {
    header: Header,
    layout: Layout,
    value_len: usize,
    checked_bytes: usize,
    size_bytes: usize,
}

impl Extent {
    /// Returns the extent of the record at the start of `bytes`, or `None` at the end of a page or
    /// for invalid bytes.
    fn of(bytes: &[u8]) -> Option<Self> {
        let header = Header::stored(word(bytes, 0)?);
        let state = word(bytes, 1)?;
        // Missing words read as 0, so a truncated wide record has size 0 and is rejected.
        let wide_word = |index| word(bytes, index).unwrap_or(0);
        let layout = header.layout(wide_word);
        let value_len = header.value_len(state);
        let checked_bytes = (layout.value_at + value_len).next_multiple_of(8);
        let size_bytes = header.record_words(state, wide_word) * 8;
        (checked_bytes <= size_bytes).then_some(Self {
            header,
            layout,
            value_len,
            checked_bytes,
            size_bytes,
        })
    }
}

/// Returns the checksummed length that the record at the start of `bytes` claims, or `None` if
/// there is no record.
pub(crate) fn checked_bytes(bytes: &[u8]) -> Option<usize> {
    Extent::of(bytes).map(|extent| extent.checked_bytes)
}

/// Returns the distance from the record at the start of `bytes` to the next one, without checking it.
pub(crate) fn record_bytes(bytes: &[u8]) -> Option<usize> {
    Extent::of(bytes).map(|extent| extent.size_bytes)
}

/// Returns the checksum of a record's bytes at its address.
fn checksum(bytes: &[u8], address: LogicalAddress) -> u32 {
    // The upper half of the state word is the place of the checksum itself.
    let lengths = u64::from(word(bytes, 1).unwrap_or(0) as u32);
    let seed = address.get() ^ lengths.rotate_left(48);
    let head = xxh3_64_with_seed(&bytes[..8], seed);
    xxh3_64_with_seed(&bytes[16..], head) as u32
}

/// Returns a copy of a page's records, each sealed. No thread changes records of the page any more.
pub(crate) fn seal_page(words: &[AtomicU64], page_start: LogicalAddress) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_bytes(words, 0, size_of::<u64>() * words.len(), &mut bytes);
    let mut at = 0;
    while let Some(extent) = Extent::of(&bytes[at..]) {
        let record = &mut bytes[at..at + extent.size_bytes];
        set_word(record, 0, extent.header.sealed());
        record[extent.checked_bytes..].fill(0);
        let address = page_start.plus_words(at as u64 / 8);
        let sum = checksum(&record[..extent.checked_bytes], address);
        let lengths = word(record, 1).unwrap_or(0) as u32;
        set_word(record, 1, u64::from(sum) << 32 | u64::from(lengths));
        at += extent.size_bytes;
    }
    bytes.truncate(at);
    bytes
}

/// Returns the record at the start of `bytes`, if it is complete, undamaged and belongs at
/// `address`.
pub(crate) fn read_record(bytes: &[u8], address: LogicalAddress) -> Option<StoredRecord<'_>> {
    let extent = Extent::of(bytes)?;
    let checked = bytes.get(..extent.checked_bytes)?;
    if (word(checked, 1)? >> 32) as u32 != checksum(checked, address) {
        return None;
    }
    record_of(checked, extent)
}

/// Returns what the bytes claim to be, without a look at the checksum.
pub(crate) fn read_unchecked(bytes: &[u8]) -> Option<StoredRecord<'_>> {
    let extent = Extent::of(bytes)?;
    record_of(bytes.get(..extent.checked_bytes)?, extent)
}

#[inline]
fn record_of(checked: &[u8], extent: Extent) -> Option<StoredRecord<'_>> {
    let Extent { header, layout, value_len, size_bytes, .. } = extent;
    let any_word = |index| word(checked, index).unwrap_or(0);
    Some(StoredRecord {
        header,
        physical: header.physical(any_word),
        key: checked.get(layout.key_at..layout.key_at + layout.key_len)?,
        value: checked.get(layout.value_at..layout.value_at + value_len)?,
        expire_at: header.expiry_word().map_or(0, any_word),
        size_bytes,
    })
}

/// A part of a page that may be damaged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part<'b> {
    /// A record, and where it begins.
    Record(usize, StoredRecord<'b>),
    /// Bytes that are no record.
    Damaged(Range<usize>),
}

/// Splits the page that begins at `page_start` into records and damaged ranges. After damage, the
/// scan resumes at the next record with a valid checksum. Trailing zeros are ignored.
pub(crate) fn parts(bytes: &[u8], page_start: LogicalAddress) -> Vec<Part<'_>> {
    let record_at = |at: usize| {
        let record = read_record(&bytes[at..], page_start.plus_words(at as u64 / 8))?;
        (record.size_bytes > 0 && at + record.size_bytes <= bytes.len()).then_some(record)
    };
    let used =
        bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| (last + 1).next_multiple_of(8));
    let mut parts = Vec::new();
    let mut at = 0;
    while at < used {
        if let Some(record) = record_at(at) {
            at += record.size_bytes;
            parts.push(Part::Record(at - record.size_bytes, record));
            continue;
        }
        let start = at;
        at = (start + 8..used).step_by(8).find(|at| record_at(*at).is_some()).unwrap_or(used);
        parts.push(Part::Damaged(start..at));
    }
    parts
}

/// Puts a page's bytes into memory again.
pub(crate) fn load_page(bytes: &[u8], words: &[AtomicU64]) {
    for (chunk, word) in bytes.as_chunks().0.iter().zip(words) {
        word.store(u64::from_ne_bytes(*chunk), Ordering::Relaxed);
    }
    // The checksums now serve as versions, which may start at any number. The end marker stops
    // scans of the page.
    Record::write_end_of_page(words.get(bytes.len() / 8..).unwrap_or_default());
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::log::record::{Blueprint, Born, End};

    fn plan<'a>(key: &'a [u8], value: &'a [u8], expire_at: u64) -> Blueprint<'a> {
        Blueprint {
            physical: 7,
            key,
            value,
            expire_at,
            capacity: 40,
            has_room_for_expiry: false,
            is_tombstone: false,
            is_long: false,
        }
    }

    /// Returns the physical keyspace of a test key. One of the ids needs a wide record.
    fn physical_of(key: &[u8]) -> u64 {
        if key.starts_with(b"of") { 7 << 32 } else { 7 }
    }

    fn page() -> (Vec<AtomicU64>, Vec<usize>) {
        let words: Vec<AtomicU64> = (0..128).map(|_| AtomicU64::new(u64::MAX)).collect();
        let mut at = 0;
        let mut starts = Vec::new();
        for (key, value, expire_at) in [
            (&b"a"[..], &b"one"[..], 0),
            (b"longer key", b"", 5),
            (b"", b"twenty bytes of value", 0),
            (b"of a wide one", b"value", 6),
        ] {
            let plan = plan(key, value, expire_at);
            let plan = Blueprint { physical: physical_of(key), ..plan };
            Record::at(&words[at..]).write_new(&plan, LogicalAddress::NULL, Born::Free);
            starts.push(at);
            at += plan.words();
        }
        Record::write_end_of_page(&words[at..]);
        (words, starts)
    }

    fn start() -> LogicalAddress {
        LogicalAddress::new(3, 0, 7)
    }

    #[test]
    fn records_come_back_from_a_sealed_page_and_into_memory() {
        let (words, starts) = page();
        Record::at(&words[starts[0]..]).latch().unwrap().end(End::Replaced);
        let bytes = seal_page(&words, start());
        let again: Vec<AtomicU64> = (0..128).map(|_| AtomicU64::new(u64::MAX)).collect();
        load_page(&bytes, &again);
        for (at, key, value) in [
            (starts[0], &b"a"[..], &b"one"[..]),
            (starts[1], b"longer key", b""),
            (starts[2], b"", b"twenty bytes of value"),
            (starts[3], b"of a wide one", b"value"),
        ] {
            let record = read_record(&bytes[at * 8..], start().plus_words(at as u64)).unwrap();
            assert_eq!((record.key, record.value, record.physical), (key, value, physical_of(key)));
            assert!(!record.header.is_removed(), "what was replaced is read as it was");
            let mut out = Vec::new();
            Record::at(&again[at..]).read(&mut out).unwrap();
            assert_eq!(out, value);
        }
        assert_eq!(Record::at(&again[bytes.len() / 8..]).size_words(), 0);
    }

    #[test]
    fn a_flipped_bit_or_a_wrong_address_is_rejected() {
        let (words, starts) = page();
        let bytes = seal_page(&words, start());
        for at in starts {
            let address = start().plus_words(at as u64);
            assert!(read_record(&bytes[at * 8..], address.plus_words(1)).is_none());
            let checked = checked_bytes(&bytes[at * 8..]).unwrap();
            for bit in 0..checked * 8 {
                let mut damaged = bytes[at * 8..].to_vec();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert!(read_record(&damaged, address).is_none(), "bit {bit}");
            }
            assert!(read_record(&bytes[at * 8..at * 8 + checked - 1], address).is_none());
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let _ = read_record(&bytes, start());
        }
    }
}
