//! [`Marks`]: the space of an opened pool that is accounted for.
//!
//! Space is marked when the recovery finds it in use, or when it is freed. From then on the
//! allocator and the tables know it. What is unmarked after all tables were read is free.

use std::ops::Range;

use super::classes::{Class, EXTENT_UNIT_BYTES, Span};
use crate::pool::layout::{BLOCK_BYTES, GRANULE_BYTES};

/// What [`Marks::mark`] has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    New,
    /// The space was marked before, or the pool has grown by it since the opening.
    Known,
    /// The pool is damaged: no object can lie there.
    Conflict,
}

pub(super) struct Marks {
    /// The length of the pool at the opening.
    len_bytes: u64,
    /// One bit for each granule.
    bitmap: Vec<u64>,
    /// For each block that is known to be a slab, one more than the index of its class.
    classes: Vec<u8>,
}

impl Marks {
    /// The zeros come from the system as they are touched, so this takes constant time.
    pub(super) fn new(len_bytes: u64) -> Self {
        Self {
            len_bytes,
            bitmap: vec![0; (len_bytes / GRANULE_BYTES / 64) as usize],
            classes: vec![0; (len_bytes / BLOCK_BYTES) as usize],
        }
    }

    pub(super) fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    pub(super) fn mark(&mut self, span: Span) -> Mark {
        if span.at >= self.len_bytes || self.is_any_marked(span.at..span.at + GRANULE_BYTES) {
            return Mark::Known;
        }
        let block = span.at - span.at % BLOCK_BYTES;
        let block_class = self.class_of(block);
        let is_possible = span.is_aligned()
            && span.end() <= self.len_bytes
            && (block_class.is_none() || block_class == span.class)
            && !self.is_any_marked(span.at..span.end());
        if !is_possible {
            return Mark::Conflict;
        }
        if let (None, Some(class)) = (block_class, span.class) {
            self.classes[(block / BLOCK_BYTES) as usize] = class.index() as u8 + 1;
            self.set(block + class.slab_bytes()..block + BLOCK_BYTES);
        }
        self.set(span.at..span.end());
        Mark::New
    }

    /// The unmarked space of a block.
    pub(super) fn unmarked(&self, block: u64) -> Vec<Span> {
        let class = self.class_of(block);
        let unit = class.map_or(EXTENT_UNIT_BYTES, Class::cell_bytes);
        let end = block + class.map_or(BLOCK_BYTES, Class::slab_bytes);
        let mut spans: Vec<Span> = Vec::new();
        if words_of(block..end).all(|(word, mask)| self.bitmap[word] & mask == mask) {
            return spans;
        }
        for at in (block..end).step_by(unit as usize) {
            match spans.last_mut() {
                _ if self.is_any_marked(at..at + unit) => {}
                Some(last) if last.end() == at => last.bytes += unit,
                _ => spans.push(Span { at, bytes: unit, class }),
            }
        }
        spans
    }

    fn class_of(&self, block: u64) -> Option<Class> {
        Class::from_index(usize::from(self.classes[(block / BLOCK_BYTES) as usize]).checked_sub(1)?)
    }

    fn is_any_marked(&self, range: Range<u64>) -> bool {
        words_of(range).any(|(word, mask)| self.bitmap[word] & mask != 0)
    }

    fn set(&mut self, range: Range<u64>) {
        words_of(range).for_each(|(word, mask)| self.bitmap[word] |= mask);
    }
}

/// The words of the bitmap that a range of bytes has bits in, each with these bits.
fn words_of(range: Range<u64>) -> impl Iterator<Item = (usize, u64)> {
    let mut bit = range.start / GRANULE_BYTES;
    let end = range.end / GRANULE_BYTES;
    std::iter::from_fn(move || {
        let first = bit;
        let count = end.saturating_sub(first).min(64 - first % 64);
        bit += count;
        (count > 0).then(|| ((first / 64) as usize, u64::MAX >> (64 - count) << (first % 64)))
    })
}
