//! The search for a cheap order in which to bind the nodes and links of a shape.
//!
//! Each possible first move is completed greedily, and the cheapest whole order wins.

use ferrokit_primitives::sort;

use super::access::{Access, Element, SEEK_COST};
use super::assumptions::COUNT_MIN;
use super::formula::Slot;
use super::pattern::{Link, Shape};
use crate::syntax::tree::Direction;
use crate::{Graph, Result};

/// The number of first moves that are tried, times the elements of the shape, is at most this.
const EFFORT_MAX: usize = 256;

/// The cost of testing one row.
const FILTER_COST: f64 = 2.0;

/// An access that finds at most so many is worth trying although an edge could be followed.
const UNIQUE_ROWS_MAX: f64 = 1.5;

#[derive(Clone, Copy)]
pub(super) enum Move<'a> {
    Find(&'a Access),
    /// A link, and the end from which it is followed.
    Follow(usize, usize),
}

/// The beginning of an order.
#[derive(Clone)]
pub(super) struct Order<'a> {
    pub(super) moves: Vec<Move<'a>>,
    pub(super) rows: f64,
    cost: f64,
    /// For each slot of the shape.
    is_bound: Vec<bool>,
}

pub(super) struct Search<'a> {
    shape: &'a Shape<'a>,
    accesses: &'a [Access],
    /// For each slot of the shape, the predicates that read it.
    readers: Vec<Vec<usize>>,
}

/// A move with its cost, and the rows after it.
struct Estimate<'a> {
    step: Move<'a>,
    cost: f64,
    rows: f64,
}

impl<'a> Search<'a> {
    pub(super) fn new(shape: &'a Shape<'a>, accesses: &'a [Access]) -> Self {
        let mut readers = vec![Vec::new(); shape.slot_count];
        for (index, predicate) in shape.predicates.iter().enumerate() {
            for own in predicate.inputs.iter().filter_map(|it| it.checked_sub(shape.first_slot)) {
                readers[own].push(index);
            }
        }
        Self { shape, accesses, readers }
    }

