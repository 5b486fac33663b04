//! [`Ordered`]: range scans.

use std::ops::{Bound, RangeBounds};

use crate::entry::{Entry, KeyspaceId};
use crate::op::Op;
use crate::options::{CommitTicket, ReadOptions};

/// A range of keys in byte order. It also serves as the cursor of a scan in chunks: each chunk
/// returns the range that is left.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct KeyRange {
    /// The lower end.
    pub start: Bound<Vec<u8>>,
    /// The upper end.
    pub end: Bound<Vec<u8>>,
}

impl KeyRange {
    /// Every key.
    pub const ALL: Self = Self { start: Bound::Unbounded, end: Bound::Unbounded };

    /// Returns the keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        Self { start: Bound::Included(prefix.to_vec()), end: prefix_end(prefix) }
    }

    /// Returns the keys from `start` (included) to `end` (excluded).
    pub fn half_open(start: &[u8], end: &[u8]) -> Self {
        Self { start: Bound::Included(start.to_vec()), end: Bound::Excluded(end.to_vec()) }
    }

    /// Returns whether `key` lies in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        let start = self.start.as_ref().map(Vec::as_slice);
        let end = self.end.as_ref().map(Vec::as_slice);
        (start, end).contains(&key)
    }

    /// Returns the same range as its first key and the first key after it. `None` means that the
    /// range has no end.
    pub fn to_half_open(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        // The key that directly follows another is that key with a zero byte appended.
        let after = |key: &[u8]| [key, &[0]].concat();
        let from = match &self.start {
            Bound::Included(start) => start.clone(),
            Bound::Excluded(start) => after(start),
            Bound::Unbounded => Vec::new(),
        };
        let to = match &self.end {
            Bound::Included(end) => Some(after(end)),
            Bound::Excluded(end) => Some(end.clone()),
            Bound::Unbounded => None,
        };
        (from, to)
    }

    /// Returns whether the range can contain no key.
    pub fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Excluded(end))
            | (Bound::Excluded(start), Bound::Included(end)) => start >= end,
            (Bound::Unbounded, Bound::Excluded(end)) => end.is_empty(),
            _ => false,
        }
    }

    /// Returns the rest of the range after a scan in `direction` has visited `key`.
    #[must_use]
    pub fn after(&self, key: &[u8], direction: Direction) -> Self {
        match direction {
            Direction::Forward => {
                Self { start: Bound::Excluded(key.to_vec()), end: self.end.clone() }
            }
            Direction::Backward => {
                Self { start: self.start.clone(), end: Bound::Excluded(key.to_vec()) }
            }
        }
    }
}

/// Returns the smallest key above every key that begins with `prefix`.
fn prefix_end(prefix: &[u8]) -> Bound<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Bound::Excluded(end);
        }
    }
    Bound::Unbounded
}

/// The direction of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Direction {
    /// From the smallest key up.
    #[default]
    Forward,
    /// From the greatest key down.
    Backward,
}

/// The size of one chunk of a scan. The entry that reaches a limit is still visited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScanLimits {
    /// Entries in a chunk, at least 1.
    pub entries: usize,
    /// Key and value bytes in a chunk.
    pub bytes: usize,
}

impl ScanLimits {
    /// Returns a chunk of up to `entries` entries and 1 MiB.
    pub const fn entries(entries: usize) -> Self {
        Self { entries, bytes: 1 << 20 }
    }
}

/// The result of one chunk of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scanned {
    /// The rest of the range. `None` at the end.
    pub rest: Option<KeyRange>,
    /// The number of visited entries.
    pub visited: usize,
    /// Must be durable before the result is shown.
    pub ticket: CommitTicket,
}

/// Range scans in both directions, in chunks.
pub trait Ordered: Send + Sync {
    /// Visits the entries of `range` in key order or backwards, up to `limits`. Each chunk is
    /// consistent in itself. Scan a snapshot if several chunks must be consistent. A chunk may
    /// end early, even empty: only [`Scanned::rest`] tells whether the range is finished.
    ///
    /// # Errors
    /// As [`KvRead::get_with`](crate::KvRead::get_with).
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Scanned>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_next_one() {
        assert_eq!(KeyRange::prefix(b"ab").end, Bound::Excluded(b"ac".to_vec()));
        assert_eq!(KeyRange::prefix(b"a\xff").end, Bound::Excluded(b"b".to_vec()));
        assert_eq!(KeyRange::prefix(b"\xff\xff").end, Bound::Unbounded);
        assert!(KeyRange::prefix(b"a\xff").contains(b"a\xff\xff\xff"));
        assert!(!KeyRange::prefix(b"a\xff").contains(b"b"));
    }

    #[test]
    fn every_range_is_half_open_in_the_end() {
        let b = b"b".to_vec();
        let d = b"d".to_vec();
        let keys: [&[u8]; 7] = [b"", b"a", b"b", b"b\0", b"c", b"d", b"d\0"];
        for start in [Bound::Included(b.clone()), Bound::Excluded(b), Bound::Unbounded] {
            for end in [Bound::Included(d.clone()), Bound::Excluded(d.clone()), Bound::Unbounded] {
                let range = KeyRange { start: start.clone(), end };
                let (from, to) = range.to_half_open();
                for key in keys {
                    let is_inside = from.as_slice() <= key && to.as_ref().is_none_or(|to| key < to);
                    assert_eq!(is_inside, range.contains(key), "{range:?}, {key:?}");
                }
            }
        }
    }

    #[test]
    fn the_remaining_range_excludes_the_visited_key() {
        let rest = KeyRange::ALL.after(b"m", Direction::Backward);
        assert!(rest.contains(b"l") && !rest.contains(b"m"));
        assert!(KeyRange::half_open(b"b", b"b").is_empty());
        assert!(!KeyRange::half_open(b"a", b"b").is_empty());
    }
}
