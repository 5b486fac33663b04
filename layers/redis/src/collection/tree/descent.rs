//! The way from the root of a [`Tree`] to a leaf.

use std::cmp::Ordering;
use std::ops::Range;

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::Tree;
use crate::collection::Collection;
use crate::drafts::{Finger, Place};
use crate::layout::element::{Element, Encoded, element_at, elements, len_of_first};
use crate::layout::pages::{PageKind, PageNumber};
use crate::layout::value::Type;

/// What a descent looks for. The rank behind the last element leads to the last leaf.
#[derive(Clone, Copy)]
pub(super) enum Seek<'a> {
    Rank(usize),
    Key(&'a [u8]),
    /// The same leaf, but its rank may be wrong. That saves a look at each link before it.
    Unranked(&'a [u8]),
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

const COUNT_BYTES: usize = 6;
const CHILD_BYTES: usize = 4 + COUNT_BYTES;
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
        let changed_bits = std::mem::replace(&mut self.child.count, count) ^ count;
        let changed_bytes = changed_bits.bit_width().div_ceil(8) as usize;
        if changed_bytes > 0 {
            let low_bytes = &(count as u64).to_le_bytes()[..changed_bytes.min(COUNT_BYTES)];
            collection.draft.write(self.parent, self.range.end - COUNT_BYTES, low_bytes);
        }
    }
}

/// A leaf, and the links that lead to it from the root. A descent fills in its caller's, because
/// each future that returned one would copy it twice.
pub(super) struct Leaf {
    pub(super) place: Place,
    pub(super) first_rank: usize,
    pub(super) count: usize,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    pub(super) path: SmallVec<[Link; 3]>,
}

impl Default for Leaf {
    #[inline]
    fn default() -> Self {
        let place = Place::Section(0);
        Self {
            place,
            first_rank: 0,
            count: 0,
            is_first: true,
            is_last: true,
            path: SmallVec::new(),
        }
    }
}

impl Tree {
    /// Goes to a leaf as far as memory has the nodes. Returns `false` if
    /// [`finish_descent`](Self::finish_descent) has to go on.
    #[inline]
    pub(super) fn try_descend(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        needed_bytes: usize,
        leaf: &mut Leaf,
    ) -> Result<bool> {
        self.begin_descent(collection, leaf);
        if self.section(collection).shape == 0 {
            return Ok(true);
        }
        let is_found = self.pass_inner_nodes(collection, seek, leaf)?.is_none();
        Ok(is_found && leaf.try_load(collection, needed_bytes)?)
    }

