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
use self::long_leaf::{LongLeaf, ROOT_BYTES_MAX};
use super::deque::End;
use super::{Collection, PACE};
use crate::concurrency::{MaybeReady, or_fail};
use crate::layout::element::{Element, Encoded, element_at, elements, len_of_first};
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
    pub(crate) fn rank<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
    ) -> MaybeReady<'a, (usize, bool)> {
        let in_leaf = |collection: &mut Collection<'_>, leaf: &Leaf| {
            let (index, range) = leaf.find(collection, key);
            (leaf.first_rank + index, !range.is_empty())
        };
        let mut leaf = Leaf::default();
        if or_fail!(self.try_descend(collection, Seek::Key(key), key.len(), &mut leaf)) {
            return MaybeReady::ok(in_leaf(collection, &leaf));
        }
        MaybeReady::later(move || async move {
            let long =
                self.finish_descent(collection, Seek::Key(key), key.len(), &mut leaf).await?;
            Ok(match long.map(|long| long.compare(key)) {
                Some(order) => (leaf.first_rank + usize::from(order.is_lt()), order.is_eq()),
                None => in_leaf(collection, &leaf),
            })
        })
    }

    pub(crate) fn get<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<Option<&'a [u8]>>> {
        compiled_once(async move {
            let seek = Seek::Unranked(key);
            let mut leaf = Leaf::default();
            match self.descend_to_start(collection, seek, key.len(), &mut leaf).await? {
                None => {}
                Some(long) if long.compare(key).is_ne() => return Ok(None),
                Some(_) => self.descend(collection, seek, &mut leaf).await?,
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
    #[inline]
    pub(crate) fn visit<'a>(
        self,
        collection: &'a mut Collection<'_>,
        ranks: Range<usize>,
        from: End,
        visit: &'a mut Visit<'_>,
    ) -> MaybeReady<'a, bool> {
        self.visit_starts(collection, ranks, from, usize::MAX, visit)
    }

    /// Like [`visit`](Self::visit), but a long element may be cut off. Its key and its value then
    /// have over a kilobyte more than `needed_bytes` together.
    pub(crate) fn visit_starts<'a>(
        self,
        collection: &'a mut Collection<'_>,
        mut ranks: Range<usize>,
        from: End,
        needed_bytes: usize,
        visit: &'a mut Visit<'_>,
    ) -> MaybeReady<'a, bool> {
        ranks.end = ranks.end.min(self.len(collection));
        let mut leaves = 0;
        let mut leaf = Leaf::default();
        // The first pause comes with the leaf after these.
        while leaves < PACE - 2 {
            let Some(seek) = next_of(&ranks, from) else { return MaybeReady::ok(true) };
            if !or_fail!(self.try_descend(collection, seek, needed_bytes, &mut leaf)) {
                break;
            }
            if visit_leaf(collection, &leaf, None, &mut ranks, from, visit).is_break() {
                return MaybeReady::ok(false);
            }
            leaves += 1;
        }
        MaybeReady::later(move || async move {
            while let Some(seek) = next_of(&ranks, from) {
                let long = self.descend_to_start(collection, seek, needed_bytes, &mut leaf).await?;
                if visit_leaf(collection, &leaf, long, &mut ranks, from, visit).is_break() {
                    return Ok(false);
                }
                leaves += 1;
                collection.pace(leaves).await;
            }
            Ok(true)
        })
    }

    /// Stores a value, and returns whether the key is new.
    pub(crate) fn put<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
        value: &'a [u8],
    ) -> MaybeReady<'a, bool> {
        let seek = Seek::Unranked(key);
        let mut leaf = Leaf::default();
        if or_fail!(self.try_descend(collection, seek, key.len(), &mut leaf)) {
            return self.put_into(collection, &mut leaf, Element::new(key, value));
        }
        MaybeReady::later(move || async move {
            if let Some(long) = self.finish_descent(collection, seek, key.len(), &mut leaf).await? {
                let order = long.compare(key);
                if order.is_ne() {
                    let side = if order.is_lt() { End::Back } else { End::Front };
                    let mut encoded = Element::new(key, value).encode();
                    let encoded = owned_if_long(&mut encoded);
                    self.insert_beside(collection, &mut leaf, &long, side, encoded).await?;
                    return Ok(true);
                }
                self.descend(collection, seek, &mut leaf).await?;
            }
            self.put_into(collection, &mut leaf, Element::new(key, value)).await
        })
    }

    fn put_into<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &mut Leaf,
        element: Element<'_>,
    ) -> MaybeReady<'a, bool> {
        let (_, range) = leaf.find(collection, element.key);
        let is_new = range.is_empty();
        let mut encoded = element.encode();
        let encoded = owned_if_long(&mut encoded);
        self.splice(collection, leaf, range, encoded, is_new.into()).map(move |()| is_new)
    }

    /// Removes a key, and returns whether it existed.
    pub(crate) fn remove<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
    ) -> MaybeReady<'a, bool> {
        let seek = Seek::Unranked(key);
        let mut leaf = Leaf::default();
        if or_fail!(self.try_descend(collection, seek, key.len(), &mut leaf)) {
            return self.remove_from(collection, &mut leaf, key);
        }
        MaybeReady::later(move || async move {
            match self.finish_descent(collection, seek, key.len(), &mut leaf).await? {
                None => self.remove_from(collection, &mut leaf, key).await,
                Some(long) if long.compare(key).is_ne() => Ok(false),
                Some(long) => self.remove_long(collection, &mut leaf, &long).await.map(|()| true),
            }
        })
    }

    fn remove_from<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &mut Leaf,
        key: &[u8],
    ) -> MaybeReady<'a, bool> {
        let (_, range) = leaf.find(collection, key);
        if range.is_empty() {
            return MaybeReady::ok(false);
        }
        self.splice(collection, leaf, range, Cow::Borrowed(&[]), -1).map(|()| true)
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

    /// Removes the element at an end, which the tree has, and visits it. If it is short, the short
    /// ones beside it in its leaf go too, as far as `more` takes them. Returns these, and their number.
    pub(super) async fn pop(
        self,
        collection: &mut Collection<'_>,
        end: End,
        more: Group,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(Vec<u8>, usize)> {
        let rank = end.ranks(1, self.len(collection)).start;
        let mut leaf = Leaf::default();
        self.descend(collection, Seek::Rank(rank), &mut leaf).await?;
        let bytes = collection.draft.bytes(leaf.place);
        let start = len_of_first(rank - leaf.first_rank, bytes);
        let (popped, element) = element_at(bytes, start).ok_or_else(|| collection.damaged())?;
        visit(element.value);
        // The neighbours of a long element are likely to be long too.
        let takes_more = element.value.len() <= more.value_bytes_max && !leaf.path.is_empty();
        let (taken, count) = match end {
            _ if !takes_more => (popped.end..popped.end, 0),
            End::Front => more.at_front(bytes, popped.end),
            End::Back => more.at_back(&bytes[..popped.start]),
        };
        let removed = taken.start.min(popped.start)..taken.end.max(popped.end);
        let taken = bytes[taken].to_vec();
        let added = -1 - count.cast_signed();
        self.splice(collection, &mut leaf, removed, Cow::Borrowed(&[]), added).await?;
        Ok((taken, count))
    }

    /// Inserts `count` encoded elements before a rank. Elements with keys can only be appended.
    pub(crate) fn insert<'a>(
        self,
        collection: &'a mut Collection<'_>,
        rank: usize,
        encoded: Cow<'_, [u8]>,
        count: usize,
    ) -> MaybeReady<'a, ()> {
        let seek = if rank == self.len(collection) { Seek::End } else { Seek::Rank(rank) };
        let mut leaf = Leaf::default();
        if or_fail!(self.try_descend(collection, seek, 0, &mut leaf)) {
            let range = leaf.bytes_of(collection, leaf.indexes(&(rank..rank)));
            return self.splice(collection, &mut leaf, range, encoded, count.cast_signed());
        }
        let encoded = Cow::Owned(encoded.into_owned());
        MaybeReady::later(move || async move {
            let mut long = self.finish_descent(collection, seek, 0, &mut leaf).await?;
            if long.is_some() && rank == leaf.first_rank && rank > 0 {
                // The leaf before may have room.
                long =
                    self.descend_to_start(collection, Seek::Rank(rank - 1), 0, &mut leaf).await?;
            }
            if let Some(long) = long {
                let side = if rank > leaf.first_rank { End::Back } else { End::Front };
                return self.insert_beside(collection, &mut leaf, &long, side, encoded).await;
            }
            let range = leaf.bytes_of(collection, leaf.indexes(&(rank..rank)));
            self.splice(collection, &mut leaf, range, encoded, count.cast_signed()).await
        })
    }

    /// Replaces bytes of a leaf, which gains `added` elements by that. The leaf is used up.
    fn splice<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &mut Leaf,
        range: Range<usize>,
        encoded: Cow<'_, [u8]>,
        added: isize,
    ) -> MaybeReady<'a, ()> {
        let len = collection.draft.bytes(leaf.place).len();
        let end = if range.end == len && leaf.is_last {
            Some(End::Back)
        } else {
            (range.start == 0 && leaf.is_first).then_some(End::Front)
        };
        let section = &mut collection.draft.header.sections[self.0];
        section.count = section.count.saturating_add_signed(added);
        section.weight = (section.weight + encoded.len()).saturating_sub(range.len());
        leaf.count_in(collection, added);
        let len = len - range.len() + encoded.len();
        let is_root = leaf.path.is_empty();
        let capacity = match end {
            _ if is_root => Capacity::of_root(collection),
            Some(_) if range.is_empty() => self.capacity_at_end(collection, leaf),
            _ => Capacity::of(collection, Level::Leaf),
        };
        let lacks_room = capacity.is_exceeded(len, leaf.count) || is_root && len > ROOT_BYTES_MAX;
        if !encoded.is_empty() && lacks_room && collection.store().may_page() {
            let mut leaf = std::mem::take(leaf);
            let encoded = Cow::Owned(encoded.into_owned());
            return MaybeReady::later(move || async move {
                self.overflow(collection, &mut leaf, range, encoded, end).await
            });
        }
        collection.draft.splice(leaf.place, range, &encoded);
        // A leaf at an end is likely to be emptied soon, so merging it would be wasted.
        let is_underfull = len == 0 || end.is_none() && capacity.is_underfull(len, leaf.count);
        if added < 0 && is_underfull && !is_root {
            let mut leaf = std::mem::take(leaf);
            return MaybeReady::later(move || async move {
                self.underflow(collection, &mut leaf, Level::Leaf).await
            });
        }
        MaybeReady::ok(())
    }
}

