//! [`View`]: the graph as one step of a command sees it.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use ferrokit_vectors::graph::{Nodes, prefetch, scramble};
use ferrokit_vectors::{Codec, Neighbor};

use crate::cache::Rows;
use crate::stored::{Attributes, Node};

/// The nodes that a command has read or changed. `None` is a free node.
pub(super) type OwnNodes = HashMap<u32, Option<Node>, BuildHasherDefault<NodeHasher>>;

#[derive(Default)]
pub(super) struct NodeHasher(u64);

impl Hasher for NodeHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, &byte| hash << 8 | u64::from(byte));
    }

    fn finish(&self) -> u64 {
        scramble(self.0)
    }
}

/// The command's own nodes, in front of the cache. It notes which nodes neither has.
pub(crate) struct View<'v> {
    pub(super) codec: Codec,
    pub(super) own: &'v OwnNodes,
    pub(super) cached: Option<&'v Rows>,
    /// The number of the command's version, if the cache is ahead of it.
    pub(super) behind_at: Option<u64>,
    pub(super) missing: RefCell<Vec<u32>>,
}

enum Found<'v> {
    Own(&'v Node),
    Cached(&'v Rows, usize),
    Free,
    Missing,
}

impl<'v> View<'v> {
    pub(crate) fn name(&self, node: u32) -> Option<&'v [u8]> {
        match self.find(node) {
            Found::Own(node) => Some(&node.name),
            Found::Cached(rows, row) => Some(&rows.details(row).name),
            Found::Free | Found::Missing => None,
        }
    }

    pub(crate) fn attributes(&self, node: u32) -> Option<&'v Attributes> {
        match self.find(node) {
            Found::Own(node) => Some(&node.links.attributes),
            Found::Cached(rows, row) => Some(&rows.details(row).attributes),
            Found::Free | Found::Missing => None,
        }
    }

    /// Says that the names or attributes of nodes will soon be read.
    pub(crate) fn prefetch_labels(&self, nodes: &[Neighbor]) {
        let Some(rows) = self.cached else { return };
        let cached = || nodes.iter().filter_map(|node| rows.row_of(node.id));
        cached().for_each(|row| rows.prefetch_details(row));
        for details in cached().map(|row| rows.details(row)) {
            prefetch(&details.name);
            prefetch(details.attributes.short().unwrap_or_default());
        }
    }

    /// A copy of a node that only the cache has.
    pub(super) fn copy_of_cached(&self, node: u32) -> Option<Node> {
        match self.find(node) {
            Found::Cached(rows, row) => Some(rows.to_node(row)),
            _ => None,
        }
    }

    #[inline(always)]
    fn find(&self, node: u32) -> Found<'v> {
        if self.own.is_empty()
            && let Some(found) = self.find_cached(node)
        {
            return found;
        }
        self.find_anywhere(node)
    }

    #[inline]
    fn find_cached(&self, node: u32) -> Option<Found<'v>> {
        let rows = self.cached?;
        let row = rows.row_of(node)?;
        let is_valid = self.behind_at.is_none_or(|number| rows.details(row).since <= number);
        is_valid.then_some(Found::Cached(rows, row))
    }

    #[inline(never)]
    fn find_anywhere(&self, node: u32) -> Found<'v> {
        if let Some(own) = self.own.get(&node) {
            return own.as_ref().map_or(Found::Free, Found::Own);
        }
        self.find_cached(node).unwrap_or_else(|| {
            self.missing.borrow_mut().push(node);
            Found::Missing
        })
    }
}

impl Nodes for View<'_> {
    #[inline]
    fn codec(&self) -> &Codec {
        &self.codec
    }

    #[inline(always)]
    fn vector(&self, node: u32) -> Option<&[u64]> {
        match self.find(node) {
            Found::Own(node) => Some(&node.vector),
            Found::Cached(rows, row) => Some(rows.vector(row)),
            Found::Free | Found::Missing => None,
        }
    }

    #[inline]
    fn links(&self, node: u32, level: usize) -> Option<&[u32]> {
        match self.find(node) {
            Found::Own(node) => node.links.lists.get(level).map(Vec::as_slice),
            Found::Cached(rows, row) => rows.links(row, level),
            Found::Free | Found::Missing => None,
        }
    }

    #[inline]
    fn prefetch_links(&self, node: u32, level: usize) {
        if let Some(rows) = self.cached
            && let Some(row) = rows.row_of(node)
        {
            rows.prefetch_links(row, level);
        }
    }

    #[inline]
    fn is_ready(&self, node: u32) -> bool {
        !matches!(self.find(node), Found::Missing)
    }
}
