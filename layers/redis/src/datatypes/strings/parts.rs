//! Reads and writes of parts of strings: STRLEN, GETRANGE, SETRANGE, APPEND, and the steps that
//! the commands on bits share.
//!
//! A string may be stored behind a [mark](crate::value). So each operation also reads the first
//! byte, and asks for one byte more than it needs.

use std::ops::{Range, RangeInclusive};

use ferrokit_engine::{Edit, Offset, Parts, Span, Update};
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::{Purpose, Reservation, fail_with};
use smallvec::SmallVec;

use crate::algorithms::bits::span_between;
use crate::db::Db;
use crate::layout::paged_strings::StringHead;
use crate::layout::value::{EDITED, ESCAPED, FIRST_MARK};
use crate::store::LARGE_WRITE_BYTES;

/// A longer string gets no mark when it is edited. That would move all its bytes, and its encoding
/// is `raw` anyway.
const MARKED_BYTES_MAX: usize = 1024;
/// Each attempt of a search reads this many times as much as the one before.
const SEARCH_GROWTH: usize = 8;
/// An engine that lengthens a value much may make so many copies of the result.
const COPIES_OF_GROWN: usize = 3;

/// The requested parts of a string. An absent key has those of an empty string.
#[derive(Clone, Copy)]
pub(crate) struct StringParts<'a> {
    parts: Option<Parts<'a>>,
    mark: Option<u8>,
}

impl<'a> StringParts<'a> {
    fn of(stored: Option<Parts<'a>>) -> Result<Self> {
        let first = stored.and_then(|parts| parts.get(0..1)?.first().copied());
        match first.filter(|byte| *byte >= FIRST_MARK) {
            None => Ok(Self { parts: stored, mark: None }),
            mark @ Some(EDITED | ESCAPED) => {
                Ok(Self { parts: stored.map(|it| it.behind(1)), mark })
            }
            Some(_) => Err(Refusal::WRONG_TYPE),
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.parts.is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.parts.map_or(0, |parts| parts.value_len())
    }

    /// Returns a range within one of the requested spans, as far as the string reaches.
    pub(crate) fn get(&self, range: Range<usize>) -> &'a [u8] {
        let bytes = self.parts.map_or(Some(&[][..]), |parts| parts.get(range));
        debug_assert!(bytes.is_some(), "the range was not requested");
        bytes.unwrap_or_default()
    }
}

/// The writes to a string. Without any, the key stays as it is.
pub(crate) struct StringEdit<'a> {
    edit: &'a mut Edit,
    mark: Option<u8>,
    /// Whether a write marks the string as edited.
    pub(super) marks: bool,
}

impl StringEdit<'_> {
    /// Writes `bytes` from `offset` on. A shorter string is filled up with zeros.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let mark = match self.mark {
            _ if self.marks => Some(EDITED),
            None if offset == 0 && bytes.first() >= Some(&FIRST_MARK) => Some(ESCAPED),
            mark => mark,
        };
        if mark != self.mark {
            self.edit.splice(0, usize::from(self.mark.is_some()), mark.as_slice());
            self.mark = mark;
        }
        self.edit.write(offset + usize::from(mark.is_some()), bytes);
    }
}

/// Returns the spans of the stored form that hold these spans of the string, with a mark or
/// without. They also hold the string's first byte, or the head of a paged string.
fn stored_spans(spans: &[Span]) -> SmallVec<[Span; 2]> {
    let widened = spans.iter().map(|span| Span { start: span.start, end: span.behind(1).end });
    std::iter::once(StringHead::SPAN).chain(widened).collect()
}

/// Returns the first `len` bytes from the start of a span on. They may reach beyond its end.
fn beginning(span: Span, len: usize) -> Span {
    let end = match span.start {
        Offset::FromStart(bytes) => Offset::FromStart(bytes.saturating_add(len)),
        Offset::FromEnd(bytes) => Offset::FromEnd(bytes.saturating_sub(len)),
    };
    Span { end, ..span }
}

