//! [`Entries`]: the stream of a range.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use ferrokit_engine::Direction;
use futures_core::Stream;

/// How a range is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
#[must_use]
pub struct RangeOptions {
    /// The order of the keys.
    pub direction: Direction,
    /// The most entries to read.
    pub limit: Option<usize>,
}

impl RangeOptions {
    /// From the greatest key down.
    pub fn reverse(self) -> Self {
        Self { direction: Direction::Backward, ..self }
    }

    /// At most so many entries.
    pub fn limit(self, entries: usize) -> Self {
        Self { limit: Some(entries), ..self }
    }
}

/// Some entries, and the stream of those after them.
pub type Page<E> = (Vec<(Bytes, Bytes)>, Option<Entries<E>>);

type Fetch<E> = Pin<Box<dyn Future<Output = Result<Page<E>, E>> + Send>>;

/// Keys with their values, fetched page by page. The stream ends after an error.
///
/// Other operations of the transaction may have to wait while a page is fetched. So after
/// `poll_next` has returned `Pending`, poll the stream again or drop it. It is safe to drop a call
/// of [`next`](Self::next).
#[must_use = "a stream reads nothing until it is polled"]
pub struct Entries<E> {
    ready: std::vec::IntoIter<(Bytes, Bytes)>,
    fetch: Option<Fetch<E>>,
    /// Begins the fetch of the next page, if that can be repeated.
    start: Option<Box<dyn Fn() -> Fetch<E> + Send>>,
}

impl<E> Entries<E> {
    /// The stream that begins with the page of a future. It is for implementations of
    /// [`Txn`](crate::Txn). The future must not hold up other operations while nobody polls it.
    pub fn new(first: impl Future<Output = Result<Page<E>, E>> + Send + 'static) -> Self {
        Self { ready: Vec::new().into_iter(), fetch: Some(Box::pin(first)), start: None }
    }

    /// Like [`new`](Self::new), for a future that takes a lock. A dropped [`next`](Self::next) drops
    /// the future, and the following one calls `first` again.
    pub fn repeatable<F>(first: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<Page<E>, E>> + Send + 'static,
    {
        let start = move || -> Fetch<E> { Box::pin(first()) };
        Self { ready: Vec::new().into_iter(), fetch: None, start: Some(Box::new(start)) }
    }

    /// The next key and value. Dropping the future loses no entry.
    pub async fn next(&mut self) -> Option<Result<(Bytes, Bytes), E>> {
        // This future owns a repeatable fetch between its polls.
        let mut owned = None;
        poll_fn(|cx| {
            self.fetch = owned.take().or(self.fetch.take());
            let polled = Pin::new(&mut *self).poll_next(cx);
            if self.start.is_some() {
                owned = self.fetch.take();
            }
            polled
        })
        .await
    }

    /// All remaining entries.
    ///
    /// # Errors
    /// The first error of the stream.
    pub async fn into_vec(mut self) -> Result<Vec<(Bytes, Bytes)>, E> {
        let mut entries = Vec::new();
        while let Some(entry) = self.next().await {
            entries.push(entry?);
        }
        Ok(entries)
    }
}

impl<E> Stream for Entries<E> {
    type Item = Result<(Bytes, Bytes), E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(entry) = self.ready.next() {
                return Poll::Ready(Some(Ok(entry)));
            }
            if self.fetch.is_none() {
                self.fetch = self.start.as_ref().map(|start| start());
            }
            let Some(fetch) = &mut self.fetch else { return Poll::Ready(None) };
            let page = ready!(fetch.as_mut().poll(cx));
            self.fetch = None;
            self.start = None;
            let (mut entries, rest) = page?;
            if let Some(rest) = rest {
                entries.extend(rest.ready);
                self.fetch = rest.fetch;
                self.start = rest.start;
            }
            self.ready = entries.into_iter();
        }
    }
}
