//! The beam search of HNSW, in steps.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::neighbor::{Neighbor, Ranked};
use super::visited::Visited;
use super::{Entry, Nodes, prefetch};
use crate::codec::Vector;

/// How many vectors are on their way from memory while one is measured.
const PREFETCHED: usize = 8;
/// With the usual width of one on the upper levels, a walk often ends in the wrong one of many
/// distant clusters.
const MIN_UPPER_WIDTH: usize = 6;
const MAX_UPPER_WIDTH: usize = 32;
/// A walk mostly waits for memory. So a step expands nodes until it has this many new vectors,
/// whose loads overlap.
const MIN_BATCH: usize = 12;
const MAX_EXPANDED: usize = 8;

/// Nodes to measure, with their vectors.
type Batch<'n> = Vec<(u32, &'n [u64])>;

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
    /// The nodes that the current step has taken from the frontier.
    expanded: Vec<Reverse<Ranked>>,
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
            expanded: Vec::with_capacity(MAX_EXPANDED),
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
        let mut batch = Vec::with_capacity(64);
        if let Some(start) = self.start {
            self.visited.extend(&[start]);
            if !self.measure(nodes, 0, &mut batch) {
                self.visited.truncate(0);
                return Progress::Blocked;
            }
            self.start = None;
        }
        let mut done = 0;
        loop {
            if self.next_in_beam().is_none() {
                if self.level == 0 {
                    return Progress::Done;
                }
                self.descend(nodes);
            } else if done >= work.max(1) {
                return Progress::Paused;
            } else if self.expand(nodes, &mut batch) {
                done += 1 + batch.len();
            } else {
                return Progress::Blocked;
            }
        }
    }

    /// The beam, nearest first.
    pub fn nearest(&self) -> Vec<Neighbor> {
        Ranked::nearest_first(self.beam.as_slice().to_vec())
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

    #[inline]
    fn level_width(&self) -> usize {
        if self.level <= self.top_wanted {
            return self.width;
        }
        (self.width / 24).clamp(MIN_UPPER_WIDTH, MAX_UPPER_WIDTH)
    }

    /// A node must be at least as near as this to be in the beam.
    #[inline]
    fn bound(&self, width: usize) -> Ranked {
        self.beam.peek().copied().filter(|_| self.beam.len() >= width).unwrap_or(Ranked::FARTHEST)
    }

    #[inline]
    fn next_in_beam(&self) -> Option<Ranked> {
        let &Reverse(next) = self.frontier.peek()?;
        (next <= self.bound(self.level_width())).then_some(next)
    }

    /// Follows the links of the first nodes of the frontier. If it is blocked, it changes nothing
    /// and returns false.
    fn expand<'n>(&mut self, nodes: &'n impl Nodes, batch: &mut Batch<'n>) -> bool {
        let known = self.visited.len();
        let mut is_ready = true;
        self.expanded.clear();
        while let Some(next) = self.next_in_beam()
            && self.visited.len() - known < MIN_BATCH
            && self.expanded.len() < MAX_EXPANDED
        {
            self.expanded.extend(self.frontier.pop());
            match nodes.links(next.id(), self.level) {
                Some(links) => self.visited.extend(links),
                None => is_ready &= nodes.is_ready(next.id()),
            }
        }
        if is_ready && self.measure(nodes, known, batch) {
            return true;
        }
        self.visited.truncate(known);
        self.frontier.extend(&self.expanded);
        false
    }

    /// Measures the nodes that were visited since there were `known`: all, or none if one is not
    /// ready.
    fn measure<'n>(&mut self, nodes: &'n impl Nodes, known: usize, batch: &mut Batch<'n>) -> bool {
        let mut is_ready = true;
        batch.clear();
        for &node in self.visited.since(known) {
            match nodes.vector(node) {
                Some(vector) => batch.push((node, vector)),
                // It goes on, so that the caller can load all that are missing together.
                None => is_ready &= nodes.is_ready(node),
            }
        }
        if !is_ready {
            return false;
        }
        let codec = *nodes.codec();
        let width = self.level_width();
        batch.iter().take(PREFETCHED).for_each(|(_, vector)| prefetch(vector));
        for (at, &(node, vector)) in batch.iter().enumerate() {
            if let Some((_, later)) = batch.get(at + PREFETCHED) {
                prefetch(later);
            }
            let ranked = Ranked::new(node, codec.distance(&self.query, vector));
            self.measured.push(ranked);
            if ranked > self.bound(width) {
                self.deferred.push(ranked);
            } else {
                nodes.prefetch_links(node, self.level);
                self.admit(ranked, width);
            }
        }
        true
    }

    #[inline]
    fn admit(&mut self, node: Ranked, width: usize) {
        self.frontier.push(Reverse(node));
        if self.beam.len() < width {
            self.beam.push(node);
        } else if let Some(mut farthest) = self.beam.peek_mut() {
            *farthest = node;
        }
    }

    /// Every node that is measured is also on the next level, so none is measured again.
    fn descend(&mut self, nodes: &impl Nodes) {
        if self.level <= self.top_wanted {
            self.upper_beams.push(self.nearest());
        }
        self.level -= 1;
        self.refill_beam();
        let (near, far) = self.measured.split_at(self.beam.len());
        near.iter().for_each(|node| nodes.prefetch_links(node.id(), self.level));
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
