//! [`Rows`]: a stream over a range of a table, which can be read from both ends.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use ferrokit_redis::pace::note_work;

use super::raw::RawTable;
use crate::collections::Boxed;
use crate::rows::{Found, Read, Row, Span};
use crate::scan::CHUNK_ENTRIES;
use crate::{End, Result};

/// The rows of the first chunk outside an optimistic transaction. Each further chunk has twice as
/// many as the one before, up to [`CHUNK_ENTRIES`].
const FIRST_CHUNK_ROWS: usize = 16;

type Decode<T> = fn(&RawTable<'_>, &Row) -> Result<T>;
/// The read of a chunk that is under way.
type Fetching<'a> = Option<Boxed<'a, Result<Found>>>;

/// A [`Stream`](futures_core::Stream) of the rows of a table, in the order of their keys.
///
/// The rows are read in chunks, when they are needed. Outside a transaction, writers may come
/// between two chunks; a row that exists throughout is still returned exactly once. To see one
/// moment, iterate in a [read-only transaction](crate::Ferrokit::read_only). In a transaction,
/// each row reflects the changes that the transaction has made until the row is asked for.
///
/// An optimistic transaction depends on the chunks that were read. They have less than twice the
/// rows that were taken, or up to the [`limit`](Self::limit) if there is one.
///
/// A row that cannot be decoded is an error of its own, and the stream goes on. Any other error ends
/// it. Writers may have to wait while a chunk is read. So after `poll_next` has returned `Pending`,
/// poll the stream again or drop it. A dropped [`next`](Self::next) holds nothing, and loses no row.
#[must_use = "a stream reads nothing until it is polled"]
pub struct Rows<'a, T> {
    cursor: Cursor<'a>,
    fetching: Fetching<'a>,
    decode: Decode<T>,
    has_limit: bool,
}

/// The rows that are left: those of `near.rows`, of `unread`, and of `far.rows` in reverse.
struct Cursor<'a> {
    table: RawTable<'a>,
    near: Side,
    unread: Option<Span>,
    far: Side,
    limit: usize,
    whole: Span,
    /// The changes of the transaction that the rows of both sides reflect.
    seen_changes: Option<usize>,
}

struct Side {
    end: End,
    /// The outermost row comes first.
    rows: VecDeque<Row>,
    chunk_rows: usize,
    last_taken: Option<Bytes>,
}

#[derive(Clone, Copy)]
enum Step {
    Next,
    NextBack,
}

impl<'a, T> Rows<'a, T> {
    pub(super) fn new(table: &RawTable<'a>, span: Span, decode: Decode<T>) -> Self {
        Self { cursor: Cursor::new(table, span), fetching: None, decode, has_limit: false }
    }

    /// Reverses the order of the remaining rows.
    pub fn rev(mut self) -> Self {
        self.fetching = None;
        std::mem::swap(&mut self.cursor.near, &mut self.cursor.far);
        self
    }

    /// Ends the stream after so many rows, from whichever end they are taken, and reads no others.
    pub fn limit(mut self, rows: usize) -> Self {
        self.fetching = None;
        self.has_limit = true;
        self.cursor.limit = rows;
        self.cursor.near.chunk_rows = CHUNK_ENTRIES;
        self.cursor.far.chunk_rows = CHUNK_ENTRIES;
        self
    }

    /// The next row. `None` at the end.
    pub async fn next(&mut self) -> Option<Result<T>> {
        self.step(Step::Next).await
    }

    /// The last of the remaining rows. `None` if none is left.
    pub async fn next_back(&mut self) -> Option<Result<T>> {
        self.step(Step::NextBack).await
    }

    /// Collects all remaining rows.
    ///
    /// # Errors
    /// The first error of the stream.
    pub async fn to_vec(mut self) -> Result<Vec<T>> {
        let mut rows = Vec::new();
        while let Some(row) = self.next().await {
            rows.push(row?);
        }
        Ok(rows)
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.has_limit
    }

    async fn step(&mut self, step: Step) -> Option<Result<T>> {
        // This future owns its read, so that dropping it lets writers go on.
        self.fetching = None;
        let mut fetching = None;
        let row = poll_fn(|cx| self.cursor.poll_row(step, &mut fetching, cx)).await?;
        Some(row.and_then(|row| (self.decode)(&self.cursor.table, &row)))
    }
}

impl<T> futures_core::Stream for Rows<'_, T> {
    type Item = Result<T>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        let Self { cursor, fetching, decode, .. } = self.get_mut();
        let row = ready!(cursor.poll_row(Step::Next, fetching, cx));
        Poll::Ready(row.map(|row| decode(&cursor.table, &row?)))
    }
}

impl<T> std::fmt::Debug for Rows<'_, T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Rows").field(&self.cursor.table.target).finish()
    }
}

impl<'a> Cursor<'a> {
    fn new(table: &RawTable<'a>, span: Span) -> Self {
        // A row that is read ahead could cause a conflict.
        let chunk_rows = if table.target.as_optimistic().is_some() { 1 } else { FIRST_CHUNK_ROWS };
        let side = |end| Side { end, rows: VecDeque::new(), chunk_rows, last_taken: None };
        Self {
            table: table.clone(),
            near: side(End::Front),
            unread: Some(span.clone()),
            far: side(End::Back),
            limit: usize::MAX,
            whole: span,
            seen_changes: table.target.change_count(),
        }
    }

    fn discard_read_ahead(&mut self) {
        let mut unread = Some(self.whole.clone());
        for side in [&mut self.near, &mut self.far] {
            side.rows.clear();
            // A loop that writes for each row would discard every longer chunk too.
            side.chunk_rows = 1;
            if let Some(key) = &side.last_taken {
                unread = unread.and_then(|span| span.beyond_key(key, side.end));
            }
        }
        self.unread = unread;
    }

    fn poll_row(
        &mut self,
        step: Step,
        fetching: &mut Fetching<'a>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Row>>> {
        if self.limit == 0 {
            return Poll::Ready(None);
        }
        let changes = self.table.target.change_count();
        // A read that has begun goes on, or a steady writer could starve it. It gives only one row.
        if changes != self.seen_changes && fetching.is_none() {
            self.seen_changes = changes;
            self.discard_read_ahead();
        }
        let (side, other) = match step {
            Step::Next => (&mut self.near, &mut self.far),
            Step::NextBack => (&mut self.far, &mut self.near),
        };
        if let Some(span) = self.unread.as_ref().filter(|_| side.rows.is_empty()) {
            let fetch = fetching.get_or_insert_with(|| {
                let table = self.table.clone();
                let limit = side.chunk_rows.min(self.limit);
                let read = Read::Rows { span: span.clone(), from: side.end, limit };
                Box::pin(async move { table.read(read).await })
            });
            let fetched = ready!(fetch.as_mut().poll(cx));
            *fetching = None;
            let found = fetched.inspect_err(|_| self.limit = 0)?;
            note_work(found.rows.len());
            side.chunk_rows = (2 * found.rows.len()).clamp(1, CHUNK_ENTRIES);
            side.rows = found.rows.into();
            self.unread = found.rest;
        }
        let Some(row) = side.rows.pop_front().or_else(|| other.rows.pop_back()) else {
            self.limit = 0;
            return Poll::Ready(None);
        };
        self.limit -= 1;
        if changes.is_some() {
            side.last_taken = Some(row.0.clone());
        }
        Poll::Ready(Some(Ok(row)))
    }
}
