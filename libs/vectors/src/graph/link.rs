//! Chooses the links of a new node.

use super::draft::{ChangedList, Draft};
use super::neighbor::{Neighbor, Ranked};
use super::{Nodes, Shape};

/// How a node joins the graph.
#[derive(Debug, Default)]
pub struct Linking {
    /// Its highest level.
    pub level: usize,
    /// The lists that change, its own among them.
    pub changes: Vec<ChangedList>,
}

/// Links a node up to a level, by the `candidates` of a [walk](super::Walk::for_node) for it.
pub fn link(
    nodes: &impl Nodes,
    shape: Shape,
    node: u32,
    vector: &[u64],
    level: usize,
    candidates: &[Vec<Neighbor>],
) -> Linking {
    // Copies of one vector would fill the narrow beams of the upper levels, and lead nowhere.
    // So a copy rises only if it gets higher than the others.
    let nearest = candidates.get(level).and_then(|top| top.first());
    let is_copy = nearest.is_some_and(|nearest| nodes.vector(nearest.id) == Some(vector));
    let level = if is_copy { 0 } else { level };
    let mut changes = Vec::new();
    for (level, candidates) in candidates.iter().enumerate().take(level + 1) {
        let mut joining = Joining { draft: Draft::new(nodes, shape, level), node, vector };
        joining.draft.add(node);
        joining.choose(candidates, shape.degree());
        changes.extend(joining.draft.finish());
    }
    Linking { level, changes }
}

struct Joining<'n, N> {
    draft: Draft<'n, N>,
    node: u32,
    vector: &'n [u64],
}

impl<N: Nodes> Joining<'_, N> {
    /// Takes the nearest candidates that lie in different directions, as HNSW's heuristic does.
    fn choose(&mut self, candidates: &[Neighbor], wanted: usize) {
        let mut chosen: Vec<&[u64]> = Vec::new();
        let mut passed_over = Vec::new();
        for &candidate in candidates {
            if chosen.len() >= wanted {
                break;
            }
            if candidate.id == self.node {
                continue;
            }
            let Some(vector) = self.draft.vector(candidate.id) else { continue };
            let is_shadowed = chosen.iter().any(|nearer| self.shadows(nearer, vector, candidate));
            if !is_shadowed && self.make_room(candidate, vector) {
                self.draft.connect(self.node, candidate.id);
                chosen.push(vector);
            } else {
                passed_over.push((candidate, vector));
            }
        }
        for (candidate, vector) in passed_over {
            if self.draft.degree(self.node) >= self.draft.floor {
                break;
            }
            self.insist(candidate, vector);
        }
    }

    /// Whether a walk would get to a candidate by way of a nearer one.
    fn shadows(&self, nearer: &[u64], vector: &[u64], candidate: Neighbor) -> bool {
        let between = self.draft.distance(nearer, vector);
        // Copies of the new node's vector must not take all its links.
        between < candidate.distance || (between == candidate.distance && nearer == vector)
    }

    /// Lets a full candidate drop a link that is worth less than one to the new node.
    fn make_room(&mut self, candidate: Neighbor, vector: &[u64]) -> bool {
        if self.draft.has_room(candidate.id) {
            return true;
        }
        let links = self.draft.ranked_links(candidate.id, vector);
        let Some(dropped) = self.least_useful(&links, candidate.distance) else { return false };
        self.draft.disconnect(candidate.id, dropped);
        true
    }

    /// The longest of a node's links that has a detour through a nearer neighbour. Dropping that
    /// cuts nothing off, and keeps the few links between clusters. Failing that, the longest.
    fn least_useful(&self, links: &[Ranked], new_distance: f32) -> Option<u32> {
        let can_spare = |at: &usize| self.draft.degree(links[*at].id()) > self.draft.floor;
        let has_detour = |at: &usize| {
            let theirs = self.draft.links(links[*at].id());
            links[..*at].iter().any(|nearer| theirs.contains(&nearer.id()))
        };
        let mut spare = (0..links.len()).rev().filter(can_spare).peekable();
        let longest = spare.peek().copied().filter(|&at| links[at].distance() > new_distance);
        spare.find(has_detour).or(longest).map(|at| links[at].id())
    }

    /// Links a candidate in any case. If it can drop no link, the new node takes a place in the
    /// middle of one, which cuts nothing off.
    fn insist(&mut self, candidate: Neighbor, vector: &[u64]) {
        if self.draft.are_linked(self.node, candidate.id) {
            return;
        }
        if !self.make_room(candidate, vector) {
            let links = self.draft.ranked_links(candidate.id, self.vector);
            let is_free = |&other: &u32| {
                other != self.node
                    && self.draft.vector(other).is_some()
                    && !self.draft.are_linked(self.node, other)
            };
            let Some(other) = links.iter().map(|link| link.id()).find(is_free) else { return };
            self.draft.disconnect(candidate.id, other);
            self.draft.connect(self.node, other);
        }
        self.draft.connect(self.node, candidate.id);
    }
}
