//! One level of a graph, with changes that are not yet stored.

use std::collections::BTreeMap;

use super::neighbor::Ranked;
use super::{Nodes, Shape, prefetch};

/// The new links of a node on a level. Most links keep their places in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedList {
    /// The node.
    pub node: u32,
    /// The level.
    pub level: usize,
    /// All its links there.
    pub links: Vec<u32>,
}

pub(super) struct Draft<'n, N> {
    nodes: &'n N,
    level: usize,
    pub(super) capacity: usize,
    pub(super) floor: usize,
    changed: BTreeMap<u32, Vec<u32>>,
}

impl<'n, N: Nodes> Draft<'n, N> {
    pub(super) fn new(nodes: &'n N, shape: Shape, level: usize) -> Self {
        let capacity = shape.capacity(level);
        Self { nodes, level, capacity, floor: shape.floor(level), changed: BTreeMap::new() }
    }

    /// The vector of a node that is on this level.
    pub(super) fn vector(&self, node: u32) -> Option<&'n [u64]> {
        let is_on_level = self.level == 0 || self.nodes.links(node, self.level).is_some();
        self.nodes.vector(node).filter(|_| is_on_level)
    }

    pub(super) fn distance(&self, a: &[u64], b: &[u64]) -> f32 {
        self.nodes.codec().distance(a, b)
    }

    pub(super) fn links(&self, node: u32) -> &[u32] {
        match self.changed.get(&node) {
            Some(links) => links,
            None => self.nodes.links(node, self.level).unwrap_or_default(),
        }
    }

    pub(super) fn degree(&self, node: u32) -> usize {
        self.links(node).len()
    }

    pub(super) fn has_room(&self, node: u32) -> bool {
        self.degree(node) < self.capacity
    }

    pub(super) fn are_linked(&self, a: u32, b: u32) -> bool {
        self.links(a).contains(&b)
    }

    /// The stored nodes among the links of a node, by their distance from a vector.
    pub(super) fn ranked_links(&self, node: u32, from: &[u64]) -> Vec<Ranked> {
        let links = self.links(node);
        links.iter().filter_map(|&link| self.nodes.vector(link)).for_each(prefetch);
        links.iter().for_each(|&link| self.nodes.prefetch_links(link, self.level));
        let rank = |&link| Some(Ranked::new(link, self.distance(from, self.nodes.vector(link)?)));
        let mut ranked: Vec<Ranked> = links.iter().filter_map(rank).collect();
        ranked.sort_unstable();
        ranked
    }

    /// Adds a node without links, which is not stored yet.
    pub(super) fn add(&mut self, node: u32) {
        self.changed.insert(node, Vec::new());
    }

    /// Links two nodes that have room.
    pub(super) fn connect(&mut self, a: u32, b: u32) {
        for (from, to) in [(a, b), (b, a)] {
            if self.has_room(from) && !self.are_linked(from, to) {
                self.list(from).push(to);
            }
        }
    }

    pub(super) fn disconnect(&mut self, a: u32, b: u32) {
        self.drop_link(a, b);
        self.drop_link(b, a);
    }

    pub(super) fn drop_link(&mut self, from: u32, to: u32) {
        if let Some(place) = self.links(from).iter().position(|&link| link == to) {
            self.list(from).swap_remove(place);
        }
    }

    pub(super) fn finish(self) -> impl Iterator<Item = ChangedList> {
        let level = self.level;
        self.changed.into_iter().map(move |(node, links)| ChangedList { node, level, links })
    }

    fn list(&mut self, node: u32) -> &mut Vec<u32> {
        self.changed.entry(node).or_insert_with(|| {
            let stored = self.nodes.links(node, self.level).unwrap_or_default();
            let mut links = Vec::with_capacity(stored.len() + 1);
            links.extend_from_slice(stored);
            links
        })
    }
}
