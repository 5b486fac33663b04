//! VSIM.

use std::collections::HashSet;

use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, Result};
use ferrokit_vectors::graph::{Nearest, Nodes, Walk};
use ferrokit_vectors::{Neighbor, Vector};

use super::{MAX_WIDTH, widened};
use crate::filter::Filter;
use crate::projection::project;
use crate::refusals::{
    self, INVALID_EPSILON, INVALID_VECTOR, INVALID_WIDTH, damaged, dimension_mismatch,
    projection_mismatch,
};
use crate::session::{Address, IfAhead, Session, View};
use crate::stored::{Header, Record, VectorSetType, node_of};

/// By default, a filter that one in this many elements passes still gets its count.
const DEFAULT_EFFORT_PER_MATCH: usize = 1000;
/// The nodes whose attributes or names one step reads.
const NODES_PER_STEP: usize = 256;

/// What the elements should be similar to.
#[derive(Clone, Copy, Debug)]
pub enum Probe<'a> {
    /// A vector. If the set has a projection, it may have the dimensions from before or after it.
    Vector(&'a [f32]),
    /// The vector of the element with this name.
    Element(&'a [u8]),
}

/// How to search for [`similar`] elements.
#[derive(Clone, Copy, Debug)]
pub struct SearchOptions<'a> {
    /// COUNT: the most matches. The default is 10.
    pub count: usize,
    /// EF: the candidates that the search keeps. More give a better recall. The default is 100.
    pub width: usize,
    /// EPSILON: omits matches whose score is below one minus this.
    pub epsilon: Option<f64>,
    /// FILTER: omits elements whose attributes do not pass.
    pub filter: Option<&'a Filter>,
    /// FILTER-EF: the most candidates that the filter is tried on. The default is 1,000 `count`.
    pub effort: Option<usize>,
    /// TRUTH: compares with every element.
    pub exact: bool,
    /// WITHATTRIBS: returns the attributes.
    pub with_attributes: bool,
}

impl Default for SearchOptions<'_> {
    fn default() -> Self {
        Self {
            count: 10,
            width: 100,
            epsilon: None,
            filter: None,
            effort: None,
            exact: false,
            with_attributes: false,
        }
    }
}

/// An element that was found.
#[derive(Clone, Debug, PartialEq)]
pub struct Match {
    /// Its name.
    pub name: Vec<u8>,
    /// From 0 for the opposite direction to 1 for the same: half of one plus the cosine.
    pub score: f64,
    /// Its attributes, if it has any and they were asked for.
    pub attributes: Option<Vec<u8>>,
}

/// VSIM: the most similar elements, the best first. `None` if the key is absent.
///
/// # Errors
/// The probe names no element, or its vector does not fit the set; an option is out of range.
pub async fn similar(
    db: &mut Db<'_>,
    key: &[u8],
    probe: Probe<'_>,
    options: SearchOptions<'_>,
) -> Result<Option<Vec<Match>>> {
    if !(1..=MAX_WIDTH).contains(&options.width) {
        return Err(INVALID_WIDTH);
    }
    if options.epsilon.is_some_and(|epsilon| epsilon.is_nan() || epsilon <= 0.0) {
        return Err(INVALID_EPSILON);
    }
    let address = Address::new(db, key);
    let mut value = db.read_value::<VectorSetType>(key).await?;
    let Some(header) = Header::read(&value)? else { return Ok(None) };
    let kept_nodes = options.width.max(options.count).min(value.tree_len());
    let _memory = Holding::of(bytes_of_walk(kept_nodes))?;
    let mut session = Session::open(address, &mut value, header, IfAhead::Leave).await?;
    let query = query_of(&mut session, &mut value, probe).await?;
    let mut search = Search { session: &mut session, value: &mut value, query, options };
    let found = search.run().await?;
    let matches = describe(&mut session, &mut value, &found, options.with_attributes).await?;
    session.close();
    Ok(Some(matches))
}

/// A walk has seen a few times as many nodes as it keeps, and has each in a set and a heap.
pub(super) const fn bytes_of_walk(kept_nodes: usize) -> usize {
    kept_nodes * 64
}

async fn query_of(
    session: &mut Session<'_>,
    value: &mut ValueReader<'_>,
    probe: Probe<'_>,
) -> Result<Vector> {
    let vector = match probe {
        Probe::Vector(vector) => vector,
        Probe::Element(name) => {
            let node = node_of(value, name).await?;
            let node = node.ok_or(refusals::NO_SUCH_ELEMENT)?;
            let vector = session.look(value, |view| view.vector(node).map(Vector::from)).await?;
            return vector.ok_or_else(damaged);
        }
    };
    let codec = &session.header.codec;
    let numbers = match session.header.input_dimensions {
        Some(input) if vector.len() == input => {
            project(value, &session.header, widened(vector)).await?
        }
        _ if vector.len() == codec.dimensions() => widened(vector),
        Some(input) => return Err(projection_mismatch(vector.len(), input)),
        None => return Err(dimension_mismatch(vector.len(), codec.dimensions())),
    };
    codec.encode_numbers(&numbers).map_err(|_| INVALID_VECTOR)
}

