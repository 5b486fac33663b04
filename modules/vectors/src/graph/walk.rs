//! The beam search of HNSW, in steps.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::neighbor::{Neighbor, Ranked};
use super::visited::Visited;
use super::{Entry, Nodes, prefetch};
use crate::codec::Vector;

/// How many vectors are on their way from memory while one is measured.
const PREFETCHED: usize = 4;
/// With the usual width of one on the upper levels, a walk often ends in the wrong one of many
/// distant clusters.
const MIN_UPPER_WIDTH: usize = 6;
const MAX_UPPER_WIDTH: usize = 32;

/// Why [`Walk::advance`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The walk has found the nearest nodes that it can at its width.
    Done,
    /// It has done the work that it was allowed.
    Paused,
    /// It needs the nodes of which [`Nodes::is_ready`] has just said no.
    Blocked,
}

/// A search for the nodes near a vector. It borrows nothing between its steps.
///
/// It descends from the entry, and on each level follows the links of the nearest nodes that it
/// knows, the *beam*. A caller that rejects too many of them can [widen](Self::widen) the beam.
#[derive(Debug)]
pub struct Walk {
    query: Vector,
    /// The entry, until it is measured.
    start: Option<u32>,
    level: usize,
    width: usize,
    /// The highest level whose beam is wanted. Those above only lead the way.
    top_wanted: usize,
    /// The beams of the wanted levels that are done, from the top.
    upper_beams: Vec<Vec<Neighbor>>,
    visited: Visited,
    measured: Vec<Ranked>,
    beam: BinaryHeap<Ranked>,
    /// Nodes that have been in the beam, and whose links on this level are not yet followed.
    frontier: BinaryHeap<Reverse<Ranked>>,
    /// The other nodes whose links on this level are not yet followed.
    deferred: Vec<Ranked>,
}

impl Walk {
    /// A walk for the `width` nearest nodes. HNSW calls the width ef.
    pub fn new(query: Vector, entry: Entry, width: usize) -> Self {
        Self::for_node(query, 0, entry, width)
    }

    /// A walk for the [candidates](Self::candidates) of a new node of a level.
    pub fn for_node(vector: Vector, level: usize, entry: Entry, width: usize) -> Self {
        Self {
            query: vector,
            start: Some(entry.node),
            level: entry.level,
            width: width.max(1),
            top_wanted: level,
            upper_beams: Vec::new(),
            visited: Visited::new(),
            measured: Vec::with_capacity(1024),
            beam: BinaryHeap::with_capacity(256),
            frontier: BinaryHeap::with_capacity(512),
            deferred: Vec::with_capacity(1024),
        }
    }

    /// The width of the beam.
    pub fn width(&self) -> usize {
        self.width
    }

    /// The distances that were computed so far.
    pub fn measured(&self) -> usize {
        self.measured.len()
    }

    /// Whether a walk that is done has all nodes that it can reach in its beam.
    pub fn is_exhausted(&self) -> bool {
        self.measured.len() <= self.width
    }

    /// Goes on for about `work` distances.
    pub fn advance(&mut self, nodes: &impl Nodes, work: usize) -> Progress {
        if let Some(start) = self.start {
            if !self.measure(nodes, &[start]) {
                return Progress::Blocked;
            }
            self.start = None;
        }
        let mut done = 0;
        loop {
            let Some(next) = self.next_in_beam() else {
                if self.level == 0 {
                    return Progress::Done;
                }
                self.descend();
                continue;
            };
            if done >= work.max(1) {
                return Progress::Paused;
            }
            let before = self.measured.len();
            if !self.expand(nodes, next) {
                return Progress::Blocked;
            }
            done += 1 + self.measured.len() - before;
        }
    }

    /// The beam, nearest first.
    pub fn nearest(&self) -> Vec<Neighbor> {
        let mut beam = self.beam.as_slice().to_vec();
        beam.sort_unstable();
        beam.into_iter().map(Ranked::neighbor).collect()
    }

