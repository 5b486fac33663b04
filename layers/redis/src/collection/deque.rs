//! [`Deque`]: a [`Tree`] whose ends lie in the head, for lists and streams.
//!
//! Short elements at each end wait in a buffer, and move to and from the tree in groups. So a push
//! or a pop usually changes only the head. Long elements bypass the buffers, because moving them
//! would log them twice.

use std::ops::{ControlFlow, Range};

use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;

use super::Collection;
use super::tree::{Capacity, Group, NODE_BYTES_MAX, Tree, Visit, owned_if_long};
use crate::concurrency::{Boxed, MaybeReady, or_fail};
use crate::drafts::Place;
use crate::layout::element::{Element, Encoded, element_at, len_of_first};
use crate::layout::header::{Header, Section};

/// A buffer that has reached one of these is full.
const BUFFER_BYTES: usize = 1024;
const BUFFER_ELEMENTS: usize = 64;
/// The longest element in a buffer.
const SHORT_BYTES_MAX: usize = 160;
/// What an empty buffer takes from the tree. It has room for some pushes afterwards.
const REFILL: Group = Group {
    value_bytes_max: SHORT_BYTES_MAX,
    bytes_max: BUFFER_BYTES * 7 / 8,
    count_max: BUFFER_ELEMENTS * 7 / 8,
};
/// A longer element never shares the head with another.
pub(crate) const HEAD_ELEMENT_BYTES_MAX: usize = NODE_BYTES_MAX;

/// An end of a list or of another sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The left end, with the lowest index.
    Front,
    /// The right end.
    Back,
}

impl End {
    /// Returns the ranks of up to `count` elements at this end of a sequence of `len`.
    pub(crate) fn ranks(self, count: usize, len: usize) -> Range<usize> {
        match self {
            Self::Front => 0..count.min(len),
            Self::Back => len.saturating_sub(count)..len,
        }
    }

    fn buffer(self) -> Tree {
        match self {
            Self::Front => FRONT,
            Self::Back => BACK,
        }
    }
}

// The buffers come last, so that few bytes of the head move when they change.
pub(super) const MIDDLE: Tree = Tree(0);
const FRONT: Tree = Tree(1);
const BACK: Tree = Tree(2);

/// The sequence in the first three sections of a collection.
pub(crate) struct Deque;

impl Deque {
    pub(crate) fn len(collection: &Collection<'_>) -> usize {
        size(&collection.draft.header).0
    }

    /// The length of the deque that a head has.
    pub(crate) fn len_in(header: &Header) -> usize {
        size(header).0
    }

    /// The bytes of all elements, with two or three for each one's lengths.
    pub(crate) fn bytes(collection: &Collection<'_>) -> usize {
        size(&collection.draft.header).1
    }

    /// As [`Tree::rank`].
    pub(crate) async fn rank(collection: &mut Collection<'_>, key: &[u8]) -> Result<(usize, bool)> {
        let mut first_rank = Self::len(collection);
        // Readers of streams mostly look for the newest keys, which the head has.
        for part in [BACK, MIDDLE, FRONT] {
            first_rank -= part.len(collection);
            let (rank, is_found) = part.rank(collection, key).await?;
            if rank > 0 || is_found {
                return Ok((first_rank + rank, is_found));
            }
        }
        Ok((0, false))
    }

