//! [`Index`]: vectors under the caller's ids, in arrays that can spill.

mod file;
mod lists;
mod search;
mod slots;
mod upkeep;

use std::io;
use std::sync::Arc;

use ferrokit_spill::Budget;
use roaring::RoaringBitmap;

pub use self::file::Saving;
use self::lists::Lists;
pub use self::search::{Query, Search};
use self::slots::Slots;
pub use self::upkeep::Plan;
use crate::codec::{Codec, Vector};
use crate::graph::{Entry, Neighbor, Nodes, Shape};

/// No slot, block or id.
const NONE: u32 = u32::MAX;

/// How an index searches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// It measures every vector.
    Flat,
    /// It walks a graph, and may miss some of the nearest vectors.
    Hnsw(Shape),
}

/// Vectors under ids. An id may have several, and its distance is that of the nearest.
///
/// [`insert`](Self::insert) and [`remove`](Self::remove) are cheap, and a search sees them at
/// once. They leave the work on the graph to [`plan`](Self::plan) and [`apply`](Self::apply).
#[derive(Debug)]
pub struct Index {
    codec: Codec,
    slots: Slots,
    graph: Option<Graph>,
    /// Each [`Saving`] has a clone.
    savings: Arc<()>,
}

/// Its nodes are slots.
#[derive(Debug)]
struct Graph {
    shape: Shape,
    lists: Lists,
    entry: Option<Entry>,
    /// The slots that are not yet in the graph.
    waiting: RoaringBitmap,
    /// The slots that are still in the graph, but have no id any more.
    removed: RoaringBitmap,
    /// Counts the changes of the lists.
    version: u64,
}

impl Index {
    /// An empty index, whose arrays count against a budget.
    pub fn new(codec: Codec, algorithm: Algorithm, budget: &Budget) -> Self {
        let graph = match algorithm {
            Algorithm::Flat => None,
            Algorithm::Hnsw(shape) => Some(Graph {
                shape,
                lists: Lists::new(shape, budget),
                entry: None,
                waiting: RoaringBitmap::new(),
                removed: RoaringBitmap::new(),
                version: 0,
            }),
        };
        Self { codec, slots: Slots::new(codec.words(), budget), graph, savings: Arc::new(()) }
    }

    /// The codec of its vectors and queries.
    pub fn codec(&self) -> &Codec {
        &self.codec
    }

    /// How it searches.
    pub fn algorithm(&self) -> Algorithm {
        self.graph.as_ref().map_or(Algorithm::Flat, |graph| Algorithm::Hnsw(graph.shape))
    }

    /// The number of vectors.
    pub fn len(&self) -> usize {
        self.slots.owned()
    }

    /// Whether it has no vectors.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes of its arrays, in memory or in files.
    pub fn allocated_bytes(&self) -> usize {
        let lists = self.graph.as_ref().map_or(0, |graph| graph.lists.allocated_bytes());
        self.slots.allocated_bytes() + lists
    }

    /// Whether an id has a vector.
    pub fn contains(&self, id: u32) -> bool {
        self.slots.of(id).next().is_some()
    }

    /// The distance of an id's nearest vector from a query.
    #[inline]
    pub fn distance(&self, id: u32, query: &Vector) -> Option<f32> {
        let distance = |slot| Some(self.codec.distance(query, self.slots.vector(slot)?));
        self.slots.of(id).filter_map(distance).reduce(f32::min)
    }

    /// Adds a vector to those of an id. Ids should be dense: each up to the highest takes 4 bytes.
    ///
    /// # Errors
    /// An array cannot grow; the vector is of another codec. The index is then unchanged.
    pub fn insert(&mut self, id: u32, vector: &Vector) -> io::Result<()> {
        if vector.len() != self.codec.words() || id == NONE {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let slot = self.slots.insert(id, vector)?;
        if let Some(graph) = &mut self.graph {
            graph.waiting.insert(slot);
        }
        Ok(())
    }

    /// Removes all vectors of an id, and returns whether it had any.
    pub fn remove(&mut self, id: u32) -> bool {
        let existed = self.contains(id);
        while let Some(slot) = self.slots.disown_one(id) {
            if let Some(graph) = &mut self.graph
                && !graph.waiting.remove(slot)
            {
                graph.removed.insert(slot);
            } else {
                self.slots.free(slot);
            }
        }
        if existed && self.is_empty() && !self.is_being_saved() {
            self.clear();
        }
        existed
    }

    /// Runs a whole [`Search`]. The nearest come first.
    pub fn search(&self, query: Query) -> Vec<Neighbor> {
        let mut search = Search::new(self, query);
        while !search.advance(self, usize::MAX) {}
        search.finish()
    }

    /// Lets its arrays follow a changed budget; see [`ferrokit_spill::Array::rebalance`].
    pub fn rebalance(&mut self) -> io::Result<()> {
        self.slots.rebalance()?;
        self.graph.as_mut().map_or(Ok(()), |graph| graph.lists.rebalance())
    }

    fn is_being_saved(&self) -> bool {
        Arc::strong_count(&self.savings) > 1
    }

    fn clear(&mut self) {
        let mut empty = Self::new(self.codec, self.algorithm(), self.slots.budget());
        if let (Some(new), Some(old)) = (&mut empty.graph, &self.graph) {
            new.version = old.version + 1;
        }
        *self = empty;
    }

    fn nodes<'i>(&'i self, graph: &'i Graph) -> IndexNodes<'i> {
        IndexNodes { codec: self.codec, vectors: self.slots.vectors(), lists: &graph.lists }
    }
}

struct IndexNodes<'i> {
    codec: Codec,
    vectors: &'i [u64],
    lists: &'i Lists,
}

impl Nodes for IndexNodes<'_> {
    #[inline]
    fn codec(&self) -> &Codec {
        &self.codec
    }

    #[inline]
    fn vector(&self, node: u32) -> Option<&[u64]> {
        let start = node as usize * self.codec.words();
        self.vectors.get(start..start + self.codec.words())
    }

    #[inline]
    fn links(&self, node: u32, level: usize) -> Option<&[u32]> {
        self.lists.get(node, level)
    }

    #[inline]
    fn prefetch_links(&self, node: u32, _level: usize) {
        self.lists.prefetch(node);
    }
}