/// Takes an element out that has an allocation, so that it can become its page without a copy.
#[inline]
pub(super) fn owned_if_long(encoded: &mut Encoded) -> Cow<'_, [u8]> {
    match encoded.spilled() {
        false => Cow::Borrowed(encoded),
        true => Cow::Owned(std::mem::take(encoded).into_vec()),
    }
}

/// The limits of the elements that leave an end of a leaf together.
#[derive(Clone, Copy)]
pub(super) struct Group {
    pub(super) value_bytes_max: usize,
    pub(super) bytes_max: usize,
    pub(super) count_max: usize,
}

impl Group {
    /// Returns the most elements from `start` on that fit, and their number.
    fn at_front(self, bytes: &[u8], start: usize) -> (Range<usize>, usize) {
        let fits = |(range, it): &(Range<usize>, Element<'_>)| {
            it.value.len() <= self.value_bytes_max && range.end - start <= self.bytes_max
        };
        let taken = elements(bytes).starting_at(start).take(self.count_max).take_while(fits);
        taken.fold((start..start, 0), |(_, count), (range, _)| (start..range.end, count + 1))
    }

    /// The same for the last elements.
    fn at_back(self, bytes: &[u8]) -> (Range<usize>, usize) {
        let mut start = 0;
        let mut count = 0;
        for (range, element) in elements(bytes) {
            count += 1;
            let is_near = bytes.len() - range.start <= self.bytes_max;
            if !is_near || element.value.len() > self.value_bytes_max {
                start = range.end;
                count = 0;
            }
        }
        let surplus = count - self.count_max.min(count);
        (start + len_of_first(surplus, &bytes[start..])..bytes.len(), count - surplus)
    }
}

