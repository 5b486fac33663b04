//! [`Elements`]: a stream over a range of a collection.

use std::future::poll_fn;
use std::ops::{Bound, Range, RangeBounds};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use ferrokit_redis::pace::note_work;

use super::target::{Boxed, Target};
use crate::Result;
use crate::scan::{CHUNK_ENTRIES, CHUNK_ENTRIES_MAX};

/// The part of a range that has not been read yet.
pub(super) trait Cursor: Clone + Send + 'static {
    type Item: Send + 'static;

    /// Appends about `count` items to an empty chunk and advances. Returns whether more may follow.
    fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> impl Future<Output = Result<bool>> + Send;
}

type Chunk<T> = (Vec<T>, Option<Box<dyn AnyCursor<T>>>);

/// A [`Cursor`] whose type is hidden. It reads with a copy, so a dropped read can be repeated.
trait AnyCursor<T>: Send {
    fn fetch<'a>(&self, target: Target<'a>, count: usize) -> Boxed<'a, Result<Chunk<T>>>;
}

impl<C: Cursor> AnyCursor<C::Item> for C {
    fn fetch<'a>(&self, target: Target<'a>, count: usize) -> Boxed<'a, Result<Chunk<C::Item>>> {
        let mut cursor = self.clone();
        let mut chunk = Vec::new();
        Box::pin(async move {
            let has_more = super::target::boxed(cursor.read(&target, count, &mut chunk)).await?;
            note_work(chunk.len());
            Ok((chunk, has_more.then(|| Box::new(cursor) as _)))
        })
    }
}

/// A [`Stream`](futures_core::Stream) of elements of a collection.
///
/// The elements are read in chunks, when they are needed. Each chunk is consistent in itself, and
/// writers may come between two chunks. A transaction keeps other writers away from the whole
/// range.
///
/// Writers may have to wait while a chunk is read. So after `poll_next` has returned `Pending`,
/// poll the stream again or drop it. A dropped [`next`](Self::next) holds nothing, and loses no
/// element.
#[must_use = "a stream reads nothing until it is polled"]
pub struct Elements<'a, T> {
    target: Target<'a>,
    chunk_entries: usize,
    ready: std::vec::IntoIter<T>,
    /// `None` at the end.
    cursor: Option<Box<dyn AnyCursor<T>>>,
    fetching: Option<Boxed<'a, Result<Chunk<T>>>>,
}

impl<'a, T> Elements<'a, T> {
    pub(super) fn new(target: &Target<'a>, cursor: impl Cursor<Item = T>) -> Self {
        Self {
            target: target.clone(),
            chunk_entries: CHUNK_ENTRIES,
            ready: Vec::new().into_iter(),
            cursor: Some(Box::new(cursor)),
            fetching: None,
        }
    }

    /// About how many elements are read at a time, from 1 to 1,000. The default is 256. Use few if
    /// the elements are large, or only the first ones are needed.
    pub fn chunk_entries(mut self, entries: usize) -> Self {
        self.chunk_entries = entries.clamp(1, CHUNK_ENTRIES_MAX);
        self
    }

    /// The next element. `None` at the end, and after an error. Dropping the future loses no element.
    pub async fn next(&mut self) -> Option<Result<T>> {
        // This future owns the read, so that dropping it lets writers go on.
        let mut fetching = self.fetching.take();
        poll_fn(|cx| {
            self.fetching = fetching.take();
            let polled = self.poll_element(cx);
            fetching = self.fetching.take();
            polled
        })
        .await
    }

    /// Collects all remaining elements.
    ///
    /// # Errors
    /// The first error of the stream.
    pub async fn to_vec(mut self) -> Result<Vec<T>> {
        let mut elements = Vec::new();
        while let Some(element) = self.next().await {
            elements.push(element?);
        }
        Ok(elements)
    }

    fn poll_element(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        while self.ready.as_slice().is_empty()
            && let Some(cursor) = &self.cursor
        {
            let fetch = || cursor.fetch(self.target.clone(), self.chunk_entries);
            let fetched = ready!(self.fetching.get_or_insert_with(fetch).as_mut().poll(cx));
            self.fetching = None;
            self.cursor = None;
            let (chunk, cursor) = fetched?;
            self.ready = chunk.into_iter();
            self.cursor = cursor;
        }
        Poll::Ready(self.ready.next().map(Ok))
    }
}

impl<T> futures_core::Stream for Elements<'_, T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        self.poll_element(cx)
    }
}

// The only pinned content is boxed.
impl<T> Unpin for Elements<'_, T> {}

impl<T> std::fmt::Debug for Elements<'_, T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Elements").field(&self.target).finish()
    }
}

pub(super) fn half_open(range: impl RangeBounds<usize>) -> Range<usize> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    match range.end_bound() {
        Bound::Included(end) => start..end.saturating_add(1),
        Bound::Excluded(end) => start..*end,
        Bound::Unbounded => start..usize::MAX,
    }
}