    /// It binds all but the links of shortest paths.
    pub(super) fn best(&self, graph: &mut dyn Graph, rows: f64) -> Result<Order<'a>> {
        let is_bound = vec![false; self.shape.slot_count];
        let empty = Order { moves: Vec::new(), rows, cost: 0.0, is_bound };
        let mut firsts = self.options(&empty);
        sort::by(&mut firsts, Estimate::compare);
        firsts.truncate(1 + EFFORT_MAX / (1 + self.shape.slot_count));
        let mut best: Option<Order<'_>> = None;
        for first in firsts {
            let mut order = empty.clone();
            let mut next = Some(first);
            while let Some(estimate) = next {
                graph.work(
                    self.accesses.len() + self.shape.links.len() + self.shape.predicates.len(),
                )?;
                self.apply(&mut order, &estimate);
                next = self.options(&order).into_iter().min_by(Estimate::compare);
            }
            // Of two equal orders, rounding must not pick the later one.
            if best.as_ref().is_none_or(|best| order.cost < best.cost * 0.999) {
                best = Some(order);
            }
        }
        Ok(best.unwrap_or(empty))
    }

    fn apply(&self, order: &mut Order<'a>, estimate: &Estimate<'a>) {
        for slot in self.slots_of(estimate.step) {
            if let Some(own) = slot.checked_sub(self.shape.first_slot) {
                order.is_bound[own] = true;
            }
        }
        order.moves.push(estimate.step);
        order.cost += estimate.cost;
        order.rows = estimate.rows.clamp(0.01, 1e30);
    }

    fn is_bound(&self, order: &Order<'_>, slot: Slot) -> bool {
        slot.checked_sub(self.shape.first_slot).is_none_or(|own| order.is_bound[own])
    }

    /// The slots that are bound after a move. The first is that of its own element.
    fn slots_of(&self, step: Move<'_>) -> [Slot; 3] {
        let nodes = &self.shape.nodes;
        match step {
            Move::Find(Access { element: Element::Node(node), .. }) => [nodes[*node].slot; 3],
            Move::Find(&Access { element: Element::Link(link), .. }) | Move::Follow(link, _) => {
                let link = &self.shape.links[link];
                [link.slot, nodes[link.ends[0]].slot, nodes[link.ends[1]].slot]
            }
        }
    }

    fn options(&self, order: &Order<'_>) -> Vec<Estimate<'a>> {
        let ready: Vec<_> = self.accesses.iter().filter(|it| self.is_ready(order, it)).collect();
        let is_sought = self.sought_nodes(&ready);
        let mut options = Vec::new();
        for (index, link) in self.shape.links.iter().enumerate() {
            if link.shortest.is_none()
                && !self.is_bound(order, link.slot)
                && let Some(from) = link.ends.iter().position(|end| self.has_node(order, *end))
                && !(link.is_single() && is_sought[link.ends[1 - from]])
            {
                options.push(self.follow(order, index, from));
            }
        }
        let can_follow = !options.is_empty();
        for access in ready.into_iter().filter(|it| is_unique(it) || !can_follow) {
            options.push(self.find(order, access));
        }
        options
    }

    fn is_ready(&self, order: &Order<'_>, access: &Access) -> bool {
        !self.is_bound(order, self.slots_of(Move::Find(access))[0])
            && access.inputs.iter().all(|slot| self.is_bound(order, *slot))
    }

    /// For each node, whether one seek finds it. No edge is followed to such a node, because the
    /// average degree hides hubs. An index of few nodes may only seem to be unique.
    fn sought_nodes(&self, ready: &[&Access]) -> Vec<bool> {
        let mut is_sought = vec![false; self.shape.nodes.len()];
        for access in ready.iter().filter(|it| is_unique(it)) {
            if let Element::Node(node) = access.element {
                is_sought[node] = self.shape.candidates(node) > COUNT_MIN as f64;
            }
        }
        is_sought
    }

    fn has_node(&self, order: &Order<'_>, node: usize) -> bool {
        self.is_bound(order, self.shape.nodes[node].slot)
    }

    /// The share of the ends of edges that a node of the shape accepts. A label may go with the type
    /// of an edge or be independent of it, so this takes the geometric mean of the two.
    fn share(&self, order: &Order<'_>, node: usize) -> f64 {
        let candidates = self.shape.candidates(node);
        let share = (candidates / self.shape.node_count).sqrt();
        if self.has_node(order, node) { share / candidates } else { share }
    }

    fn find(&self, order: &Order<'_>, access: &'a Access) -> Estimate<'a> {
        let mut rows = order.rows * access.rows;
        let mut cost = order.rows.max(1.0) * access.cost;
        cost += access.join.as_ref().map_or(0.0, |join| join.build_cost);
        if let Element::Link(link) = access.element {
            let link = &self.shape.links[link];
            rows *= directions(link);
            cost *= directions(link);
            for end in link.ends {
                cost += rows * self.label_cost(end);
                rows *= self.share(order, end);
            }
        }
        self.filtered(order, Estimate { step: Move::Find(access), cost, rows }, &access.solves)
    }

    fn follow(&self, order: &Order<'_>, index: usize, from: usize) -> Estimate<'a> {
        let link = &self.shape.links[index];
        let to = link.ends[1 - from];
        let degree = link.count * directions(link) * self.share(order, link.ends[from]);
        let paths = match link.pattern.length {
            None => degree,
            Some((_, most)) => {
                // Only the first hop begins at a node with the labels.
                let later_degree = link.count * directions(link) / self.shape.node_count;
                let later_hops = most.unwrap_or(u32::MAX).clamp(1, 5) - 1;
                degree.max(2.0) * later_degree.max(2.0).powi(later_hops as i32)
            }
        };
        let rows = order.rows * paths * self.share(order, to);
        let listing = match self.has_node(order, to) {
            true if link.is_single() => 0.0,
            true => paths,
            false => paths * (1.0 + self.label_cost(to)),
        };
        let cost = order.rows * (SEEK_COST * directions(link) + listing);
        self.filtered(order, Estimate { step: Move::Follow(index, from), cost, rows }, &[])
    }

    fn label_cost(&self, node: usize) -> f64 {
        if self.shape.candidates(node) < self.shape.node_count { 1.0 } else { 0.0 }
    }

    /// Adds the predicates that can be tested after a move.
    fn filtered(&self, order: &Order<'_>, mut it: Estimate<'a>, solved: &[usize]) -> Estimate<'a> {
        let slots = self.slots_of(it.step);
        let new = slots.iter().filter(|slot| !self.is_bound(order, **slot));
        let mut readers: Vec<_> =
            new.flat_map(|slot| &self.readers[slot - self.shape.first_slot]).copied().collect();
        sort::ascending(&mut readers);
        readers.dedup();
        for index in readers.into_iter().filter(|index| !solved.contains(index)) {
            let predicate = &self.shape.predicates[index];
            if predicate.inputs.iter().all(|it| slots.contains(it) || self.is_bound(order, *it)) {
                it.cost += it.rows * FILTER_COST;
                it.rows *= predicate.selectivity();
            }
        }
        it
    }
}

impl Estimate<'_> {
    /// Each row that a move leaves costs at least a seek in the next.
    fn compare(&self, other: &Self) -> std::cmp::Ordering {
        (self.cost + self.rows * SEEK_COST).total_cmp(&(other.cost + other.rows * SEEK_COST))
    }
}

fn is_unique(access: &Access) -> bool {
    access.join.is_none() && access.rows <= UNIQUE_ROWS_MAX
}

fn directions(link: &Link<'_>) -> f64 {
    if link.pattern.direction == Direction::Either { 2.0 } else { 1.0 }
}