    /// The beams of a walk that is done, from level 0 up.
    pub fn candidates(mut self) -> Vec<Vec<Neighbor>> {
        self.upper_beams.push(self.nearest());
        self.upper_beams.reverse();
        self.upper_beams
    }

    /// Doubles the width of a walk that is done. It then goes on, and repeats none of its work.
    pub fn widen(&mut self) {
        self.width = self.width.saturating_mul(2);
        self.frontier.extend(self.deferred.drain(..).map(Reverse));
        self.refill_beam();
    }

    fn level_width(&self) -> usize {
        if self.level <= self.top_wanted {
            return self.width;
        }
        (self.width / 8).clamp(MIN_UPPER_WIDTH, MAX_UPPER_WIDTH)
    }

    /// A node must be at least as near as this to be in the beam.
    #[inline]
    fn bound(&self, width: usize) -> Ranked {
        self.beam.peek().copied().filter(|_| self.beam.len() >= width).unwrap_or(Ranked::FARTHEST)
    }

    fn next_in_beam(&self) -> Option<Ranked> {
        let &Reverse(next) = self.frontier.peek()?;
        (next <= self.bound(self.level_width())).then_some(next)
    }

    /// Follows the links of the first node of the frontier. Returns false if it is blocked.
    fn expand(&mut self, nodes: &impl Nodes, next: Ranked) -> bool {
        if !nodes.is_ready(next.id()) {
            return false;
        }
        self.frontier.pop();
        if let Some(Reverse(after)) = self.frontier.peek() {
            prefetch(nodes.links(after.id(), self.level).unwrap_or_default());
        }
        let is_done = self.measure(nodes, nodes.links(next.id(), self.level).unwrap_or_default());
        if !is_done {
            self.frontier.push(Reverse(next));
        }
        is_done
    }

    /// Measures those of some nodes that are new: all, or none if one is not ready.
    #[inline]
    fn measure(&mut self, nodes: &impl Nodes, links: &[u32]) -> bool {
        let known = self.visited.len();
        self.visited.extend(links);
        let new = self.visited.since(known);
        // Asks for each, so that the caller can load them together.
        if new.iter().filter(|&&node| !nodes.is_ready(node)).count() > 0 {
            self.visited.truncate(known);
            return false;
        }
        let first = self.measured.len();
        let fetch = |&node: &u32| prefetch(nodes.vector(node).unwrap_or_default());
        new.iter().take(PREFETCHED).for_each(fetch);
        for (at, &node) in new.iter().enumerate() {
            new.get(at + PREFETCHED).into_iter().for_each(fetch);
            if let Some(vector) = nodes.vector(node) {
                self.measured.push(Ranked::new(node, nodes.codec().distance(&self.query, vector)));
            }
        }
        let width = self.level_width();
        for at in first..self.measured.len() {
            self.admit(self.measured[at], width);
        }
        true
    }

    #[inline]
    fn admit(&mut self, node: Ranked, width: usize) {
        if node > self.bound(width) {
            self.deferred.push(node);
            return;
        }
        self.frontier.push(Reverse(node));
        if self.beam.len() < width {
            self.beam.push(node);
        } else if let Some(mut farthest) = self.beam.peek_mut() {
            *farthest = node;
        }
    }

    /// Every node that is measured is also on the next level, so none is measured again.
    fn descend(&mut self) {
        if self.level <= self.top_wanted {
            self.upper_beams.push(self.nearest());
        }
        self.level -= 1;
        self.refill_beam();
        let (near, far) = self.measured.split_at(self.beam.len());
        self.frontier.clear();
        self.frontier.extend(near.iter().copied().map(Reverse));
        self.deferred.clear();
        self.deferred.extend_from_slice(far);
    }

    /// Moves the nearest nodes to the front of `measured`, and makes them the beam.
    fn refill_beam(&mut self) {
        let width = self.level_width().min(self.measured.len());
        if width < self.measured.len() {
            self.measured.select_nth_unstable(width);
        }
        self.beam.clear();
        self.beam.extend(&self.measured[..width]);
    }
}
