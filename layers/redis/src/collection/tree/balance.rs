//! Splits and merges of the nodes of a [`Tree`].

use std::borrow::Cow;
use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::Tree;
use super::descent::{Child, Leaf, Link};
use super::long_leaf::ROOT_BYTES_MAX;
use crate::collection::Collection;
use crate::collection::deque::{End, MIDDLE};
use crate::concurrency::Boxed;
use crate::drafts::{Change, Place, UNCOPIED_BYTES_MIN};
use crate::layout::element::{Element, elements};
use crate::layout::header::Encoding;
use crate::layout::value::Type;

/// The limits of a node, unless it has too few elements to be split. A command copies and searches
/// each node on its way, so nodes are smaller than a disk would like.
pub(crate) const NODE_BYTES_MAX: usize = 2048;
const LEAF_ELEMENTS_MAX: usize = 128;
/// A sorted set is changed at random places. So each command finds its leaves in no cache, and pays
/// for their length when it reads, searches and edits them.
const SCATTERED_LEAF_BYTES_MAX: usize = 1024;
/// A sorted set of the small encoding has no table, so most commands read all of it in any case.
const SMALL_SORTED_SET_BYTES_MAX: usize = 4 << 10;
/// The limits of a *packed* leaf, which one write fills at an end of a list or a stream. The engine
/// spends as much on a page as on some kilobytes, so longer elements should share one too.
const PACKED_LEAF_BYTES_MAX: usize = 8 << 10;
const PACKED_LEAF_ELEMENTS_MAX: usize = 16;

/// The most bytes of a certain node.
#[derive(Clone, Copy)]
pub(crate) struct Capacity(usize);

impl Capacity {
    /// Of an inner node, and of most leaves.
    pub(crate) const FULL: Self = Self(NODE_BYTES_MAX);

    /// Of the leaf in the head.
    #[inline]
    pub(super) fn of_root(collection: &Collection<'_>) -> Self {
        let is_small =
            collection.kind == Type::SortedSet && collection.encoding() != Encoding::Large;
        if is_small { Self(SMALL_SORTED_SET_BYTES_MAX) } else { Self::FULL }
    }

    /// Of a node that is a page.
    #[inline]
    pub(super) fn of(collection: &Collection<'_>, level: Level) -> Self {
        match level == Level::Leaf && collection.kind == Type::SortedSet {
            true => Self(SCATTERED_LEAF_BYTES_MAX),
            false => Self::FULL,
        }
    }

    pub(crate) fn is_exceeded(self, bytes: usize, elements: usize) -> bool {
        elements > 1 && (bytes > self.0 || elements > LEAF_ELEMENTS_MAX)
    }

    pub(super) fn is_underfull(self, bytes: usize, elements: usize) -> bool {
        bytes < self.0 / 4 && elements < LEAF_ELEMENTS_MAX / 4
    }

    /// A longer node would have to be split again soon.
    fn merged_bytes_max(self) -> usize {
        self.0 * 3 / 4
    }
}

/// Where a node is in its tree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    Leaf,
    Inner,
}

/// Elements that become a node.
#[derive(Default)]
struct Piece {
    range: Range<usize>,
    least_key: Vec<u8>,
    elements: usize,
    /// The elements of all leaves below it.
    count: usize,
}

impl Tree {
    /// The capacity of a leaf that is a page, and grows at an end of the tree. A stored leaf is not
    /// packed, since each later push would copy it, and often make the engine move it.
    #[inline]
    pub(super) fn capacity_at_end(self, collection: &Collection<'_>, leaf: &Leaf) -> Capacity {
        let is_packed = self.0 == MIDDLE.0
            && (collection.kind == Type::List || collection.kind == Type::Stream)
            && leaf.count <= PACKED_LEAF_ELEMENTS_MAX
            && collection.draft.is_replaced(leaf.place);
        if is_packed {
            let value_bytes_max = collection.store().engine().capabilities().max_value_bytes;
            Capacity(value_bytes_max.clamp(NODE_BYTES_MAX, PACKED_LEAF_BYTES_MAX))
        } else {
            Capacity::of(collection, Level::Leaf)
        }
    }

    /// Replaces bytes of a leaf that has no room for them. The counts are already changed. `end` is
    /// the end of the tree at which this happens, if any.
    pub(super) async fn overflow(
        self,
        collection: &mut Collection<'_>,
        leaf: &mut Leaf,
        range: Range<usize>,
        encoded: Cow<'_, [u8]>,
        end: Option<End>,
    ) -> Result<()> {
        let first_key = elements(&encoded).next().map_or(&[][..], |(_, first)| first.key);
        let last = elements(collection.draft.bytes(leaf.place)).last();
        let last_key = last.map_or(&[][..], |(_, last)| last.key);
        // Only a list gets a new first leaf: the link of the old one has no key to be found by.
        let end = end.filter(|end| range.is_empty() && (*end == End::Back || last_key.is_empty()));
        let least_key = separator(last_key, first_key);
        if let Some(end) = end
            && let Some(mut link) = leaf.path.pop()
        {
            // A tree that grows at an end leaves full leaves behind, and logs no element twice.
            let child =
                Child { node: collection.allocate(&[]).await?, count: elements(&encoded).count() };
            link.set_count(collection, link.child.count - child.count);
            let at = if end == End::Front { link.range.start } else { link.range.end };
            collection.draft.splice(link.parent, at..at, &child.encode(least_key));
            collection.draft.move_into_page(child.page(), encoded);
            return self.split_upwards(collection, leaf, link.parent, Level::Inner).await;
        }
        if encoded.len() >= UNCOPIED_BYTES_MIN && elements(&encoded).count() == 1 {
            return self.split_around(collection, leaf, range, encoded).await;
        }
        let place = leaf.place;
        collection.draft.splice(place, range, &encoded);
        self.split_upwards(collection, leaf, place, Level::Leaf).await
    }

