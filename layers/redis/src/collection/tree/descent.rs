//! The way from the root of a [`Tree`] to a leaf.

use std::cmp::Ordering;
use std::ops::Range;

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::Tree;
use crate::collection::Collection;
use crate::drafts::Place;
use crate::layout::element::{Element, Encoded, element_at, elements, len_of_first};
use crate::layout::pages::{PageKind, PageNumber};
use crate::layout::value::Type;

/// What a descent looks for. The rank behind the last element leads to the last leaf.
#[derive(Clone, Copy)]
pub(super) enum Seek<'a> {
    Rank(usize),
    Key(&'a [u8]),
    /// The place behind the last element. The links to it are read from the backs of their nodes,
    /// so their ranges leave out the keys. They serve only for an append.
    End,
}

/// The value of an inner node's element: `node (4) | count (6)`, little-endian.
#[derive(Debug, Clone, Copy)]
pub(super) struct Child {
    pub(super) node: u32,
    pub(super) count: usize,
}

const CHILD_BYTES: usize = 10;
/// A link whose key is one word.
const WORD_LINK_BYTES: usize = 2 + 8 + CHILD_BYTES;

impl Child {
    #[inline(always)]
    pub(super) fn of(element: Element<'_>) -> Option<Self> {
        let node = u32::from_le_bytes(*element.value.first_chunk()?);
        Some(Self {
            node,
            count: (u64::from_le_bytes(*element.value.last_chunk()?) >> 16) as usize,
        })
        .filter(|child| element.value.len() == CHILD_BYTES && child.count > 0)
    }

    fn to_bytes(self) -> [u8; 16] {
        ((self.count as u128) << 32 | u128::from(self.node)).to_le_bytes()
    }

    pub(super) fn encode(self, least_key: &[u8]) -> Encoded {
        Element::new(least_key, &self.to_bytes()[..CHILD_BYTES]).encode()
    }

    pub(super) fn page(self) -> PageNumber {
        PageNumber(PageKind::Node, self.node)
    }
}

/// Returns the children of an inner node. `None` if it is damaged.
pub(crate) fn children(bytes: &[u8]) -> Option<Vec<u32>> {
    elements(bytes).map(|(_, link)| Some(Child::of(link)?.node)).collect()
}

/// Replaces the number of each child of an inner node. `None` if it is damaged.
pub(crate) fn replace_children(
    bytes: &mut [u8],
    mut replace: impl FnMut(u32) -> u32,
) -> Option<()> {
    let mut start = 0;
    while start < bytes.len() {
        let (range, link) = element_at(bytes, start)?;
        let child = Child::of(link)?;
        let replaced = Child { node: replace(child.node), ..child }.to_bytes();
        bytes[range.end - CHILD_BYTES..range.end].copy_from_slice(&replaced[..CHILD_BYTES]);
        start = range.end;
    }
    Some(())
}

/// An element of an inner node.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub(super) parent: Place,
    pub(super) range: Range<usize>,
    pub(super) child: Child,
}

impl Link {
    pub(super) fn set_count(&mut self, collection: &mut Collection<'_>, count: usize) {
        self.child.count = count;
        let value = self.range.end - CHILD_BYTES..self.range.end;
        collection.draft.splice(self.parent, value, &self.child.to_bytes()[..CHILD_BYTES]);
    }
}

/// A leaf, and the links that lead to it from the root. A descent fills in its caller's, because
/// each future that returned one would copy it twice.
pub(super) struct Leaf {
    pub(super) place: Place,
    pub(super) first_rank: usize,
    pub(super) count: usize,
    pub(super) path: SmallVec<[Link; 3]>,
}

impl Default for Leaf {
    #[inline]
    fn default() -> Self {
        Self { place: Place::Section(0), first_rank: 0, count: 0, path: SmallVec::new() }
    }
}

