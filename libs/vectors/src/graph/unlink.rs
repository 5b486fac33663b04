//! Takes a node out, and mends the hole.

use super::draft::{ChangedList, Draft};
use super::{Entry, MAX_LEVEL, Nodes, Shape};

/// Each former neighbour looks for a partner among at most this many others. That bounds the work for
/// graphs of a high degree.
const MAX_PARTNERS: usize = 48;

/// Returns the lists of other nodes that change when a node leaves the graph.
pub fn unlink(nodes: &impl Nodes, shape: Shape, node: u32) -> Vec<ChangedList> {
    let mut changes = Vec::new();
    for level in 0..=MAX_LEVEL {
        let Some(vector) = nodes.links(node, level).and(nodes.vector(node)) else { break };
        let mut draft = Draft::new(nodes, shape, level);
        let ranked = draft.ranked_links(node, vector).into_iter().map(|link| link.id());
        let others = ranked.filter(|&link| link != node);
        let ring: Vec<_> = others.filter_map(|link| Some((link, draft.vector(link)?))).collect();
        for &(neighbor, _) in &ring {
            draft.drop_link(neighbor, node);
        }
        mend(&mut draft, &ring);
        changes.extend(draft.finish());
    }
    changes
}

/// A neighbour of the entry that can take its place: one on the highest level that has any.
pub fn successor(nodes: &impl Nodes, entry: Entry) -> Option<Entry> {
    (0..=entry.level).rev().find_map(|level| {
        let is_there = |&&node: &&u32| node != entry.node && nodes.links(node, level).is_some();
        let &node = nodes.links(entry.node, level)?.iter().find(is_there)?;
        Some(Entry { node, level })
    })
}

/// Gives the former neighbours new links among each other, the shortest first. The ring is in
/// the order of their distance from the node that leaves.
fn mend<N: Nodes>(draft: &mut Draft<'_, N>, ring: &[(u32, &[u64])]) {
    let pairs = pairs(draft, ring);
    let mut is_mended = vec![false; ring.len()];
    // First pairs of which both lack a link, and then a partner for those that are left over.
    for lacking in [2, 1] {
        for &(_, a, b) in &pairs {
            let [one, other] = [ring[a].0, ring[b].0];
            if usize::from(!is_mended[a]) + usize::from(!is_mended[b]) >= lacking
                && draft.has_room(one)
                && draft.has_room(other)
                && one != other
                && !draft.are_linked(one, other)
            {
                draft.connect(one, other);
                is_mended[a] = true;
                is_mended[b] = true;
            }
        }
    }
}

/// Distances with two places in the ring, in ascending order. One of the two is in its nearer
/// half. Two far ones would replace long links by a short one, and the clusters would drift apart.
fn pairs<N: Nodes>(draft: &Draft<'_, N>, ring: &[(u32, &[u64])]) -> Vec<(f32, usize, usize)> {
    let step = ring.len().div_ceil(MAX_PARTNERS).max(1);
    let mut pairs = Vec::new();
    for a in 0..ring.len().div_ceil(2) {
        let partners = (a + 1..ring.len()).step_by(step);
        pairs.extend(partners.map(|b| (draft.distance(ring[a].1, ring[b].1), a, b)));
    }
    pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    pairs
}