    /// As [`Tree::at`].
    pub(crate) async fn at<'a>(
        collection: &'a mut Collection<'_>,
        rank: usize,
    ) -> Result<Element<'a>> {
        let found =
            parts(collection, rank..rank + 1).into_iter().find(|(_, ranks)| !ranks.is_empty());
        let (part, ranks) = found.ok_or_else(|| collection.damaged())?;
        part.at(collection, ranks.start).await
    }

    /// As [`Tree::visit`].
    pub(crate) async fn visit(
        collection: &mut Collection<'_>,
        ranks: Range<usize>,
        from: End,
        visit: &mut Visit<'_>,
    ) -> Result<bool> {
        Self::visit_starts(collection, ranks, from, usize::MAX, visit).await
    }

    /// As [`Tree::visit_starts`].
    pub(crate) fn visit_starts(
        collection: &mut Collection<'_>,
        ranks: Range<usize>,
        from: End,
        needed_bytes: usize,
        visit: &mut Visit<'_>,
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            let mut parts = parts(collection, ranks);
            if from == End::Back {
                parts.reverse();
            }
            for (part, ranks) in parts {
                if !ranks.is_empty()
                    && !part.visit_starts(collection, ranks, from, needed_bytes, visit).await?
                {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// As [`Tree::remove_range`].
    pub(crate) fn remove_range(
        collection: &mut Collection<'_>,
        ranks: Range<usize>,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            for (part, ranks) in parts(collection, ranks) {
                if !ranks.is_empty() {
                    part.remove_range(collection, ranks).await?;
                }
            }
            Ok(())
        })
    }

    /// Adds an element. One with a key must go to the back, and have the highest key.
    #[inline]
    pub(crate) fn push<'a>(
        collection: &'a mut Collection<'_>,
        end: End,
        element: Element<'_>,
    ) -> MaybeReady<'a, ()> {
        Self::push_encoded(collection, end, &mut element.encode())
    }

    /// As [`push`](Self::push). It may take the bytes out of `encoded`.
    pub(crate) fn push_encoded<'a>(
        collection: &'a mut Collection<'_>,
        end: End,
        encoded: &mut Encoded,
    ) -> MaybeReady<'a, ()> {
        let buffer = end.buffer().section(collection);
        let is_buffered = encoded.len() <= SHORT_BYTES_MAX && MIDDLE.section(collection).shape > 0;
        let spilled = match is_buffered {
            false => buffer.count,
            // Some stay, so that a pop that follows does not fetch the others back.
            true if is_full(buffer) => buffer.count * 7 / 8,
            true => 0,
        };
        if spilled == 0 {
            return add_at_end(collection, end, encoded, is_buffered);
        }
        let mut encoded = std::mem::take(encoded);
        MaybeReady::later(move || async move {
            spill(collection, end, spilled).await?;
            add_at_end(collection, end, &mut encoded, is_buffered).await
        })
    }

    /// Inserts an element without a key before a rank.
    pub(crate) async fn insert(
        collection: &mut Collection<'_>,
        rank: usize,
        value: &[u8],
    ) -> Result<()> {
        spill_around(collection, rank).await?;
        let mut encoded = Element::new(&[], value).encode();
        MIDDLE
            .insert(collection, rank - FRONT.len(collection), owned_if_long(&mut encoded), 1)
            .await
    }

    /// Inserts an element whose key belongs before a rank.
    pub(crate) async fn insert_with_key(
        collection: &mut Collection<'_>,
        rank: usize,
        element: Element<'_>,
    ) -> Result<()> {
        spill_around(collection, rank).await?;
        MIDDLE.put(collection, element.key, element.value).await.map(drop)
    }

    /// Visits and removes up to `count` elements without keys. Returns how many there were.
    pub(crate) fn pop<'a>(
        collection: &'a mut Collection<'_>,
        end: End,
        count: usize,
        visit: &'a mut (dyn FnMut(&[u8]) + Send + '_),
    ) -> MaybeReady<'a, usize> {
        let buffered = end.buffer().len(collection);
        if count == 1 && buffered > 0 {
            let bytes = collection.draft.bytes(Place::Section(end.buffer().0));
            let found = element_at(bytes, len_of_first(end.ranks(1, buffered).start, bytes));
            let (range, outermost) = or_fail!(found.ok_or_else(|| collection.damaged()));
            visit(outermost.value);
            splice_buffer(collection, end, range, &[], -1);
            return MaybeReady::ok(1);
        }
        if count == 1 && MIDDLE.len(collection) > 0 {
            return MaybeReady::later(move || async move {
                let (next, count) = MIDDLE.pop(collection, end, REFILL, visit).await?;
                if count > 0 {
                    splice_buffer(collection, end, 0..0, &next, count.cast_signed());
                }
                Ok(1)
            });
        }
        MaybeReady::later(move || async move {
            let ranks = end.ranks(count, Self::len(collection));
            let reaches_pages = ranks.len() > end.buffer().len(collection);
            let mut visit = |element: Element<'_>| {
                visit(element.value);
                ControlFlow::Continue(())
            };
            Self::visit(collection, ranks.clone(), end, &mut visit).await?;
            Self::remove_range(collection, ranks.clone()).await?;
            if reaches_pages && count < BUFFER_ELEMENTS / 4 && MIDDLE.section(collection).shape > 0
            {
                refill(collection, end).await?;
            }
            Ok(ranks.len())
        })
    }
}

/// Returns the [length](Deque::len) and the [bytes](Deque::bytes) of a deque.
pub(crate) fn size(header: &Header) -> (usize, usize) {
    let parts = [FRONT, MIDDLE, BACK].map(|part| &header.sections[part.0]);
    let bytes = |part: &&Section| if part.shape == 0 { part.len } else { part.weight };
    (parts.iter().map(|it| it.count).sum(), parts.iter().map(bytes).sum())
}

/// Returns the section at whose end [`Deque::push`] puts an element, if no other changes for it.
pub(crate) fn section_for_push(header: &Header, end: End, encoded_len: usize) -> Option<usize> {
    let middle = &header.sections[MIDDLE.0];
    let buffer = &header.sections[end.buffer().0];
    if middle.shape > 0 {
        return (encoded_len <= SHORT_BYTES_MAX && !is_full(buffer)).then_some(end.buffer().0);
    }
    let fits = !Capacity::FULL.is_exceeded(middle.len + encoded_len, middle.count + 1);
    (fits && buffer.count == 0).then_some(MIDDLE.0)
}