impl Tree {
    #[inline]
    pub(super) async fn descend(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<()> {
        self.find_leaf(collection, seek, leaf).await?;
        if let Some(link) = leaf.path.last() {
            leaf.place = collection.load(link.child.page()).await?;
        }
        Ok(())
    }

    /// Like [`descend`](Self::descend), but does not read a leaf that is a page. The place is then
    /// that of its parent.
    #[inline]
    pub(super) async fn find_leaf(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<()> {
        collection.draft.trim();
        leaf.place = Place::Section(self.0);
        leaf.first_rank = 0;
        leaf.count = self.len(collection);
        leaf.path.clear();
        for levels_below in (0..self.section(collection).shape).rev() {
            let child = leaf.choose_child(collection, seek).ok_or_else(|| collection.damaged())?;
            if levels_below > 0 {
                leaf.place = match collection.draft.index_of(child.page()) {
                    Some(index) => Place::Page(index),
                    None => collection.load(child.page()).await?,
                };
            }
        }
        Ok(())
    }
}

impl Leaf {
    /// Takes one step down from an inner node. The key of a node's first child has no meaning.
    fn choose_child(&mut self, collection: &Collection<'_>, seek: Seek<'_>) -> Option<Child> {
        let bytes = collection.draft.bytes(self.place);
        let end = self.first_rank + self.count;
        let Choice { range, child, rank } = match seek {
            Seek::Key(key) => {
                let (start, passed) = pass_lower_links(bytes, key);
                choose(bytes, start, self.first_rank + passed, |next, _| {
                    compare(next, key).is_gt()
                })?
            }
            Seek::Rank(sought)
                if collection.kind == Type::List && sought > self.first_rank + self.count / 2 =>
            {
                choose_from_back(bytes, end, sought)?
            }
            Seek::Rank(sought) => {
                let (start, passed) = pass_earlier_links(bytes, sought - self.first_rank);
                choose(bytes, start, self.first_rank + passed, |_, rank| rank > sought)?
            }
            Seek::End => choose_last(bytes, end)?,
        };
        self.first_rank = rank;
        self.count = child.count;
        self.path.push(Link { parent: self.place, range, child });
        // Counts that do not add up would keep a visit from advancing.
        let is_short =
            matches!(seek, Seek::Rank(sought) if (rank + child.count..end).contains(&sought));
        (!is_short).then_some(child)
    }

    /// Returns the index and the bytes of a key's element. If there is none, the range is empty and
    /// lies where the key belongs.
    pub(super) fn find(&self, collection: &Collection<'_>, key: &[u8]) -> (usize, Range<usize>) {
        let bytes = collection.draft.bytes(self.place);
        let (start, passed) = pass_lower_elements(bytes, key);
        for (index, (range, element)) in (passed..).zip(elements(bytes).starting_at(start)) {
            match compare(element.key, key) {
                Ordering::Less => {}
                Ordering::Equal => return (index, range),
                Ordering::Greater => return (index, range.start..range.start),
            }
        }
        (self.count, bytes.len()..bytes.len())
    }

    /// Returns the indexes that these ranks have in this leaf.
    pub(super) fn indexes(&self, ranks: &Range<usize>) -> Range<usize> {
        let index = |rank: usize| rank.saturating_sub(self.first_rank).min(self.count);
        index(ranks.start)..index(ranks.end)
    }

    /// Returns where the elements with these indexes lie.
    pub(super) fn bytes_of(
        &self,
        collection: &Collection<'_>,
        indexes: Range<usize>,
    ) -> Range<usize> {
        let bytes = collection.draft.bytes(self.place);
        let start = if indexes.start == self.count {
            bytes.len()
        } else {
            len_of_first(indexes.start, bytes)
        };
        match indexes.end == self.count {
            true => start..bytes.len(),
            false => start..start + len_of_first(indexes.len(), &bytes[start..]),
        }
    }

    /// Adds to the counts of the leaf and of all links to it.
    pub(super) fn count_in(&mut self, collection: &mut Collection<'_>, added: isize) {
        self.count = self.count.saturating_add_signed(added);
        for link in &mut self.path {
            link.set_count(collection, link.child.count.saturating_add_signed(added));
        }
    }
}

/// The link of an inner node that a descent takes, and the first rank below it.
struct Choice {
    range: Range<usize>,
    child: Child,
    rank: usize,
}

/// From the link at `start` on, returns the child before the first one that `is_beyond`, by its
/// least key and its first rank.
#[inline(always)]
fn choose(
    bytes: &[u8],
    start: usize,
    mut rank: usize,
    is_beyond: impl Fn(&[u8], usize) -> bool,
) -> Option<Choice> {
    let mut links = elements(bytes).starting_at(start);
    let (mut range, first) = links.next()?;
    let mut count = Child::of(first)?.count;
    for (next_range, next) in links {
        if is_beyond(next.key, rank + count) {
            break;
        }
        rank += count;
        range = next_range;
        count = Child::of(next)?.count;
    }
    let child = Child::of(element_at(bytes, range.start)?.1)?;
    Some(Choice { range, child, rank })
}

/// Passes the links whose first word shows that they are not beyond `key`. Returns the offset of the
/// last of them, and the elements before it.
#[inline]
fn pass_lower_links(bytes: &[u8], key: &[u8]) -> (usize, usize) {
    let (Some(sought), Some((first, link))) = (first_word(key), element_at(bytes, 0)) else {
        return (0, 0);
    };
    let mut count = Child::of(link).map_or(0, |child| child.count);
    let mut passed = 0_usize;
    let mut last = bytes;
    let mut rest = &bytes[first.end..];
    while let Some(start @ [key_len, value_word, ..]) = rest.first_chunk::<WORD_LINK_BYTES>()
        && usize::from(*value_word) == 2 * CHILD_BYTES
        && let Some(least) = first_word(&start[2..])
    {
        // Most keys are one word. With a branch for them, the next link need not wait for a length.
        let len = match *key_len {
            8 if least <= sought => WORD_LINK_BYTES,
            9..0x80 if least < sought => 2 + usize::from(*key_len) + CHILD_BYTES,
            _ => break,
        };
        let Some((link, behind)) = rest.split_at_checked(len) else { break };
        let next_count = link.last_chunk().map_or(0, count_in);
        passed = passed.wrapping_add(std::mem::replace(&mut count, next_count));
        last = std::mem::replace(&mut rest, behind);
    }
    (bytes.len() - last.len(), passed)
}

/// Passes the short links that end before a rank within their node, but never the last link. Returns
/// their bytes, and the elements below them.
#[inline]
fn pass_earlier_links(bytes: &[u8], rank: usize) -> (usize, usize) {
    let mut passed = 0;
    let mut rest = bytes;
    while let [key_len @ ..0x80, value_word, ..] = *rest
        && usize::from(value_word) == 2 * CHILD_BYTES
    {
        // As above, the next link need not wait for the usual length.
        let split = match key_len {
            8 => rest.split_at_checked(WORD_LINK_BYTES),
            _ => rest.split_at_checked(2 + usize::from(key_len) + CHILD_BYTES),
        };
        let Some((link, behind @ [_, ..])) = split else { break };
        let end = passed + link.last_chunk().map_or(0, count_in);
        if end > rank {
            break;
        }
        passed = end;
        rest = behind;
    }
    (bytes.len() - rest.len(), passed)
}

/// The count of a link, from its last bytes.
#[inline(always)]
fn count_in(end: &[u8; 8]) -> usize {
    (u64::from_le_bytes(*end) >> 16) as usize
}

/// Passes the short elements whose first word is below that of `key`. Returns their bytes and their
/// number.
#[inline]
fn pass_lower_elements(bytes: &[u8], key: &[u8]) -> (usize, usize) {
    let Some(sought) = first_word(key) else { return (0, 0) };
    let mut passed = 0;
    let mut rest = bytes;
    while let Some(start @ [key_len @ 8..0x80, value_word @ ..0x80, ..]) = rest.first_chunk::<10>()
        && first_word(&start[2..]).is_some_and(|word| word < sought)
        && let Some(behind) = rest.get(2 + usize::from(*key_len) + usize::from(value_word / 2)..)
    {
        rest = behind;
        passed += 1;
    }
    (bytes.len() - rest.len(), passed)
}

#[inline(always)]
fn first_word(key: &[u8]) -> Option<u64> {
    key.first_chunk().copied().map(u64::from_be_bytes)
}

/// The links of a list have no keys. So they have one length, and can be read from the back.
fn choose_from_back(bytes: &[u8], mut rank: usize, sought: usize) -> Option<Choice> {
    const LINK_BYTES: usize = 2 + CHILD_BYTES;
    let mut end = bytes.len();
    loop {
        let (range, link) = element_at(bytes, end.checked_sub(LINK_BYTES)?)?;
        let child = Child::of(link).filter(|_| range.end == end)?;
        rank = rank.checked_sub(child.count)?;
        if rank <= sought {
            return Some(Choice { range, child, rank });
        }
        end = range.start;
    }
}

/// Each link ends with its child, so a node does too.
fn choose_last(bytes: &[u8], end_rank: usize) -> Option<Choice> {
    let start = bytes.len().checked_sub(CHILD_BYTES)?;
    let child = Child::of(Element::new(&[], &bytes[start..]))?;
    Some(Choice { range: start..bytes.len(), child, rank: end_rank.checked_sub(child.count)? })
}

/// Compares by bytes. Scores and stream ids mostly differ in their first word, which needs no call.
#[inline(always)]
fn compare(a: &[u8], b: &[u8]) -> Ordering {
    match (a.first_chunk::<8>(), b.first_chunk::<8>()) {
        (Some(a), Some(b)) if a != b => u64::from_be_bytes(*a).cmp(&u64::from_be_bytes(*b)),
        _ => a.cmp(b),
    }
}
