//! [`Tree`]: a sequence of elements that are found by rank or by key.
//!
//! It is a B+ tree whose root lies in the head. An inner node has one element for each child: the
//! least key that the child may hold, its page and the number of elements below it. A list has
//! empty keys and uses only ranks. Other trees keep their keys ascending, by bytes.

mod balance;
mod descent;
mod detach;
mod long_leaf;

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use self::balance::Level;
pub(crate) use self::balance::{Capacity, NODE_BYTES_MAX};
use self::descent::{Leaf, Seek};
pub(crate) use self::descent::{children, replace_children};
use self::long_leaf::ROOT_BYTES_MAX;
use super::Collection;
use super::deque::End;
use crate::drafts::UNCOPIED_BYTES_MIN;
use crate::layout::element::{Element, Encoded, element_at, elements};
use crate::layout::header::Section;

/// Receives elements, and can end the visit.
pub(super) type Visit<'a> = dyn FnMut(Element<'_>) -> ControlFlow<()> + Send + 'a;

/// The tree in the section with this index.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tree(pub(crate) usize);

impl Tree {
    pub(super) fn section<'a>(self, collection: &'a Collection<'_>) -> &'a Section {
        &collection.draft.header.sections[self.0]
    }

    pub(crate) fn len(self, collection: &Collection<'_>) -> usize {
        self.section(collection).count
    }

    /// Returns how many keys are less than `key`, and whether the tree has it.
    pub(crate) fn rank(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<(usize, bool)>> {
        compiled_once(async move {
            let mut leaf = Leaf::default();
            let long =
                self.descend_to_start(collection, Seek::Key(key), key.len(), &mut leaf).await?;
            if let Some(order) = long.map(|long| long.compare(key)) {
                return Ok((leaf.first_rank + usize::from(order.is_lt()), order.is_eq()));
            }
            let (index, range) = leaf.find(collection, key);
            Ok((leaf.first_rank + index, !range.is_empty()))
        })
    }

    pub(crate) fn get<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<Option<&'a [u8]>>> {
        compiled_once(async move {
            let mut leaf = Leaf::default();
            match self.descend_to_start(collection, Seek::Key(key), key.len(), &mut leaf).await? {
                None => {}
                Some(long) if long.compare(key).is_ne() => return Ok(None),
                Some(_) => Box::pin(self.descend(collection, Seek::Key(key), &mut leaf)).await?,
            }
            let (_, range) = leaf.find(collection, key);
            Ok(element_at(&collection.draft.bytes(leaf.place)[range], 0).map(|(_, it)| it.value))
        })
    }

