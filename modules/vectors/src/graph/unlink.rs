//! Takes a node out, and mends the hole.

use super::draft::{ChangedList, Draft};
use super::{Entry, MAX_LEVEL, Nodes, Shape};

/// Each former neighbour looks for a partner among this many others. That bounds the work for
/// graphs of a high degree.
const MAX_PARTNERS: usize = 48;

/// Returns the lists of other nodes that change when a node leaves the graph.
pub fn unlink(nodes: &impl Nodes, shape: Shape, node: u32) -> Vec<ChangedList> {
    let mut changes = Vec::new();
    for level in 0..=MAX_LEVEL {
        let Some(links) = nodes.links(node, level) else { break };
        let mut draft = Draft::new(nodes, shape, level);
        let others = links.iter().filter(|&&link| link != node);
        let ring: Vec<_> = others.filter_map(|&link| Some((link, draft.vector(link)?))).collect();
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

/// Gives the former neighbours new links among each other, the shortest first.
fn mend<N: Nodes>(draft: &mut Draft<'_, N>, ring: &[(u32, &[u64])]) {
    let pairs = unlinked_pairs(draft, ring);
    let mut is_mended = vec![false; ring.len()];
    let mode = crate::tune(4, 0);
    // First pairs of which both lack a link, and then a partner for those that are left over.
    for lacking in [2, 1] {
        for &(_, a, b) in &pairs {
            let lacks = |at: usize| {
                usize::from(
                    !is_mended[at]
                        && (mode & 1 == 0
                            || lacking == 2
                            || draft.degree(ring[at].0) < 2 * draft.floor),
                )
            };
            if lacks(a) + lacks(b) >= lacking
                && draft.has_room(ring[a].0)
                && draft.has_room(ring[b].0)
            {
                draft.connect(ring[a].0, ring[b].0);
                is_mended[a] = true;
                is_mended[b] = true;
            }
        }
    }
}

/// Distances with two places in the ring, in ascending order.
fn unlinked_pairs<N: Nodes>(
    draft: &Draft<'_, N>,
    ring: &[(u32, &[u64])],
) -> Vec<(f32, usize, usize)> {
    let mut pairs = Vec::new();
    for (a, &(node, vector)) in ring.iter().enumerate() {
        let links = draft.links(node);
        for (b, &(other, other_vector)) in ring.iter().enumerate().skip(a + 1).take(MAX_PARTNERS) {
            if other != node && !links.contains(&other) {
                pairs.push((draft.distance(vector, other_vector), a, b));
            }
        }
    }
    pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    pairs
}
