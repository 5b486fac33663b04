//! [`List`]: the handle of a list.

use std::ops::{Range, RangeBounds};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::End;
use ferrokit_redis::lists::ListSearch;

use super::elements::{Cursor, Elements, half_open};
use super::target::{Target, on};
use super::wait::AT_ONCE;
use super::{signed, slices};
use crate::Result;
use crate::operations::owned;
use crate::take::{Kind, Take};

/// A sequence that grows and shrinks at both ends. A negative index counts from the back: -1 is the
/// last element. The [module](super) describes errors, waiting and cancellation.
#[derive(Debug, Clone)]
pub struct List<'a>(pub(super) Target<'a>);

impl<'a> List<'a> {
    /// The number of elements.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| db.list_len(key))
    }

    /// Whether the list is empty or absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Adds a first element, and returns the new length.
    pub async fn push_front(&self, element: impl AsRef<[u8]> + Send) -> Result<usize> {
        on!(self.0, |db, key| db.list_push(key, End::Front, &[element.as_ref()], false))
    }

    /// Adds a last element, and returns the new length.
    pub async fn push_back(&self, element: impl AsRef<[u8]> + Send) -> Result<usize> {
        on!(self.0, |db, key| db.list_push(key, End::Back, &[element.as_ref()], false))
    }

    /// Adds elements to an end, one after the other, and returns the new length.
    pub async fn push_many(
        &self,
        end: End,
        elements: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<usize> {
        let elements = Vec::from_iter(elements);
        on!(self.0, |db, key| db.list_push(key, end, &slices(&elements), false))
    }

    /// Removes and returns the first element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in the list.
    pub async fn pop_front(&self) -> Result<Option<Bytes>> {
        Ok(self.pop_many(End::Front, 1).await?.pop())
    }

    /// Removes and returns the last element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in the list.
    pub async fn pop_back(&self) -> Result<Option<Bytes>> {
        Ok(self.pop_many(End::Back, 1).await?.pop())
    }

    /// Removes and returns up to `count` elements, from an end inwards.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the elements stay in the list.
    pub async fn pop_many(&self, end: End, count: usize) -> Result<Vec<Bytes>> {
        Ok(self.0.take(Kind::List(end), count, AT_ONCE).await?.values)
    }

    /// Like [`pop_front`](Self::pop_front), but [waits](super#waiting) for an element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in the list.
    pub async fn wait_pop_front(&self, timeout: Option<Duration>) -> Result<Option<Bytes>> {
        Ok(self.0.take(Kind::List(End::Front), 1, timeout).await?.values.pop())
    }

    /// Like [`pop_back`](Self::pop_back), but [waits](super#waiting) for an element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in the list.
    pub async fn wait_pop_back(&self, timeout: Option<Duration>) -> Result<Option<Bytes>> {
        Ok(self.0.take(Kind::List(End::Back), 1, timeout).await?.values.pop())
    }

    /// Pops from this list, or else from the first of `others` that has an element, and
    /// [waits](super#waiting) if all are empty. Returns the list's key and the element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in the list.
    pub async fn wait_pop_any(
        &self,
        others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
        end: End,
        timeout: Option<Duration>,
    ) -> Result<Option<(Bytes, Bytes)>> {
        let others = Vec::from_iter(others);
        let keys = self.0.with(&others)?;
        let others = keys[1..].iter().map(|key| owned(key)).collect();
        let take = Take { others, ..Take::new(self.key().clone(), Kind::List(end), 1) };
        let mut taken = self.0.take_any(take, timeout).await?;
        Ok(taken.values.pop().map(|element| (owned(keys[taken.key_index]), element)))
    }

    /// Moves the element at the end `from` to the end `to` of a list, which may be this one, and
    /// returns it.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in this list.
    pub async fn move_to(
        &self,
        destination: impl AsRef<[u8]> + Send,
        from: End,
        to: End,
    ) -> Result<Option<Bytes>> {
        self.wait_move_to(destination, from, to, AT_ONCE).await
    }

    /// Like [`move_to`](Self::move_to), but [waits](super#waiting) for an element.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the element stays in this list.
    pub async fn wait_move_to(
        &self,
        destination: impl AsRef<[u8]> + Send,
        from: End,
        to: End,
        timeout: Option<Duration>,
    ) -> Result<Option<Bytes>> {
        let destination = owned(self.0.admit(destination.as_ref())?);
        Ok(self.0.take(Kind::Move { destination, from, to }, 1, timeout).await?.values.pop())
    }

    /// The element at an index.
    pub async fn get(&self, index: i64) -> Result<Option<Bytes>> {
        Ok(between(&self.0, index, index).await?.pop())
    }

    /// Replaces the element at an index. Fails with `NoSuchKey` if the list is absent, and with
    /// `Refused` if it is too short.
    pub async fn set(&self, index: i64, element: impl AsRef<[u8]> + Send) -> Result<()> {
        on!(self.0, |db, key| db.list_set(key, index, element.as_ref()))
    }

    /// Inserts an element at one side of the first `pivot`. Returns whether there is one.
    pub async fn insert(
        &self,
        side: End,
        pivot: impl AsRef<[u8]> + Send,
        element: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        let len =
            on!(self.0, |db, key| db.list_insert(key, side, pivot.as_ref(), element.as_ref()))?;
        Ok(len.is_some_and(|len| len > 0))
    }

    /// The index of the first occurrence of an element.
    pub async fn position(&self, element: impl AsRef<[u8]> + Send) -> Result<Option<usize>> {
        let search = ListSearch::first(1, End::Front);
        Ok(on!(self.0, |db, key| db.list_find(key, element.as_ref(), search))?.pop())
    }

    /// Removes up to `count` occurrences of an element, from an end inwards. Returns how many.
    pub async fn remove(
        &self,
        element: impl AsRef<[u8]> + Send,
        from: End,
        count: usize,
    ) -> Result<usize> {
        on!(self.0, |db, key| db.list_remove(key, element.as_ref(), ListSearch::first(count, from)))
    }

    /// Keeps only the elements from index `first` to index `last`, both included.
    pub async fn trim(&self, first: i64, last: i64) -> Result<()> {
        on!(self.0, |db, key| db.list_trim(key, first, last))
    }

    /// The elements at these indexes. A write that shifts indexes between two chunks makes the
    /// stream skip or repeat elements.
    pub fn range(&self, indexes: impl RangeBounds<usize>) -> Elements<'a, Bytes> {
        Elements::new(&self.0, Indexes(half_open(indexes), End::Front))
    }

    /// Like [`range`](Self::range) on the reversed list: index 0 is the last element.
    pub fn rev_range(&self, indexes: impl RangeBounds<usize>) -> Elements<'a, Bytes> {
        Elements::new(&self.0, Indexes(half_open(indexes), End::Back))
    }
}

async fn between(target: &Target<'_>, first: i64, last: i64) -> Result<Vec<Bytes>> {
    let mut elements = Vec::new();
    on!(target, |db, key| db.list_range(key, first, last, |it| elements.push(owned(it))))?;
    Ok(elements)
}

#[derive(Clone)]
struct Indexes(Range<usize>, End);

impl Cursor for Indexes {
    type Item = Bytes;

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let Self(indexes, from) = self;
        let count = count.min(indexes.len());
        if count == 0 {
            return Ok(false);
        }
        let near = signed(indexes.start);
        let far = signed(indexes.start + count - 1);
        let (first, last) = if *from == End::Front { (near, far) } else { (-1 - far, -1 - near) };
        *chunk = between(target, first, last).await?;
        if *from == End::Back {
            chunk.reverse();
        }
        indexes.start += count;
        Ok(chunk.len() == count)
    }
}
