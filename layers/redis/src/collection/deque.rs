//! [`Deque`]: a [`Tree`] whose ends lie in the head, for lists and streams.
//!
//! Short elements at each end wait in a buffer, and move to and from the tree in groups. So a push
//! or a pop usually changes only the head. Long elements bypass the buffers, because moving them
//! would log them twice.

use std::ops::{ControlFlow, Range};

use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;

use super::Collection;
use super::tree::{Capacity, NODE_BYTES_MAX, Tree, Visit, owned_if_long};
use crate::concurrency::Boxed;
use crate::drafts::Place;
use crate::layout::element::{Element, Encoded, elements, len_of_first};
use crate::layout::header::{Header, Section};

/// A buffer that has reached one of these is full.
const BUFFER_BYTES: usize = 1024;
const BUFFER_ELEMENTS: usize = 64;
/// The longest element in a buffer.
const SHORT_BYTES_MAX: usize = 160;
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
    pub(crate) fn push(
        collection: &mut Collection<'_>,
        end: End,
        element: Element<'_>,
    ) -> impl Future<Output = Result<()>> {
        Self::push_encoded(collection, end, element.encode())
    }

    /// As [`push`](Self::push).
    pub(crate) fn push_encoded(
        collection: &mut Collection<'_>,
        end: End,
        mut encoded: Encoded,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let buffer = *end.buffer().section(collection);
            let is_buffered =
                encoded.len() <= SHORT_BYTES_MAX && MIDDLE.section(collection).shape > 0;
            if !is_buffered && buffer.count > 0 {
                Box::pin(spill(collection, end, buffer.count)).await?;
            } else if is_full(&buffer) {
                // Some stay, so that a pop that follows does not fetch the others back.
                Box::pin(spill(collection, end, buffer.count * 7 / 8)).await?;
            }
            if !is_buffered {
                let rank = end.ranks(0, MIDDLE.len(collection)).start;
                return MIDDLE.insert(collection, rank, owned_if_long(&mut encoded), 1).await;
            }
            splice_buffer(
                collection,
                end,
                end.ranks(0, end.buffer().section(collection).len),
                &encoded,
                1,
            );
            Ok(())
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
    pub(crate) fn pop(
        collection: &mut Collection<'_>,
        end: End,
        count: usize,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> impl Future<Output = Result<usize>> {
        compiled_once(async move {
            let mut buffered = elements(collection.draft.bytes(Place::Section(end.buffer().0)));
            if count == 1
                && let Some((range, outermost)) =
                    if end == End::Front { buffered.next() } else { buffered.last() }
            {
                visit(outermost.value);
                splice_buffer(collection, end, range, &[], -1);
                return Ok(1);
            }
            if count == 1 && MIDDLE.len(collection) > 0 {
                let len = MIDDLE.pop(collection, end, visit).await?;
                // The neighbours of a long element are likely to be long too.
                if len <= SHORT_BYTES_MAX && MIDDLE.section(collection).shape > 0 {
                    refill(collection, end).await?;
                }
                return Ok(1);
            }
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
    let moved = bytes[len_of_first(ranks.start, bytes)..len_of_first(ranks.end, bytes)].to_vec();
    buffer.remove_range(collection, ranks).await?;
    MIDDLE
        .insert(collection, end.ranks(0, MIDDLE.len(collection)).start, moved[..].into(), count)
        .await
}

/// Moves short elements from an end of the tree to its empty buffer.
fn refill<'a>(collection: &'a mut Collection<'_>, end: End) -> Boxed<'a, ()> {
    Box::pin(async move {
        let len = MIDDLE.len(collection);
        let mut moved = Vec::new();
        let mut count = 0;
        let mut take = |element: Element<'_>| {
            if element.value.len() > SHORT_BYTES_MAX || moved.len() > BUFFER_BYTES * 3 / 4 {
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
            .visit_starts(collection, end.ranks(BUFFER_ELEMENTS * 7 / 8, len), end, 0, &mut take)
            .await?;
        MIDDLE.remove_range(collection, end.ranks(count, len)).await?;
        splice_buffer(collection, end, 0..0, &moved, count.cast_signed());
        Ok(())
    })
}
