//! An id with its distance, and the nearest of many.

use std::collections::BinaryHeap;

/// What a search has found.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Neighbor {
    /// The id in an index, or the node in a graph.
    pub id: u32,
    /// Its distance from the query.
    pub distance: f32,
}

/// A neighbour as one integer, ordered by distance and then by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ranked(i64);

impl Ranked {
    pub(super) const FARTHEST: Self = Self(i64::MAX);

    #[inline]
    pub(super) fn new(id: u32, distance: f32) -> Self {
        Self(i64::from(flip_negative(distance.to_bits() as i32)) << 32 | i64::from(id))
    }

    #[inline]
    pub(super) fn id(self) -> u32 {
        self.0 as u32
    }

    #[inline]
    pub(super) fn distance(self) -> f32 {
        f32::from_bits(flip_negative((self.0 >> 32) as i32) as u32)
    }

    pub(super) fn nearest_first(mut all: Vec<Self>) -> Vec<Neighbor> {
        all.sort_unstable();
        all.into_iter().map(|it| Neighbor { id: it.id(), distance: it.distance() }).collect()
    }
}

/// Makes the bits of floats sort as integers. It is its own inverse.
#[inline]
fn flip_negative(bits: i32) -> i32 {
    bits ^ ((bits >> 31) & i32::MAX)
}

/// Keeps the nearest of the neighbours that it is offered. Of equal ones, the lower id wins.
#[derive(Debug)]
pub struct Nearest {
    limit: usize,
    heap: BinaryHeap<Ranked>,
}

impl Nearest {
    /// Keeps up to `limit`. Memory grows only with what is kept.
    pub fn new(limit: usize) -> Self {
        Self { limit, heap: BinaryHeap::new() }
    }

    /// Whether [`offer`](Self::offer) would keep a neighbour.
    #[inline]
    pub fn would_keep(&self, neighbor: Neighbor) -> bool {
        let ranked = Ranked::new(neighbor.id, neighbor.distance);
        !self.is_full() || self.heap.peek().is_some_and(|&farthest| ranked < farthest)
    }

    /// Keeps a neighbour if it is among the nearest so far.
    #[inline]
    pub fn offer(&mut self, neighbor: Neighbor) {
        let ranked = Ranked::new(neighbor.id, neighbor.distance);
        if !self.is_full() {
            self.heap.push(ranked);
        } else if let Some(mut farthest) = self.heap.peek_mut()
            && ranked < *farthest
        {
            *farthest = ranked;
        }
    }

    /// Whether it has reached its limit.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.heap.len() >= self.limit
    }

    /// The neighbours, nearest first.
    pub fn into_sorted(self) -> Vec<Neighbor> {
        Ranked::nearest_first(self.heap.into_vec())
    }
}
