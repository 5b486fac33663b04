//! [`Span`] and [`Parts`]: reading parts of a value.
//!
//! A caller names the spans that it wants before the value's length is known. The engine lends
//! these parts, and need not load the rest.

use std::ops::Range;

use crate::entry::{Entry, Sequence, UnixMillis};

/// A position between two bytes of a value. One outside the value stands for the nearer end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offset {
    /// So many bytes after the start.
    FromStart(usize),
    /// So many bytes before the end.
    FromEnd(usize),
}

impl Offset {
    #[inline]
    fn within(self, value_len: usize) -> usize {
        match self {
            Self::FromStart(bytes) => bytes.min(value_len),
            Self::FromEnd(bytes) => value_len.saturating_sub(bytes),
        }
    }
}

/// The bytes of a value between two offsets. It is empty unless `start` lies before `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// Where it begins.
    pub start: Offset,
    /// Where it ends.
    pub end: Offset,
}

impl Span {
    /// The whole value.
    pub const ALL: Self = Self { start: Offset::FromStart(0), end: Offset::FromEnd(0) };

    /// Returns the span of `len` bytes from `offset` on.
    pub const fn at(offset: usize, len: usize) -> Self {
        Self {
            start: Offset::FromStart(offset),
            end: Offset::FromStart(offset.saturating_add(len)),
        }
    }

    /// Returns the span of the last `len` bytes.
    pub const fn last(len: usize) -> Self {
        Self { start: Offset::FromEnd(len), end: Offset::FromEnd(0) }
    }

    /// Returns the bytes that it covers in a value of this length.
    #[inline]
    pub fn within(self, value_len: usize) -> Range<usize> {
        let start = self.start.within(value_len);
        start..self.end.within(value_len).max(start)
    }

    /// Returns this span for a value that is stored behind a header; see [`Parts::behind`].
    #[must_use]
    pub fn behind(self, header_len: usize) -> Self {
        let moved = |offset| match offset {
            Offset::FromStart(bytes) => Offset::FromStart(bytes.saturating_add(header_len)),
            from_end => from_end,
        };
        Self { start: moved(self.start), end: moved(self.end) }
    }
}

/// The requested parts of a value and its metadata, borrowed by a visitor.
#[derive(Debug, Clone, Copy)]
pub struct Parts<'a> {
    /// When the entry expires, if ever.
    pub expire_at: Option<UnixMillis>,
    /// The write that stored it, if the engine numbers writes.
    pub sequence: Option<Sequence>,
    spans: &'a [Span],
    bytes: &'a [u8],
    /// Whether `bytes` has only the spans, one after the other, and not the whole value.
    is_packed: bool,
    stored_len: usize,
    /// The bytes at the start that are hidden from the visitor.
    header_len: usize,
}

impl<'a> Parts<'a> {
    /// Lends the spans of an entry that the engine has as a whole.
    #[inline]
    pub fn of(entry: Entry<'a>, spans: &'a [Span]) -> Self {
        let Entry { value: bytes, expire_at, sequence } = entry;
        let stored_len = bytes.len();
        Self { expire_at, sequence, spans, bytes, is_packed: false, stored_len, header_len: 0 }
    }

    /// Lends the spans of a value of `value_len` bytes. `packed.value` has the bytes of each span,
    /// one after the other.
    #[inline]
    pub fn packed(packed: Entry<'a>, spans: &'a [Span], value_len: usize) -> Self {
        Self { is_packed: true, stored_len: value_len, ..Self::of(packed, spans) }
    }

    /// Returns the length of the whole value.
    #[inline]
    pub fn value_len(&self) -> usize {
        self.stored_len - self.header_len
    }

    /// Returns a range of the value, cut off at the value's end. Returns `None` unless one of the
    /// requested spans covers the range, even if the engine has the bytes.
    #[inline]
    pub fn get(&self, range: Range<usize>) -> Option<&'a [u8]> {
        let stored = |offset: usize| offset.saturating_add(self.header_len).min(self.stored_len);
        let start = stored(range.start);
        let end = stored(range.end);
        if start >= end {
            return Some(&[]);
        }
        let mut packed_at = 0;
        for span in self.spans {
            let span = span.within(self.stored_len);
            if span.start <= start && end <= span.end {
                let at = if self.is_packed { packed_at + start - span.start } else { start };
                return self.bytes.get(at..at + (end - start));
            }
            packed_at += span.len();
        }
        None
    }

    /// Returns the bytes of a span, as [`get`](Self::get) does.
    #[inline]
    pub fn span(&self, span: Span) -> Option<&'a [u8]> {
        self.get(span.within(self.value_len()))
    }

    /// Hides a header that a wrapper stores before each value.
    #[must_use]
    #[inline]
    pub fn behind(self, header_len: usize) -> Self {
        Self { header_len: self.header_len + header_len.min(self.value_len()), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: &[u8]) -> Entry<'_> {
        Entry { value, expire_at: None, sequence: None }
    }

    #[test]
    fn whole_and_packed_parts_lend_the_requested_bytes_and_no_others() {
        let spans = [Span::at(1, 2), Span::last(3), Span::at(20, usize::MAX)];
        let whole = Parts::of(entry(b"0123456789"), &spans);
        for parts in [whole, Parts::packed(entry(b"12789"), &spans, 10)] {
            assert_eq!(parts.value_len(), 10);
            assert_eq!(spans.map(|span| parts.span(span).unwrap()), [&b"12"[..], b"789", b""]);
            assert_eq!(parts.get(8..usize::MAX), Some(&b"89"[..]));
            assert_eq!(parts.get(2..4), None);
            let inner = parts.behind(2);
            assert_eq!((inner.value_len(), inner.get(0..1)), (8, Some(&b"2"[..])));
        }
    }
}