    /// Returns the element with a rank that the tree has.
    pub(crate) fn at<'a>(
        self,
        collection: &'a mut Collection<'_>,
        rank: usize,
    ) -> impl Future<Output = Result<Element<'a>>> {
        compiled_once(async move {
            let mut leaf = Leaf::default();
            self.descend(collection, Seek::Rank(rank), &mut leaf).await?;
            let found = elements(collection.draft.bytes(leaf.place)).nth(rank - leaf.first_rank);
            found.map(|(_, element)| element).ok_or_else(|| collection.damaged())
        })
    }

    /// Visits the elements with these ranks, as far as the tree has them, beginning at one end.
    /// Returns `false` if the visitor has ended the visit.
    pub(crate) async fn visit(
        self,
        collection: &mut Collection<'_>,
        ranks: Range<usize>,
        from: End,
        visit: &mut Visit<'_>,
    ) -> Result<bool> {
        self.visit_starts(collection, ranks, from, usize::MAX, visit).await
    }

    /// Like [`visit`](Self::visit), but a long element may be cut off. Its key and its value then
    /// have over a kilobyte more than `needed_bytes` together.
    pub(crate) fn visit_starts(
        self,
        collection: &mut Collection<'_>,
        mut ranks: Range<usize>,
        from: End,
        needed_bytes: usize,
        visit: &mut Visit<'_>,
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            ranks.end = ranks.end.min(self.len(collection));
            let mut leaves = 0;
            while !ranks.is_empty() {
                let next = if from == End::Front { ranks.start } else { ranks.end - 1 };
                let mut leaf = Leaf::default();
                let long = self
                    .descend_to_start(collection, Seek::Rank(next), needed_bytes, &mut leaf)
                    .await?;
                let part = leaf.indexes(&ranks);
                let flow = match long {
                    Some(long) => visit(long.element()),
                    None => {
                        visit_leaf(collection.draft.bytes(leaf.place), part.clone(), from, visit)
                    }
                };
                if flow.is_break() {
                    return Ok(false);
                }
                match from {
                    End::Front => ranks.start += part.len(),
                    End::Back => ranks.end -= part.len(),
                }
                leaves += 1;
                collection.pace(leaves).await;
            }
            Ok(true)
        })
    }

    /// Stores a value, and returns whether the key is new.
    pub(crate) fn put(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
        value: &[u8],
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            let mut encoded = Element::new(key, value).encode();
            let encoded = owned_if_long(&mut encoded);
            let mut leaf = Leaf::default();
            let long =
                self.descend_to_start(collection, Seek::Key(key), key.len(), &mut leaf).await?;
            if let Some(long) = long {
                let order = long.compare(key);
                if order.is_ne() {
                    let side = if order.is_lt() { End::Back } else { End::Front };
                    self.insert_beside(collection, &mut leaf, &long, side, encoded).await?;
                    return Ok(true);
                }
                Box::pin(self.descend(collection, Seek::Key(key), &mut leaf)).await?;
            }
            let (_, range) = leaf.find(collection, key);
            let is_new = range.is_empty();
            self.splice(collection, &mut leaf, range, encoded, is_new.into()).await?;
            Ok(is_new)
        })
    }

    /// Removes a key, and returns whether it existed.
    pub(crate) fn remove(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            let mut leaf = Leaf::default();
            let long =
                self.descend_to_start(collection, Seek::Key(key), key.len(), &mut leaf).await?;
            if let Some(long) = long {
                let is_found = long.compare(key).is_eq();
                if is_found {
                    self.remove_long(collection, &mut leaf, &long).await?;
                }
                return Ok(is_found);
            }
            let (_, range) = leaf.find(collection, key);
            if range.is_empty() {
                return Ok(false);
            }
            self.splice(collection, &mut leaf, range, Cow::Borrowed(&[]), -1).await?;
            Ok(true)
        })
    }

    /// Removes the elements with these ranks, as far as the tree has them.
    pub(crate) async fn remove_range(
        self,
        collection: &mut Collection<'_>,
        mut ranks: Range<usize>,
    ) -> Result<()> {
        ranks.end = ranks.end.min(self.len(collection));
        let rest = self.detach_within(collection, ranks).await?;
        self.remove_each(collection, rest).await
    }

    /// Removes the elements with ranks that the tree has, and detaches none.
    pub(crate) fn remove_each(
        self,
        collection: &mut Collection<'_>,
        mut ranks: Range<usize>,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let mut leaves = 0;
            while !ranks.is_empty() {
                let mut leaf = Leaf::default();
                let long = self
                    .descend_to_start(collection, Seek::Rank(ranks.start), 0, &mut leaf)
                    .await?;
                let part = leaf.indexes(&ranks);
                if let Some(long) = long {
                    self.remove_long(collection, &mut leaf, &long).await?;
                } else {
                    let range = leaf.bytes_of(collection, part.clone());
                    self.splice(
                        collection,
                        &mut leaf,
                        range,
                        Cow::Borrowed(&[]),
                        -part.len().cast_signed(),
                    )
                    .await?;
                }
                ranks.end -= part.len();
                leaves += 1;
                collection.pace(leaves).await;
            }
            Ok(())
        })
    }

    /// Visits and removes the element at an end, which the tree has. Returns the length of its value.
    pub(super) async fn pop(
        self,
        collection: &mut Collection<'_>,
        end: End,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize> {
        let ranks = end.ranks(1, self.len(collection));
        let mut leaf = Leaf::default();
        self.descend(collection, Seek::Rank(ranks.start), &mut leaf).await?;
        let found = elements(collection.draft.bytes(leaf.place)).nth(leaf.indexes(&ranks).start);
        let (range, popped) = found.ok_or_else(|| collection.damaged())?;
        let len = popped.value.len();
        visit(popped.value);
        self.splice(collection, &mut leaf, range, Cow::Borrowed(&[]), -1).await?;
        Ok(len)
    }

    /// Inserts `count` encoded elements before a rank. Elements with keys can only be appended.
    pub(crate) fn insert(
        self,
        collection: &mut Collection<'_>,
        rank: usize,
        encoded: Cow<'_, [u8]>,
        count: usize,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let seek = if rank == self.len(collection) { Seek::End } else { Seek::Rank(rank) };
            let mut leaf = Leaf::default();
            let mut long = self.descend_to_start(collection, seek, 0, &mut leaf).await?;
            if long.is_some() && rank == leaf.first_rank && rank > 0 {
                // The leaf before may have room.
                let before = Seek::Rank(rank - 1);
                long = Box::pin(self.descend_to_start(collection, before, 0, &mut leaf)).await?;
            }
            if let Some(long) = long {
                let side = if rank > leaf.first_rank { End::Back } else { End::Front };
                return self.insert_beside(collection, &mut leaf, &long, side, encoded).await;
            }
            let range = leaf.bytes_of(collection, leaf.indexes(&(rank..rank)));
            self.splice(collection, &mut leaf, range, encoded, count.cast_signed()).await
        })
    }

    /// Replaces bytes of a leaf, which gains `added` elements by that.
    #[inline]
    async fn splice(
        self,
        collection: &mut Collection<'_>,
        leaf: &mut Leaf,
        range: Range<usize>,
        encoded: Cow<'_, [u8]>,
        added: isize,
    ) -> Result<()> {
        let len = collection.draft.bytes(leaf.place).len();
        let end = if range.end == len && leaf.first_rank + leaf.count == self.len(collection) {
            Some(End::Back)
        } else {
            (range.start == 0 && leaf.first_rank == 0).then_some(End::Front)
        };
        let section = &mut collection.draft.header.sections[self.0];
        section.count = section.count.saturating_add_signed(added);
        section.weight = (section.weight + encoded.len()).saturating_sub(range.len());
        leaf.count_in(collection, added);
        let len = len - range.len() + encoded.len();
        let is_root = leaf.path.is_empty();
        let capacity = match end {
            _ if is_root => Capacity::FULL,
            Some(_) if range.is_empty() => self.capacity_at_end(collection, leaf),
            _ => Capacity::of(collection, Level::Leaf),
        };
        let lacks_room = capacity.is_exceeded(len, leaf.count) || is_root && len > ROOT_BYTES_MAX;
        if !encoded.is_empty() && lacks_room && collection.store().may_page() {
            return self.overflow(collection, leaf, range, encoded, end).await;
        }
        collection.draft.splice(leaf.place, range, &encoded);
        // A leaf at an end is likely to be emptied soon, so merging it would be wasted.
        let is_underfull = len == 0 || end.is_none() && capacity.is_underfull(len, leaf.count);
        if added < 0 && is_underfull && !is_root {
            self.underflow(collection, leaf, Level::Leaf).await?;
        }
        Ok(())
    }
}

/// Takes a long element out, so that it can become its page without a copy.
#[inline]
pub(super) fn owned_if_long(encoded: &mut Encoded) -> Cow<'_, [u8]> {
    match encoded.len() {
        ..UNCOPIED_BYTES_MIN => Cow::Borrowed(encoded),
        _ => Cow::Owned(std::mem::take(encoded).into_vec()),
    }
}

fn visit_leaf(
    bytes: &[u8],
    indexes: Range<usize>,
    from: End,
    visit: &mut Visit<'_>,
) -> ControlFlow<()> {
    let mut part = elements(bytes).skip(indexes.start).take(indexes.len());
    if from == End::Front || indexes.len() == 1 {
        return part.try_for_each(|(_, element)| visit(element));
    }
    let starts: SmallVec<[usize; 128]> = part.map(|(range, _)| range.start).collect();
    let mut backwards = starts.iter().rev().filter_map(|start| element_at(bytes, *start));
    backwards.try_for_each(|(_, element)| visit(element))
}
