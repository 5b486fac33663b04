//! Queries of an index, in steps.

use roaring::RoaringBitmap;

use super::{Graph, Index};
use crate::codec::Vector;
use crate::graph::{Nearest, Neighbor, Progress, Walk};

/// The width of a walk for a query that names none.
const DEFAULT_WIDTH: usize = 64;

/// What to search for.
#[derive(Clone, Debug)]
pub struct Query {
    /// A vector of the index's codec. With any other, nothing is found.
    pub vector: Vector,
    /// The most ids to return.
    pub limit: usize,
    /// The greatest distance to return.
    pub radius: Option<f32>,
    /// The only ids to return.
    pub filter: Option<RoaringBitmap>,
    /// HNSW's ef: a walk goes on until it has this many ids that pass the filter, or `limit`.
    pub width: usize,
    /// A walk also ends when it is beyond the radius by this share of it.
    pub epsilon: f32,
    /// Whether to measure all vectors that pass the filter, and not to use the graph.
    pub exact: bool,
}

impl Query {
    /// The `limit` nearest ids.
    pub fn nearest(vector: Vector, limit: usize) -> Self {
        let width = DEFAULT_WIDTH;
        Self { vector, limit, radius: None, filter: None, width, epsilon: 0.01, exact: false }
    }

    /// All ids up to a distance.
    pub fn within(vector: Vector, radius: f32) -> Self {
        Self { radius: Some(radius), ..Self::nearest(vector, usize::MAX) }
    }

    fn passes(&self, id: u32) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.contains(id))
    }

    fn first_width(&self) -> usize {
        if self.radius.is_some() { self.width.max(1) } else { self.width.max(self.limit) }
    }
}

/// A query in progress. It borrows nothing, so the index may change between its steps. An id that
/// changes meanwhile may be returned as it was, as it is, or not at all.
pub struct Search {
    query: Query,
    stage: Stage,
    found: Nearest,
    /// The ids that `found` was offered before any scan.
    offered: RoaringBitmap,
}

enum Stage {
    /// Measures the slots that were not in the graph at the start.
    Waiting(roaring::bitmap::IntoIter),
    Walking(Box<Walk>),
    /// Measures all ids from this one on.
    Scanning(u32),
    Done,
}

impl Search {
    /// Begins a search. It scans if that is cheaper than a walk, as when few ids pass the filter.
    pub fn new(index: &Index, query: Query) -> Self {
        let stage = match &index.graph {
            _ if query.limit == 0 || query.vector.len() != index.codec.words() => Stage::Done,
            Some(graph) if !query.exact && is_walk_cheaper(index, graph, &query) => {
                Stage::Waiting(graph.waiting.clone().into_iter())
            }
            _ => Stage::Scanning(0),
        };
        Self { found: Nearest::new(query.limit), query, stage, offered: RoaringBitmap::new() }
    }

    /// Goes on for about `work` distances, and returns whether the search is done.
    pub fn advance(&mut self, index: &Index, work: usize) -> bool {
        let work = work.max(1);
        self.stage = match (std::mem::replace(&mut self.stage, Stage::Done), &index.graph) {
            (Stage::Waiting(slots), Some(graph)) => self.measure_waiting(index, graph, slots, work),
            (Stage::Walking(walk), Some(graph)) => self.walk(index, graph, walk, work),
            (Stage::Scanning(from), _) => self.scan(index, from, work),
            _ => Stage::Done,
        };
        matches!(self.stage, Stage::Done)
    }

    /// What was found so far, nearest first. Of equal distances, the lower id is first.
    pub fn finish(self) -> Vec<Neighbor> {
        self.found.into_sorted()
    }

    fn measure_waiting(
        &mut self,
        index: &Index,
        graph: &Graph,
        mut slots: roaring::bitmap::IntoIter,
        work: usize,
    ) -> Stage {
        for id in slots.by_ref().take(work).filter_map(|slot| index.slots.owner(slot)) {
            if self.query.passes(id) && self.offered.insert(id) {
                offer(&mut self.found, index, &self.query, id);
            }
        }
        if slots.len() > 0 {
            return Stage::Waiting(slots);
        }
        let Some(entry) = graph.entry else { return Stage::Done };
        let walk = Walk::new(self.query.vector.clone(), entry, self.query.first_width());
        self.walk(index, graph, Box::new(walk), work)
    }

    fn walk(&mut self, index: &Index, graph: &Graph, mut walk: Box<Walk>, work: usize) -> Stage {
        if walk.advance(&index.nodes(graph), work) != Progress::Done {
            return Stage::Walking(walk);
        }
        let beam = walk.nearest();
        let owners = beam.iter().filter_map(|node| index.slots.owner(node.id));
        let passing: Vec<u32> = owners.filter(|&id| self.query.passes(id)).collect();
        let is_enough = self.is_beyond_radius(&beam) || self.has_enough(&passing, beam.len());
        if !is_enough && !walk.is_exhausted() && walk.measured() < scan_cost(index, &self.query) {
            walk.widen();
            return Stage::Walking(walk);
        }
        if !is_enough {
            return Stage::Scanning(0);
        }
        let mut wanted = self.query.limit;
        for id in passing {
            if self.offered.insert(id) {
                offer(&mut self.found, index, &self.query, id);
                wanted -= 1;
            }
            if wanted == 0 {
                break;
            }
        }
        Stage::Done
    }

    fn is_beyond_radius(&self, beam: &[Neighbor]) -> bool {
        let Some(radius) = self.query.radius else { return false };
        // Only the nearer half counts: a walk misses many nodes at the edge of its beam.
        let middle = beam.get(beam.len() / 2);
        middle.is_some_and(|node| node.distance > radius + radius.abs() * self.query.epsilon)
    }

    fn has_enough(&self, passing: &[u32], beam: usize) -> bool {
        // A few removed nodes in the beam are no reason to double it.
        let is_wide = passing.len() >= self.query.width.min(beam) * 3 / 4;
        let mut distinct = passing.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        is_wide && distinct.len() >= self.query.limit
    }

    fn scan(&mut self, index: &Index, from: u32, work: usize) -> Stage {
        let limit = index.slots.id_limit();
        let mut ids: Box<dyn Iterator<Item = u32>> = match &self.query.filter {
            Some(filter) => Box::new(filter.range(from.min(limit)..limit)),
            None => Box::new(from..limit),
        };
        for id in ids.by_ref().take(work).filter(|&id| !self.offered.contains(id)) {
            offer(&mut self.found, index, &self.query, id);
        }
        ids.next().map_or(Stage::Done, Stage::Scanning)
    }
}

#[inline]
fn offer(found: &mut Nearest, index: &Index, query: &Query, id: u32) {
    if let Some(distance) = index.distance(id, &query.vector)
        && query.radius.is_none_or(|radius| distance <= radius)
    {
        found.offer(Neighbor { id, distance });
    }
}

/// The distances that a scan computes, about.
fn scan_cost(index: &Index, query: &Query) -> usize {
    query.filter.as_ref().map_or(usize::MAX, |filter| filter.len() as usize).min(index.len())
}

fn is_walk_cheaper(index: &Index, graph: &Graph, query: &Query) -> bool {
    let scan = scan_cost(index, query) as f64;
    let passing_share = scan / index.len() as f64;
    let walk = query.first_width() as f64 * graph.shape.degree() as f64 / passing_share;
    walk + (graph.waiting.len() as f64) < scan
}