/// Passes spans of a string to `look` once, and returns its answer.
#[inline]
pub(crate) async fn read_string_parts<T: Send>(
    db: &mut Db<'_>,
    key: &[u8],
    spans: &[Span],
    look: impl FnMut(StringParts<'_>) -> T + Send,
) -> Result<T> {
    let (is_there, answer) = peek_string_parts(db, key, spans, look).await?;
    count_read(db, key, is_there);
    answer
}

/// Passes ever longer beginnings of a span to `look`, with these lengths, until it has an answer.
/// Each attempt reads from the span's start, so it sees one moment. Only an answer
/// counts as a read of the key.
pub(crate) async fn search_string<T: Send>(
    db: &mut Db<'_>,
    key: &[u8],
    span: Span,
    lens: RangeInclusive<usize>,
    mut look: impl FnMut(StringParts<'_>, Span) -> Option<T> + Send,
) -> Result<Option<T>> {
    let mut len = *lens.start();
    while lens.contains(&len) {
        let spans = [beginning(span, len)];
        let attempt = |string: StringParts<'_>| look(string, spans[0]);
        let (is_there, answer) = peek_string_parts(db, key, &spans, attempt).await?;
        if !matches!(answer, Ok(None)) {
            count_read(db, key, is_there);
            return answer;
        }
        len = len.saturating_mul(SEARCH_GROWTH);
    }
    Ok(None)
}

/// Returns whether the key exists, and the answer of `look` or the refusal of another type.
#[inline]
async fn peek_string_parts<T: Send>(
    db: &mut Db<'_>,
    key: &[u8],
    spans: &[Span],
    mut look: impl FnMut(StringParts<'_>) -> T + Send,
) -> Result<(bool, Result<T>)> {
    let mut answer = None;
    let mut visit = |parts: Parts<'_>| answer = Some(StringParts::of(Some(parts)).map(&mut look));
    let is_there = db.peek_parts(key, &stored_spans(spans), &mut visit).await?;
    Ok((is_there, answer.unwrap_or_else(|| StringParts::of(None).map(look))))
}

#[inline]
fn count_read(db: &mut Db<'_>, key: &[u8], is_there: bool) {
    if is_there {
        db.touch(key);
    }
    db.looked_up(key, is_there);
}

/// Writes into a string in one atomic step, and keeps its expiry. `write` may run more than
/// once; the last run counts. Nothing changes if it fails.
#[inline]
pub(crate) async fn write_string_parts<T: Send>(
    db: &mut Db<'_>,
    key: &[u8],
    spans: &[Span],
    mut write: impl FnMut(StringParts<'_>, &mut StringEdit<'_>) -> Result<T> + Send,
) -> Result<T> {
    let mut memory = Reservation::default();
    let mut admitted_len = 0;
    loop {
        let mut answer = Err(Refusal::NOT_LOOKED_AT);
        let mut unadmitted = None;
        let mut change = |stored: Option<Parts<'_>>, edit: &mut Edit| {
            answer = StringParts::of(stored).and_then(|string| {
                let mark = string.mark;
                let marks = string.len() <= MARKED_BYTES_MAX;
                write(string, &mut StringEdit { edit, mark, marks })
            });
            if answer.is_err() || edit.splices().as_bytes().is_empty() {
                return Update::Keep;
            }
            let len = stored.map_or(0, |parts| parts.value_len());
            let new_len = edit.splices().effect(len).len;
            unadmitted =
                (new_len > LARGE_WRITE_BYTES + len.max(admitted_len)).then_some(len..new_len);
            if unadmitted.is_some() {
                return Update::Keep;
            }
            Update::Put { expire_at: stored.and_then(|parts| parts.expire_at) }
        };
        db.edit(key, &stored_spans(spans), &mut change).await?;
        let Some(growth) = unadmitted else { return answer };
        db.store().admit_write(growth.len())?;
        memory.try_cover(Purpose::Values, COPIES_OF_GROWN * growth.end).map_err(fail_with)?;
        admitted_len = growth.end;
    }
}

/// The bytes that GETRANGE returns of a string of this length.
pub fn range(len: usize, start: i64, end: i64) -> Range<usize> {
    let range = span_between(start, end).within(len);
    // As in Redis, an end before the string stands for its first byte, unless the two are reversed.
    let is_reversed = start < 0 && end < 0 && start > end;
    if range == (0..0) && !is_reversed { 0..len.min(1) } else { range }
}

/// Adds the splices that turn `old` into `new`: only the differences, if their lengths are equal.
pub(crate) fn write_differences(edit: &mut Edit, old: &[u8], new: &[u8]) {
    const CHUNK_BYTES: usize = 32;
    if old.len() != new.len() {
        edit.splice(0, old.len(), new);
        return;
    }
    for (number, (old, new)) in old.chunks(CHUNK_BYTES).zip(new.chunks(CHUNK_BYTES)).enumerate() {
        if old != new {
            edit.write(number * CHUNK_BYTES, new);
        }
    }
}

#[cfg(test)]
mod tests {
    fn range(value: &[u8], start: i64, end: i64) -> &[u8] {
        &value[super::range(value.len(), start, end)]
    }

    #[test]
    fn ranges_count_from_either_end() {
        for (start, end, expected) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (5, 3, ""),
            (-1, -3, ""),
            (-100, 1, "Th"),
            (0, -100, "T"),
            (i64::MIN, i64::MAX, "This is a string"),
        ] {
            assert_eq!(range(b"This is a string", start, end), expected.as_bytes());
        }
        assert_eq!(range(b"", 0, -1), b"");
        assert_eq!(range(b"", i64::MIN, i64::MIN), b"");
    }
}
