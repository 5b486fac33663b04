//! Reads over ordered entries, for the engine, snapshots and transactions.

use std::ops::Bound;

use ferrokit_engine::{
    CommitTicket, Direction, Entry, Error, KeyRange, Result, ScanLimits, Scanned, SweepCursor,
    Swept, UnixMillis,
};

use crate::table::{Record, Records};

/// The record of `key`, unless it has expired at `now`.
pub(crate) fn live<'r>(records: &'r Records, key: &[u8], now: UnixMillis) -> Option<&'r Record> {
    records.get(key).filter(|record| !record.is_expired_at(now))
}

/// The entries of `range` that are present at `now`, in key order.
pub(crate) fn live_range<'r>(
    records: &'r Records,
    range: &KeyRange,
    now: UnixMillis,
) -> impl DoubleEndedIterator<Item = (&'r [u8], Entry<'r>)> + use<'r> {
    records
        .range::<[u8], _>(bounds(range))
        .filter(move |(_, record)| !record.is_expired_at(now))
        .map(|(key, record)| (&**key, record.entry()))
}

/// Converts a range for `BTreeMap::range`, which panics if the start is above the end. An empty
/// range becomes one that the map accepts.
pub(crate) fn bounds(range: &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    if range.is_empty() {
        return (Bound::Unbounded, Bound::Excluded(&[]));
    }
    (range.start.as_ref().map(Vec::as_slice), range.end.as_ref().map(Vec::as_slice))
}

/// Visits one chunk of `entries`, which are those of `range` in `direction`.
pub(crate) fn scan_chunk<'r>(
    entries: impl Iterator<Item = (&'r [u8], Entry<'r>)>,
    range: &KeyRange,
    direction: Direction,
    limits: ScanLimits,
    visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
) -> Scanned {
    let mut entries = entries.peekable();
    let mut scanned = Scanned { rest: None, visited: 0, ticket: CommitTicket::NONE };
    let mut bytes = 0usize;
    while let Some((key, entry)) = entries.next() {
        visit(key, entry);
        scanned.visited += 1;
        bytes = bytes.saturating_add(key.len() + entry.value.len());
        if scanned.visited >= limits.entries || bytes >= limits.bytes {
            scanned.rest = entries.peek().is_some().then(|| range.after(key, direction));
            break;
        }
    }
    scanned
}

/// The first byte of a cursor: `version(1) | length of end(4, little-endian) | end | last`.
///
/// A sweep continues after `last`, and stops at `end`, the greatest key when it began. Later keys
/// above `end` need no visit, so a sweep ends even while keys are appended.
const CURSOR_VERSION: u8 = 1;

fn encode_cursor(rest: KeyRange) -> Option<SweepCursor> {
    let (Bound::Excluded(last), Bound::Included(end)) = (rest.start, rest.end) else { return None };
    let end_bytes = u32::try_from(end.len()).unwrap_or(u32::MAX).to_le_bytes();
    Some(SweepCursor::from_bytes(&[&[CURSOR_VERSION][..], &end_bytes, &end, &last].concat()))
}

fn decode_cursor(cursor: &SweepCursor) -> Option<KeyRange> {
    let rest = cursor.as_bytes().strip_prefix(&[CURSOR_VERSION])?;
    let (end_bytes, rest) = rest.split_first_chunk::<4>()?;
    let (end, last) = rest.split_at_checked(u32::from_le_bytes(*end_bytes) as usize)?;
    let start = Bound::Excluded(last.to_vec());
    (last <= end).then(|| KeyRange { start, end: Bound::Included(end.to_vec()) })
}

/// The range that a sweep still has to visit. `None` if it is at its end.
///
/// # Errors
/// `InvalidArgument` for a cursor that this engine has not made.
pub(crate) fn sweep_range(
    cursor: &SweepCursor,
    greatest_key: impl FnOnce() -> Option<Vec<u8>>,
) -> Result<Option<KeyRange>> {
    if cursor.is_start() {
        let up_to = |end| KeyRange { start: Bound::Unbounded, end: Bound::Included(end) };
        return Ok(greatest_key().map(up_to));
    }
    let foreign = || Error::invalid("sweep", "the cursor is not one of this engine");
    decode_cursor(cursor).map(Some).ok_or_else(foreign)
}

/// Visits one step of a sweep over `entries`, which are those of `range` in key order.
pub(crate) fn sweep_chunk<'r>(
    entries: impl Iterator<Item = (&'r [u8], Entry<'r>)>,
    range: &KeyRange,
    budget: usize,
    visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
) -> Swept {
    let limits = ScanLimits { entries: budget.max(1), bytes: usize::MAX };
    let scanned = scan_chunk(entries, range, Direction::Forward, limits, visit);
    let next = scanned.rest.and_then(encode_cursor);
    Swept { next, visited: scanned.visited, ticket: CommitTicket::NONE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_cursor_is_refused() {
        let rest =
            KeyRange { start: Bound::Excluded(b"b".to_vec()), end: Bound::Included(b"d".to_vec()) };
        let range = sweep_range(&encode_cursor(rest).unwrap(), || None).unwrap().unwrap();
        assert_eq!(range.start, Bound::Excluded(b"b".to_vec()));
        assert_eq!(range.end, Bound::Included(b"d".to_vec()));
        for bytes in
            [&b"x"[..], b"\x01", b"\x01\xff\xff\xff\xff", b"\x01\x01\0\0\0az", b"\x02\0\0\0\0"]
        {
            assert!(sweep_range(&SweepCursor::from_bytes(bytes), || None).is_err(), "{bytes:?}");
        }
    }
}