    /// Gives a long element a leaf of its own, between the elements before and behind a range. A
    /// splice and a split would copy it three times more.
    async fn split_around(
        self,
        collection: &mut Collection<'_>,
        leaf: &mut Leaf,
        range: Range<usize>,
        long: Cow<'_, [u8]>,
    ) -> Result<()> {
        let bytes = collection.draft.bytes(leaf.place);
        let len = bytes.len();
        let before = bytes[..range.start].to_vec();
        let behind = bytes[range.end..].to_vec();
        let mut link = leaf.path.pop();
        let mut links = Vec::new();
        let mut last_key = None;
        let mut long_page = None;
        let pieces = [(&before[..], false), (&long[..], true), (&behind[..], false)];
        for (piece, is_long) in pieces.into_iter().filter(|(piece, _)| !piece.is_empty()) {
            let keys = || elements(piece).map(|(_, element)| element.key);
            let count = keys().count();
            let copied = if is_long { &[] } else { piece };
            let page = if let (Some(link), None) = (&mut link, last_key) {
                collection.draft.set_page(link.child.page(), copied, Change::Replaced);
                link.set_count(collection, count);
                link.child.page()
            } else {
                let least_key = last_key.zip(keys().next()).map(|(last, key)| separator(last, key));
                let child = Child { node: collection.allocate(copied).await?, count };
                links.extend_from_slice(&child.encode(least_key.unwrap_or_default()));
                child.page()
            };
            long_page = long_page.or(is_long.then_some(page));
            last_key = keys().last();
        }
        if let Some(page) = long_page {
            collection.draft.move_into_page(page, long);
        }
        let (parent, replaced) = match link {
            Some(link) => (link.parent, link.range.end..link.range.end),
            None => {
                collection.draft.header.sections[self.0].shape += 1;
                (leaf.place, 0..len)
            }
        };
        collection.draft.splice(parent, replaced, &links);
        self.split_upwards(collection, leaf, parent, Level::Inner).await
    }

    /// Splits the node at the end of a path if it is too long, and then the nodes above it.
    pub(super) async fn split_upwards(
        self,
        collection: &mut Collection<'_>,
        leaf: &mut Leaf,
        mut place: Place,
        mut level: Level,
    ) -> Result<()> {
        loop {
            let bytes = collection.draft.bytes(place);
            let pieces = cut(bytes, level, Capacity::of(collection, level));
            let leaves_head =
                level == Level::Leaf && leaf.path.is_empty() && bytes.len() > ROOT_BYTES_MAX;
            if pieces.len() < 2 && !leaves_head {
                return Ok(());
            }
            if let Some(mut link) = leaf.path.pop() {
                let links = move_out(collection, place, &pieces[1..]).await?;
                link.set_count(collection, pieces[0].count);
                collection.draft.splice(link.parent, link.range.end..link.range.end, &links);
                place = link.parent;
            } else {
                let links = move_out(collection, place, &pieces).await?;
                collection.draft.append(place, &links);
                collection.draft.header.sections[self.0].shape += 1;
            }
            level = Level::Inner;
        }
    }

    /// Removes an empty node or merges a small one, and does the same for the nodes above it.
    pub(super) fn underflow<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &'a mut Leaf,
        mut level: Level,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut place = leaf.place;
            while let Some(link) = leaf.path.pop() {
                let len = collection.draft.bytes(place).len();
                if len == 0 {
                    collection.free(link.child.node);
                    collection.draft.splice(link.parent, link.range, &[]);
                } else if Capacity::of(collection, level).is_underfull(len, 0) {
                    merge(collection, &link, level).await?;
                }
                place = link.parent;
                level = Level::Inner;
            }
            self.lower_root(collection).await
        })
    }

    /// Replaces a root of one child by that child, if it will not have to be split again soon.
    async fn lower_root(self, collection: &mut Collection<'_>) -> Result<()> {
        let root = Place::Section(self.0);
        while self.section(collection).shape > 0 {
            let bytes = collection.draft.bytes(root);
            let first = elements(bytes).next();
            if let Some((range, first)) = first {
                let Some(only) = Child::of(first).filter(|_| range.end == bytes.len()) else {
                    break;
                };
                let Some(child) = load_if_short(collection, only).await? else { break };
                let moved = collection.draft.split_off(child, 0);
                collection.draft.splice(root, range, &moved);
                collection.free(only.node);
            }
            collection.draft.header.sections[self.0].shape -= 1;
        }
        Ok(())
    }
}

