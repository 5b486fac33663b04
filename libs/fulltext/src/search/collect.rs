//! What a search keeps of its matches.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use roaring::RoaringBitmap;

/// A document that matches.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hit {
    /// Its id.
    pub id: u32,
    /// How well it matches.
    pub score: f64,
}

/// The best matches.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Top {
    /// The exact number of all matches.
    pub total: u64,
    /// The highest score first, and the lowest id among equals.
    pub hits: Vec<Hit>,
}

pub(super) trait Collector: Send {
    type Outcome;

    /// The ids rise within a part.
    fn add(&mut self, hit: Hit);

    fn end_part(&mut self) {}

    fn finish(self) -> Self::Outcome;
}

#[derive(Default)]
pub(super) struct Ids {
    all: RoaringBitmap,
    of_part: RoaringBitmap,
}

impl Collector for Ids {
    type Outcome = RoaringBitmap;

    fn add(&mut self, hit: Hit) {
        let pushed = self.of_part.try_push(hit.id);
        debug_assert!(pushed.is_ok(), "the ids of a part rise");
    }

    fn end_part(&mut self) {
        self.all |= std::mem::take(&mut self.of_part);
    }

    fn finish(self) -> RoaringBitmap {
        self.all
    }
}

impl Collector for Vec<Hit> {
    type Outcome = Self;

    fn add(&mut self, hit: Hit) {
        self.push(hit);
    }

    fn finish(mut self) -> Self {
        // The stable sort only has to merge the runs of the parts.
        self.sort_by_key(|hit| hit.id);
        self
    }
}

pub(super) struct Best {
    count: usize,
    total: u64,
    /// The worst is on top.
    heap: BinaryHeap<Ranked>,
}

impl Best {
    pub(super) fn new(count: usize) -> Self {
        Self { count, total: 0, heap: BinaryHeap::new() }
    }
}

impl Collector for Best {
    type Outcome = Top;

    #[inline]
    fn add(&mut self, hit: Hit) {
        self.total += 1;
        if self.heap.len() < self.count {
            self.heap.push(Ranked(hit));
        } else if let Some(mut worst) = self.heap.peek_mut()
            && Ranked(hit) < *worst
        {
            *worst = Ranked(hit);
        }
    }

    fn finish(self) -> Top {
        let mut ranked = self.heap.into_vec();
        ranked.sort_unstable();
        Top { total: self.total, hits: ranked.into_iter().map(|Ranked(hit)| hit).collect() }
    }
}

/// The better hit is the lesser.
struct Ranked(Hit);

impl Ord for Ranked {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.score.total_cmp(&self.0.score).then(self.0.id.cmp(&other.0.id))
    }
}

impl PartialOrd for Ranked {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}