/// The descent to the next of some ranks, for a visit from one end.
#[inline]
fn next_of(ranks: &Range<usize>, from: End) -> Option<Seek<'static>> {
    let mut ranks = ranks.clone();
    (if from == End::Front { ranks.next() } else { ranks.next_back() }).map(Seek::Rank)
}

/// Visits the elements of a leaf that have these ranks, and takes them out of the ranks.
fn visit_leaf(
    collection: &Collection<'_>,
    leaf: &Leaf,
    long: Option<LongLeaf>,
    ranks: &mut Range<usize>,
    from: End,
    visit: &mut Visit<'_>,
) -> ControlFlow<()> {
    let indexes = leaf.indexes(ranks);
    match from {
        End::Front => ranks.start += indexes.len(),
        End::Back => ranks.end -= indexes.len(),
    }
    if let Some(long) = long {
        return visit(long.element());
    }
    let bytes = collection.draft.bytes(leaf.place);
    let start = len_of_first(indexes.start, bytes);
    let mut part = elements(bytes).starting_at(start).take(indexes.len());
    if from == End::Front || indexes.len() == 1 {
        return part.try_for_each(|(_, element)| visit(element));
    }
    let starts: SmallVec<[usize; 128]> = part.map(|(range, _)| range.start).collect();
    let mut backwards = starts.iter().rev().filter_map(|start| element_at(bytes, *start));
    backwards.try_for_each(|(_, element)| visit(element))
}
