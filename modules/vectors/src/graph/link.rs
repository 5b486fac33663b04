//! Chooses the links of a new node.

use super::draft::{ChangedList, Draft};
use super::neighbor::{Neighbor, Ranked};
use super::{Nodes, Shape};

/// Returns the lists that change when a node joins the graph, its own among them.
///
/// `candidates` are those of a [walk](super::Walk::for_node) for its vector.
pub fn link(
    nodes: &impl Nodes,
    shape: Shape,
    node: u32,
    vector: &[u64],
    candidates: &[Vec<Neighbor>],
) -> Vec<ChangedList> {
    let mut changes = Vec::new();
    for (level, candidates) in candidates.iter().enumerate() {
        let mut joining = Joining { draft: Draft::new(nodes, shape, level), node, vector };
        joining.choose(candidates, shape.degree());
        changes.extend(joining.draft.finish());
    }
    changes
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
            let vector = self.draft.vector(candidate.id).filter(|_| candidate.id != self.node);
            let Some(vector) = vector else { continue };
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

    /// The longest of a node's links that a walk can do without.
    fn least_useful(&self, links: &[Ranked], new_distance: f32) -> Option<u32> {
        let can_spare = |link: Ranked| self.draft.degree(link.id()) > self.draft.floor;
        let mode = crate::tune(3, 0);
        for (at, &link) in links.iter().enumerate().rev() {
            if mode & 4 != 0 && link.distance() < new_distance {
                break;
            }
            if !can_spare(link) {
                continue;
            }
            let Some(far) = self.draft.vector(link.id()) else { continue };
            let theirs = self.draft.links(link.id());
            let ok = links[..at].iter().any(|nearer| {
                (mode & 1 != 0 || theirs.contains(&nearer.id()))
                    && (mode & 2 != 0
                        || self
                            .draft
                            .vector(nearer.id())
                            .is_some_and(|v| self.shadows(v, far, link.neighbor())))
            });
            if ok {
                return Some(link.id());
            }
        }
        let longest = links.iter().rev().find(|&&link| can_spare(link))?;
        (longest.distance() > new_distance).then_some(longest.id())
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