/// Returns the section that has the element at an end, if no other changes without that element.
pub(crate) fn section_for_pop(header: &Header, end: End) -> Option<usize> {
    let middle = &header.sections[MIDDLE.0];
    let buffer = &header.sections[end.buffer().0];
    match size(header).0 {
        ..2 => None,
        _ if buffer.count > 0 => Some(end.buffer().0),
        _ => (middle.shape == 0 && middle.count > 0).then_some(MIDDLE.0),
    }
}

fn is_full(buffer: &Section) -> bool {
    buffer.count >= BUFFER_ELEMENTS || buffer.len >= BUFFER_BYTES
}

/// Returns the ranks within each part that make up these ranks of the whole.
fn parts(collection: &Collection<'_>, ranks: Range<usize>) -> [(Tree, Range<usize>); 3] {
    let mut next_rank = 0;
    [FRONT, MIDDLE, BACK].map(|part| {
        let first_rank = next_rank;
        let len = part.len(collection);
        next_rank += len;
        let within = |rank: usize| rank.saturating_sub(first_rank).min(len);
        (part, within(ranks.start)..within(ranks.end))
    })
}

/// Adds an element to the buffer of an end, or to the tree if that buffer is empty.
#[inline]
fn add_at_end<'a>(
    collection: &'a mut Collection<'_>,
    end: End,
    encoded: &mut Encoded,
    is_buffered: bool,
) -> MaybeReady<'a, ()> {
    if !is_buffered {
        let rank = end.ranks(0, MIDDLE.len(collection)).start;
        return MIDDLE.insert(collection, rank, owned_if_long(encoded), 1);
    }
    let at = end.ranks(0, end.buffer().section(collection).len);
    splice_buffer(collection, end, at, encoded, 1);
    MaybeReady::ok(())
}

/// Replaces bytes of a buffer, which gains `added` elements by that.
fn splice_buffer(
    collection: &mut Collection<'_>,
    end: End,
    range: Range<usize>,
    encoded: &[u8],
    added: isize,
) {
    collection.draft.splice(Place::Section(end.buffer().0), range, encoded);
    let buffer = &mut collection.draft.header.sections[end.buffer().0];
    buffer.count = buffer.count.saturating_add_signed(added);
    buffer.weight = buffer.len;
}

/// Empties the buffer into which an insertion before a rank would fall.
async fn spill_around(collection: &mut Collection<'_>, rank: usize) -> Result<()> {
    if rank < FRONT.len(collection) {
        spill(collection, End::Front, FRONT.len(collection)).await?;
    } else if rank > Deque::len(collection) - BACK.len(collection) {
        spill(collection, End::Back, BACK.len(collection)).await?;
    }
    Ok(())
}

/// Moves the innermost elements of a buffer to the tree.
async fn spill(collection: &mut Collection<'_>, end: End, count: usize) -> Result<()> {
    let buffer = end.buffer();
    let inner_end = if end == End::Front { End::Back } else { End::Front };
    let ranks = inner_end.ranks(count, buffer.len(collection));
    let bytes = collection.draft.bytes(Place::Section(buffer.0));
    let start = len_of_first(ranks.start, bytes);
    let range = start..start + len_of_first(ranks.len(), &bytes[start..]);
    let moved = bytes[range.clone()].to_vec();
    splice_buffer(collection, end, range, &[], -count.cast_signed());
    let rank = end.ranks(0, MIDDLE.len(collection)).start;
    MIDDLE.insert(collection, rank, moved.into(), count).await
}

/// Moves short elements from an end of the tree to its empty buffer.
fn refill<'a>(collection: &'a mut Collection<'_>, end: End) -> Boxed<'a, ()> {
    Box::pin(async move {
        let len = MIDDLE.len(collection);
        let mut moved = Vec::new();
        let mut count = 0;
        let mut take = |element: Element<'_>| {
            if element.value.len() > REFILL.value_bytes_max
                || moved.len() + element.encoded_len() > REFILL.bytes_max
            {
                return ControlFlow::Break(());
            }
            let encoded = element.encode();
            moved.extend_from_slice(&encoded);
            if end == End::Back {
                moved.rotate_right(encoded.len());
            }
            count += 1;
            ControlFlow::Continue(())
        };
        MIDDLE
            .visit_starts(collection, end.ranks(REFILL.count_max, len), end, 0, &mut take)
            .await?;
        MIDDLE.remove_range(collection, end.ranks(count, len)).await?;
        splice_buffer(collection, end, 0..0, &moved, count.cast_signed());
        Ok(())
    })
}
