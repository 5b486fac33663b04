//! The algorithms of HNSW, on nodes that the caller stores.
//!
//! A link goes both ways, so a node knows all that point to it, and can be taken out. The
//! algorithms only read: a [`Walk`] finds near nodes, and [`link`] and [`unlink`] return the lists
//! that the caller must change. None of them trusts the graph. A link that leads nowhere or only
//! one way costs recall, and nothing else.

mod draft;
mod link;
mod neighbor;
mod unlink;
mod visited;
mod walk;

pub use self::draft::ChangedList;
pub use self::link::{Linking, link};
pub use self::neighbor::{Nearest, Neighbor};
pub use self::unlink::{successor, unlink};
pub use self::walk::{Progress, Walk};
use crate::codec::Codec;
pub use crate::simd::prefetch;

/// The highest level of a node. The lowest is 0.
pub const MAX_LEVEL: usize = 15;

/// The nodes of a graph, by small numbers.
pub trait Nodes {
    /// The codec of all vectors.
    fn codec(&self) -> &Codec;

    /// The vector of a node, or `None` if there is no such node.
    fn vector(&self, node: u32) -> Option<&[u64]>;

    /// The links of a node, or `None` if there is no such node on that level.
    fn links(&self, node: u32, level: usize) -> Option<&[u32]>;

    /// Says that the links of a node will soon be read. It should not wait for memory.
    fn prefetch_links(&self, node: u32, level: usize);

    /// Whether a node is at hand or known to be absent. If not, a walk stops, so that its caller
    /// can load it.
    fn is_ready(&self, _node: u32) -> bool {
        true
    }
}

/// The node at which walks begin. No other has a higher level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its number.
    pub node: u32,
    /// Its highest level.
    pub level: usize,
}

/// The parameters of a graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    degree: usize,
    build_width: usize,
}

impl Shape {
    /// The highest `degree`.
    pub const MAX_DEGREE: usize = 4096;

    /// `degree` is HNSW's M, and is brought into the range from 2 to [`Self::MAX_DEGREE`].
    /// `build_width` is its efConstruction, and is at least the degree.
    pub fn new(degree: usize, build_width: usize) -> Self {
        let degree = degree.clamp(2, Self::MAX_DEGREE);
        Self { degree, build_width: build_width.max(degree) }
    }

    /// The links that a new node gets.
    pub fn degree(&self) -> usize {
        self.degree
    }

    /// The candidates among which a new node chooses.
    pub fn build_width(&self) -> usize {
        self.build_width
    }

    /// The most links of a node on a level.
    pub fn capacity(&self, level: usize) -> usize {
        if level == 0 { 2 * self.degree } else { self.degree }
    }

    /// The level of a new node, from any number that is new each time. Each level has one in
    /// `degree` of the nodes below it.
    pub fn level_for(&self, seed: u64) -> usize {
        let mut level = 0;
        let mut bound = u64::MAX / self.degree as u64;
        let random = scramble(seed);
        while random < bound && level < MAX_LEVEL {
            level += 1;
            bound /= self.degree as u64;
        }
        level
    }

    /// A node with no more links than this does not give one up for the sake of another node.
    fn floor(&self, level: usize) -> usize {
        (self.capacity(level) / 4).max(1)
    }
}

impl Default for Shape {
    fn default() -> Self {
        Self::new(16, 200)
    }
}

/// The output function of SplitMix64: consecutive numbers give independent ones.
pub fn scramble(seed: u64) -> u64 {
    let mut bits = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