/// Returns a short key that is above `before` and not above `key`. It keeps the first word whole,
/// which is compared fastest.
pub(super) fn separator<'a>(before: &[u8], key: &'a [u8]) -> &'a [u8] {
    let shared = before.iter().zip(key).take_while(|(a, b)| a == b).count();
    &key[..key.len().min(8.max(shared + 1))]
}

/// Cuts a node into pieces of about equal length. A node within the limits gives none.
fn cut(bytes: &[u8], level: Level, capacity: Capacity) -> Vec<Piece> {
    let is_leaf = level == Level::Leaf;
    let by_count = if is_leaf { elements(bytes).count().div_ceil(LEAF_ELEMENTS_MAX) } else { 1 };
    let wanted = bytes.len().div_ceil(capacity.0).max(by_count);
    if wanted < 2 {
        return Vec::new();
    }
    // With one child in each inner node, long keys would make the tree grow without an end.
    let elements_min = if is_leaf { 1 } else { 2 };
    let mut pieces = Vec::new();
    let mut piece = Piece::default();
    let mut before = &[][..];
    let share = |offset: usize| offset * wanted / bytes.len();
    let mut last_share = 0;
    for (range, element) in elements(bytes) {
        let this_share = share(range.start.midpoint(range.end));
        if this_share != last_share && piece.elements >= elements_min {
            let least_key = if is_leaf { separator(before, element.key) } else { element.key };
            let next =
                Piece { range: range.clone(), least_key: least_key.to_vec(), ..Piece::default() };
            pieces.push(std::mem::replace(&mut piece, next));
        }
        if piece.elements == 0 {
            last_share = this_share;
        }
        piece.range.end = range.end;
        piece.elements += 1;
        before = element.key;
        piece.count += if is_leaf { 1 } else { Child::of(element).map_or(0, |child| child.count) };
    }
    match pieces.last_mut() {
        Some(last) if piece.elements < elements_min => {
            last.range.end = piece.range.end;
            last.count += piece.count;
        }
        _ => pieces.push(piece),
    }
    pieces
}

/// Moves the last pieces of a node to new nodes, and returns the encoded links to them.
async fn move_out(
    collection: &mut Collection<'_>,
    place: Place,
    pieces: &[Piece],
) -> Result<Vec<u8>> {
    let start = pieces[0].range.start;
    let moved = collection.draft.split_off(place, start);
    let mut links = Vec::new();
    for Piece { range, least_key, count, .. } in pieces {
        let node = collection.allocate(&moved[range.start - start..range.end - start]).await?;
        links.extend_from_slice(&Child { node, count: *count }.encode(least_key));
    }
    Ok(links)
}

/// Merges a node with the one before it, or the first with the second, if that leaves room.
async fn merge(collection: &mut Collection<'_>, link: &Link, level: Level) -> Result<()> {
    let is_leaf = level == Level::Leaf;
    let Some((mut left, right, right_key)) = neighbours(collection, link) else { return Ok(()) };
    let Some(to) = load_if_short(collection, left.child).await? else { return Ok(()) };
    let Some(from) = load_if_short(collection, right.child).await? else { return Ok(()) };
    let bytes = collection.draft.bytes(to).len() + collection.draft.bytes(from).len();
    let count = left.child.count + right.child.count;
    if bytes > Capacity::of(collection, level).merged_bytes_max()
        || is_leaf && count > LEAF_ELEMENTS_MAX * 3 / 4
    {
        return Ok(());
    }
    let moved = collection.draft.split_off(from, 0);
    let mut start = 0;
    if !is_leaf && let Some((range, first)) = elements(&moved).next() {
        // This child is no longer a first one, so its key gets a meaning.
        collection.draft.append(to, &Element::new(&right_key, first.value).encode());
        start = range.end;
    }
    collection.draft.append(to, &moved[start..]);
    collection.free(right.child.node);
    left.set_count(collection, count);
    collection.draft.splice(link.parent, right.range, &[]);
    Ok(())
}

/// Reads a node, unless it is too long to be merged.
async fn load_if_short(collection: &mut Collection<'_>, child: Child) -> Result<Option<Place>> {
    if collection.load_unless_longer(child.page(), NODE_BYTES_MAX).await?.is_some() {
        return Ok(None);
    }
    let place = collection.load(child.page()).await?;
    let is_small = collection.draft.bytes(place).len() <= Capacity::FULL.merged_bytes_max();
    Ok(is_small.then_some(place))
}

/// Returns two adjacent links of which one is `link`, and the key of the second.
fn neighbours(collection: &Collection<'_>, link: &Link) -> Option<(Link, Link, Vec<u8>)> {
    let mut links = elements(collection.draft.bytes(link.parent))
        .skip_while(|(range, _)| range.end < link.range.start);
    let left = links.next()?;
    let right = links.next()?;
    let right_key = right.1.key.to_vec();
    let of =
        |(range, element)| Some(Link { parent: link.parent, range, child: Child::of(element)? });
    Some((of(left)?, of(right)?, right_key))
}