/// Looks up the names of nodes.
pub(super) async fn describe(
    session: &mut Session<'_>,
    value: &mut ValueReader<'_>,
    nodes: &[Neighbor],
    with_attributes: bool,
) -> Result<Vec<Match>> {
    let mut memory = Holding::of(nodes.len() * size_of::<Match>())?;
    let mut matches = Vec::with_capacity(nodes.len());
    for (step, nodes) in nodes.chunks(NODES_PER_STEP).enumerate() {
        if step > 0 {
            session.rest().await;
        }
        let label = |view: &View<'_>, node: &Neighbor| {
            let attributes = view.attributes(node.id).filter(|_| with_attributes).cloned();
            Some((*node, view.name(node.id)?.to_vec(), attributes))
        };
        let labels = |view: &View<'_>| {
            view.prefetch_labels(nodes);
            nodes.iter().filter_map(|it| label(view, it)).collect()
        };
        let labels: Vec<_> = session.look(value, labels).await?;
        for (node, name, attributes) in labels {
            let attributes = match attributes {
                Some(attributes) => attributes.read(value, node.id).await?,
                None => None,
            };
            memory.add(name.len() + attributes.as_ref().map_or(0, Vec::len))?;
            matches.push(Match { name, score: 1.0 - f64::from(node.distance) / 2.0, attributes });
        }
    }
    Ok(matches)
}

struct Search<'s, 'a, 'v> {
    session: &'s mut Session<'a>,
    value: &'s mut ValueReader<'v>,
    query: Vector,
    options: SearchOptions<'s>,
}

impl Search<'_, '_, '_> {
    async fn run(&mut self) -> Result<Vec<Neighbor>> {
        let SearchOptions { count, width, .. } = self.options;
        let len = self.value.tree_len();
        // With an epsilon, the count is often only an upper bound.
        let width = if self.options.epsilon.is_some() { width } else { width.max(count) };
        let is_scan_cheaper = self.session.header.node_limit as usize <= width;
        if self.options.exact || (is_scan_cheaper && len <= self.effort()) {
            return self.scan().await;
        }
        match self.walk(width.min(len)).await? {
            Some(found) => Ok(found),
            None => self.scan().await,
        }
    }

    fn effort(&self) -> usize {
        let default = self.options.count.saturating_mul(DEFAULT_EFFORT_PER_MATCH);
        self.options.filter.map_or(usize::MAX, |_| self.options.effort.unwrap_or(default))
    }

    fn is_near_enough(&self, node: &Neighbor) -> bool {
        self.options.epsilon.is_none_or(|epsilon| f64::from(node.distance) / 2.0 <= epsilon)
    }

    /// Widens a walk until enough nodes have passed. `None` if it has found too few because it
    /// cannot reach the others.
    async fn walk(&mut self, width: usize) -> Result<Option<Vec<Neighbor>>> {
        let entry = self.session.header.entry.ok_or_else(damaged)?;
        let mut walk = Walk::new(self.query.clone(), entry, width);
        let mut found = Nearest::new(self.options.count);
        let mut tried = HashSet::new();
        let mut passed = 0;
        loop {
            self.session.walk(self.value, &mut walk).await?;
            let mut beam = walk.nearest();
            // Only the nearer half counts: a walk misses many nodes at the edge of its beam.
            let is_beyond = beam.get(beam.len() / 2).is_some_and(|it| !self.is_near_enough(it));
            beam.retain(|node| self.is_near_enough(node));
            let is_enough = if self.options.filter.is_some() {
                beam.retain(|node| !tried.contains(&node.id));
                beam.truncate(self.effort() - tried.len());
                tried.extend(beam.iter().map(|node| node.id));
                passed += self.offer(&beam, &mut found).await?;
                // A wide beam is little use if only a few nodes in it count.
                (found.is_full() && passed >= width / 2) || tried.len() >= self.effort()
            } else {
                beam.len() >= self.options.count
            };
            if is_enough || is_beyond || walk.is_exhausted() {
                if !is_enough && !is_beyond && walk.measured() < self.value.tree_len() {
                    return Ok(None);
                }
                beam.truncate(self.options.count);
                return Ok(Some(self.options.filter.map_or(beam, |_| found.into_sorted())));
            }
            walk.widen();
        }
    }

    async fn scan(&mut self) -> Result<Vec<Neighbor>> {
        let mut found = Nearest::new(self.options.count);
        let limit = self.session.header.node_limit;
        let step = self.session.distances_per_step().min(NODES_PER_STEP);
        for first in (0..limit).step_by(step) {
            let query = &self.query;
            let measure = |view: &View<'_>, id| {
                Some(Neighbor { id, distance: view.codec().distance(query, view.vector(id)?) })
            };
            let nodes = |view: &View<'_>| {
                (first..limit).take(step).filter_map(|id| measure(view, id)).collect()
            };
            let mut nodes: Vec<_> = self.session.look(self.value, nodes).await?;
            nodes.retain(|node| self.is_near_enough(node) && found.would_keep(*node));
            self.offer(&nodes, &mut found).await?;
            self.session.rest().await;
        }
        Ok(found.into_sorted())
    }

    /// Offers the nodes that pass the filter, and returns their number.
    async fn offer(&mut self, nodes: &[Neighbor], found: &mut Nearest) -> Result<usize> {
        let Some(filter) = self.options.filter else {
            nodes.iter().for_each(|&node| found.offer(node));
            return Ok(nodes.len());
        };
        let mut passed = 0;
        for nodes in nodes.chunks((NODES_PER_STEP / filter.weight()).max(1)) {
            let judge = |view: &View<'_>| -> Vec<Option<bool>> {
                view.prefetch_labels(nodes);
                let texts = nodes.iter().map(|node| view.attributes(node.id)?.short());
                texts.map(|text| Some(filter.accepts(text?))).collect()
            };
            for (&node, verdict) in nodes.iter().zip(self.session.look(self.value, judge).await?) {
                let passes = match verdict {
                    Some(passes) => passes,
                    None => filter.accepts(Record::Attributes.get(self.value, node.id).await?),
                };
                if passes {
                    found.offer(node);
                    passed += 1;
                }
            }
            self.session.rest().await;
        }
        Ok(passed)
    }
}