    /// Reads a leaf of any length.
    #[inline]
    pub(super) async fn descend(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<()> {
        self.descend_to_start(collection, seek, usize::MAX, leaf).await.map(drop)
    }

    /// Like [`descend`](Self::descend), but does not read a leaf that is a page. The place is then
    /// that of its parent.
    pub(super) async fn find_leaf(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<()> {
        self.begin_descent(collection, leaf);
        self.fetch_inner_nodes(collection, seek, leaf).await
    }

    #[inline]
    fn begin_descent(self, collection: &mut Collection<'_>, leaf: &mut Leaf) {
        collection.draft.trim();
        leaf.place = Place::Section(self.0);
        leaf.first_rank = 0;
        leaf.count = self.len(collection);
        leaf.is_first = true;
        leaf.is_last = true;
        leaf.path.clear();
    }

    /// Continues a descent down to the link of its leaf. Returns the node that memory lacks, if any.
    fn pass_inner_nodes(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<Option<PageNumber>> {
        while leaf.path.len() < self.section(collection).shape as usize {
            if let Some(page) = leaf.page() {
                let Some(place) = collection.try_load(page)? else { return Ok(Some(page)) };
                leaf.place = place;
            }
            leaf.choose_child(collection, seek).ok_or_else(|| collection.damaged())?;
        }
        Ok(None)
    }

    /// Like [`pass_inner_nodes`](Self::pass_inner_nodes), but waits for the nodes.
    pub(super) async fn fetch_inner_nodes(
        self,
        collection: &mut Collection<'_>,
        seek: Seek<'_>,
        leaf: &mut Leaf,
    ) -> Result<()> {
        while let Some(absent) = self.pass_inner_nodes(collection, seek, leaf)? {
            collection.fetch(absent).await?;
        }
        Ok(())
    }
}

impl Leaf {
    /// The page that the path leads to. `None` at the root.
    #[inline]
    pub(super) fn page(&self) -> Option<PageNumber> {
        self.path.last().map(|link| link.child.page())
    }

    /// Takes one step down from an inner node. The key of a node's first child has no meaning.
    #[inline(always)]
    fn choose_child(&mut self, collection: &mut Collection<'_>, seek: Seek<'_>) -> Option<()> {
        let is_list = collection.kind == Type::List;
        let (bytes, starts, trace) = collection.draft.searched(self.place);
        let end = self.first_rank + self.count;
        let Choice { range, child, rank } = match seek {
            // Finding the links takes twice as long as one search, so only a second search does it.
            Seek::Key(key) | Seek::Unranked(key)
                if !starts.is_empty() || trace.is_searched && find_links(bytes, starts) =>
            {
                let index = bisect(bytes, starts, key)?;
                let (range, link) = element_at(bytes, starts[index].into())?;
                let passed = match seek {
                    Seek::Key(_) => count_before(bytes, &starts[1..=index])?,
                    _ => 0,
                };
                Choice { range, child: Child::of(link)?, rank: self.first_rank + passed }
            }
            Seek::Key(key) | Seek::Unranked(key) => {
                trace.is_searched = true;
                let (start, passed) = pass_lower_links(bytes, key);
                choose(bytes, start, self.first_rank + passed, |next, _| {
                    compare(next, key).is_gt()
                })?
            }
            Seek::Rank(sought) if is_list && sought > self.first_rank + self.count / 2 => {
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
        self.is_first &= range.start == 0;
        self.is_last &= range.end == bytes.len();
        self.path.push(Link { parent: self.place, range, child });
        // Counts that do not add up would keep a visit from advancing.
        let is_short =
            matches!(seek, Seek::Rank(sought) if (rank + child.count..end).contains(&sought));
        (!is_short).then_some(())
    }

    /// Returns the index and the bytes of a key's element. If there is none, the range is empty and
    /// lies where the key belongs.
    ///
    /// Keys with one first word are slow to pass, and are often sought in their order, as the pending
    /// entries of a stream are. So the search leaves a finger on the last of them.
    pub(super) fn find(
        &self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> (usize, Range<usize>) {
        let (bytes, mut finger) = collection.draft.leaf(self.place);
        let is_before_key = |finger: &Finger| {
            let element = || element_at(bytes, finger.offset.into());
            finger.offset > 0 && element().is_some_and(|(_, it)| compare(it.key, key).is_le())
        };
        let from = finger.as_deref().copied().filter(is_before_key).unwrap_or_default();
        let (passed_bytes, passed) = pass_lower_elements(&bytes[from.offset.into()..], key);
        let rest = elements(bytes).starting_at(usize::from(from.offset) + passed_bytes);
        for (index, (range, element)) in (usize::from(from.index) + passed..).zip(rest) {
            match compare(element.key, key) {
                Ordering::Less => {}
                Ordering::Equal => return (index, range),
                Ordering::Greater => return (index, range.start..range.start),
            }
            if let (Some(finger), Ok(offset)) = (&mut finger, u16::try_from(range.start)) {
                // An element has at least two bytes.
                **finger = Finger { offset, index: index as u16 };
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

/// Fills `starts` with the offsets of the links of an inner node. Returns `false`, and leaves it
/// empty, for a node whose keys are too long for that.
#[inline(never)]
fn find_links(bytes: &[u8], starts: &mut Vec<u16>) -> bool {
    if u16::try_from(bytes.len()).is_ok() {
        starts.extend(elements(bytes).map(|(range, _)| range.start as u16));
    }
    !starts.is_empty()
}

/// Returns the index of the last link that is not beyond `key`.
#[inline]
fn bisect(bytes: &[u8], starts: &[u16], key: &[u8]) -> Option<usize> {
    let sought = first_word(key);
    // The link at `low` is not beyond the key, and the one at `high` is.
    let mut low = 0;
    let mut high = starts.len();
    while high - low > 1 {
        let middle = low.midpoint(high);
        let start = usize::from(starts[middle]);
        let is_beyond = match (bytes.get(start..start + 10), sought) {
            (Some(link @ [8..0x80, ..0x80, ..]), Some(sought))
                if let Some(least) = first_word(&link[2..]).filter(|least| *least != sought) =>
            {
                least > sought
            }
            _ => element_at(bytes, start)?.1.key > key,
        };
        (low, high) = std::hint::select_unpredictable(is_beyond, (low, middle), (middle, high));
    }
    Some(low)
}

/// Returns the elements below the links that end at these offsets.
#[inline]
fn count_before(bytes: &[u8], ends: &[u16]) -> Option<usize> {
    let count_of = |end: &u16| bytes.get(..usize::from(*end))?.last_chunk().map(count_in);
    ends.iter().try_fold(0_usize, |count, end| Some(count.wrapping_add(count_of(end)?)))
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
