//! Full-text and vector indexes. They lie in the graph's value, under keys that begin with `S`.
//!
//! `docs/search.md` describes their bytes.

mod keys;
mod options;
mod text;
mod vector;

use ferrokit_cypher::schema::IndexKind;
use ferrokit_cypher::value::Map;
use ferrokit_cypher::{Result, Value};

pub(crate) use self::options::Options;
pub(crate) use self::text::{Field, TextIndex, find_text};
pub(crate) use self::vector::VectorIndex;
use crate::run::{Entries, damaged};

/// The definition of the index of one property. It is a part of the schema.
#[derive(Debug, Clone)]
pub(crate) enum SearchIndex {
    Text(TextIndex),
    Vector(VectorIndex),
}

/// A node or an edge that an index has found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hit {
    pub(crate) id: u32,
    pub(crate) score: f64,
}

/// What one query keeps of all these indexes in memory. Every change is stored at once.
#[derive(Default)]
pub(crate) struct Searching {
    vectors: vector::Caches,
}

impl SearchIndex {
    /// No other index of the graph has ever had this number.
    pub(crate) fn new(number: u32, kind: IndexKind, options: &Map) -> Result<Self> {
        match kind {
            IndexKind::FullText => TextIndex::new(number, options).map(Self::Text),
            IndexKind::Vector => VectorIndex::new(number, options).map(Self::Vector),
            IndexKind::Range => Err(damaged()),
        }
    }

    /// Like [`new`](Self::new), for a label or a type that has these indexes already.
    pub(crate) fn beside<'s>(
        mut siblings: impl Iterator<Item = &'s Self>,
        number: u32,
        kind: IndexKind,
        options: &Map,
    ) -> Result<Self> {
        match siblings.find_map(Self::as_text).filter(|_| kind == IndexKind::FullText) {
            Some(first) => first.sibling(number, options).map(Self::Text),
            None => Self::new(number, kind, options),
        }
    }

    /// Options from which [`new`](Self::new) makes the same definition. The schema stores them.
    pub(crate) fn options(&self) -> Map {
        match self {
            Self::Text(index) => index.options(),
            Self::Vector(index) => index.options(),
        }
    }

    pub(crate) fn as_text(&self) -> Option<&TextIndex> {
        if let Self::Text(index) = self { Some(index) } else { None }
    }

    pub(crate) fn as_vector(&self) -> Option<&VectorIndex> {
        if let Self::Vector(index) = self { Some(index) } else { None }
    }

    /// How many nodes or edges it has.
    pub(crate) fn len(&self, entries: &mut Entries<'_, '_>) -> Result<usize> {
        Ok(entries.tree_ranks_of(&keys::members(self.number()))?.len())
    }

    fn number(&self) -> u32 {
        match self {
            Self::Text(index) => index.number,
            Self::Vector(index) => index.number,
        }
    }
}

impl Searching {
    /// The memory that it has reserved.
    pub(crate) fn bytes(&self) -> usize {
        self.vectors.bytes()
    }

    /// The property of a node or an edge changes. Null stands for its absence.
    pub(crate) fn update(
        &mut self,
        entries: &mut Entries<'_, '_>,
        index: &SearchIndex,
        id: u32,
        old: &Value,
        new: &Value,
    ) -> Result<()> {
        match index {
            SearchIndex::Text(index) => index.update(entries, id, old.as_str(), new.as_str()),
            SearchIndex::Vector(index) => {
                let cache = self.vectors.of(entries, index);
                index.update(entries, cache, id, old.as_vector(), new.as_vector())
            }
        }
    }

    /// Up to `count` nodes or edges with their distances, the nearest first.
    pub(crate) fn find_nearest(
        &mut self,
        entries: &mut Entries<'_, '_>,
        index: &VectorIndex,
        query: &[f32],
        count: usize,
    ) -> Result<Vec<Hit>> {
        let cache = self.vectors.of(entries, index);
        index.find_nearest(entries, cache, query, count)
    }

    /// Removes all entries of an index.
    pub(crate) fn remove(
        &mut self,
        entries: &mut Entries<'_, '_>,
        index: &SearchIndex,
    ) -> Result<()> {
        if let SearchIndex::Vector(index) = index {
            index.remove_records(entries)?;
        }
        let ranks = entries.tree_ranks_of(&keys::index(index.number()))?;
        entries.tree_remove_range(ranks)
    }
}
