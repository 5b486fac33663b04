//! [`Placement`]: chooses the nodes of a group, by consistent hashing with virtual nodes.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Catalog;
use crate::wire::Member;
use crate::wire::member::State;
use crate::{Condition, GroupId, Liveness, NodeId};

/// The points of a node on the ring. With so many, shares differ by about 6 %.
const VIRTUAL_NODES: u64 = 256;

/// The ring of the nodes that have one role.
pub struct Placement {
    replicas: usize,
    candidates: Vec<Candidate>,
    /// Hashes in rising order, each with an index into `candidates`.
    ring: Vec<(u64, usize)>,
}

struct Candidate {
    node: NodeId,
    zone: String,
    condition: Condition,
    /// It has given up the role, and keeps its replicas until other nodes can take them.
    is_former: bool,
    share: u32,
}

impl Placement {
    /// The share of a node that takes every group.
    pub const WHOLE_SHARE: u32 = 1 << 24;

    /// A group is within a node's share if this number is below it.
    pub fn ticket(group: GroupId, node: NodeId) -> u32 {
        (hash(group, !node) % u64::from(Self::WHOLE_SHARE)) as u32
    }

    /// The ring of the active members with `role`.
    pub fn new(catalog: &Catalog, liveness: &Liveness, role: &str) -> Self {
        Self::of(&catalog.members(), catalog.replicas(), liveness, role)
    }

    /// Like [`new`](Self::new), without a catalog.
    pub fn of(members: &[Member], replicas: usize, liveness: &Liveness, role: &str) -> Self {
        let has_role =
            |it: &Member| it.state() == State::Active && it.roles.iter().any(|it| it == role);
        let had_role = |it: &Member| {
            it.state() != State::Removed && it.former_roles.iter().any(|it| it == role)
        };
        let is_candidate = |it: &&Member| has_role(it) || had_role(it);
        let candidate = |member: &Member| Candidate {
            node: member.id,
            zone: member.zone.clone(),
            condition: liveness.get(&member.id).copied().unwrap_or(Condition::Alive),
            is_former: !has_role(member),
            share: member.share.unwrap_or(Self::WHOLE_SHARE),
        };
        let candidates: Vec<_> = members.iter().filter(is_candidate).map(candidate).collect();
        let mut ring = Vec::new();
        for (index, Candidate { node, .. }) in candidates.iter().enumerate() {
            ring.extend((0..VIRTUAL_NODES).map(|point| (hash(point, *node), index)));
        }
        ring.sort_unstable();
        Self { replicas, candidates, ring }
    }

    /// The nodes for a group that is on `current` now. The first should lead.
    ///
    /// They follow the group's hash on the ring, each in another zone as long as there is one. A
    /// full node gets nothing new. A dead one keeps its replica only if no other can take it. A node
    /// gets or keeps a group beyond its share only if the group would otherwise lack a live replica.
    pub fn choose(&self, group: GroupId, current: &[NodeId]) -> Vec<NodeId> {
        let is_beyond_share = |it: &Candidate| {
            it.share < Self::WHOLE_SHARE && Self::ticket(group, it.node) >= it.share
        };
        self.choose_among(self.successors(group), current, is_beyond_share)
    }

    /// Like [`choose`](Self::choose), but it keeps as many of the current nodes as it can. It is for
    /// small groups, and ignores the shares.
    pub fn keep(&self, group: GroupId, current: &[NodeId]) -> Vec<NodeId> {
        let mut order = self.successors(group);
        order.sort_by_key(|candidate| !current.contains(&candidate.node));
        self.choose_among(order, current, |_| false)
    }

    /// All candidates, in the order in which the ring has them after the group's hash.
    fn successors(&self, group: GroupId) -> Vec<&Candidate> {
        let start = self.ring.partition_point(|(point, _)| *point < hash(group, 0));
        let (before, after) = self.ring.split_at(start);
        let mut is_seen = vec![false; self.candidates.len()];
        let first_seen =
            |(_, index): &&(u64, usize)| !std::mem::replace(&mut is_seen[*index], true);
        let order = after.iter().chain(before).filter(first_seen).take(self.candidates.len());
        order.map(|(_, index)| &self.candidates[*index]).collect()
    }

    fn choose_among(
        &self,
        mut order: Vec<&Candidate>,
        current: &[NodeId],
        is_beyond_share: impl Fn(&Candidate) -> bool,
    ) -> Vec<NodeId> {
        let takes_new = |it: &Candidate| it.condition == Condition::Alive && !it.is_former;
        order.retain(|it| takes_new(it) || current.contains(&it.node));
        let mut chosen: Vec<&Candidate> = Vec::new();
        while chosen.len() < self.replicas {
            // A node without a zone is a failure domain of its own.
            let neighbours = |it: &Candidate| {
                chosen.iter().filter(|other| !it.zone.is_empty() && other.zone == it.zone).count()
            };
            let cost = |index: &usize| {
                let it = order[*index];
                // No replica moves from one node without room to another.
                let burden = is_beyond_share(it).then(|| !current.contains(&it.node));
                (it.condition == Condition::Dead, it.is_former, burden, neighbours(it))
            };
            let Some(best) = (0..order.len()).min_by_key(cost) else { break };
            chosen.push(order.remove(best));
        }
        chosen.sort_by_key(|candidate| !takes_new(candidate));
        match chosen.is_empty() {
            true => current.to_vec(),
            false => chosen.iter().map(|candidate| candidate.node).collect(),
        }
    }
}

/// All versions of the program must agree on it.
fn hash(number: u64, seed: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), seed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(zones: &[&str], liveness: &[(NodeId, Condition)]) -> Placement {
        let member = |(zone, id): (&&str, u64)| Member {
            id,
            zone: (*zone).into(),
            roles: vec!["storage".into()],
            ..Member::default()
        };
        let members: Vec<_> = zones.iter().zip(1..).map(member).collect();
        Placement::of(&members, 3, &liveness.iter().copied().collect(), "storage")
    }

    #[test]
    fn a_new_node_takes_its_share_and_nothing_else_moves() {
        let before = ring(&[""; 9], &[]);
        let after = ring(&[""; 10], &[]);
        let mut moved = 0;
        for group in 0..2000 {
            let old = before.choose(group, &[]);
            let new: Vec<_> =
                after.choose(group, &old).into_iter().filter(|it| !old.contains(it)).collect();
            assert!(new.is_empty() || new == [10], "{old:?} {new:?}");
            moved += new.len();
            assert_eq!(after.keep(group, &old), old);
        }
        assert!((500..700).contains(&moved), "{moved} of 6,000 replicas moved");
    }

    #[test]
    fn a_node_keeps_to_its_share_while_another_has_room() {
        let groups_on_first = |shares: [u32; 4], current: &[NodeId]| {
            let mut placement = ring(&[""; 4], &[]);
            placement.candidates.iter_mut().zip(shares).for_each(|(it, share)| it.share = share);
            let chosen = (0..1000).map(|group| placement.choose(group, current));
            chosen.inspect(|it| assert_eq!(it.len(), 3)).filter(|it| it.contains(&1)).count()
        };
        let whole = Placement::WHOLE_SHARE;
        assert!(
            (200..300).contains(&groups_on_first([whole / 3, whole, whole, whole], &[1, 2, 3]))
        );
        assert_eq!(groups_on_first([0, whole, whole, whole], &[1, 2, 3]), 0);
        assert_eq!(groups_on_first([0, whole, whole, 0], &[1, 2, 3]), 1000);
        assert_eq!(groups_on_first([0, whole, whole, 0], &[2, 3, 4]), 0);
    }

    #[test]
    fn replicas_lie_in_different_zones() {
        let placement = ring(&["a", "a", "a", "a", "b", "c"], &[]);
        for group in 0..100 {
            let nodes = placement.choose(group, &[]);
            assert!(nodes.len() == 3 && nodes.contains(&5) && nodes.contains(&6), "{nodes:?}");
        }
    }

    #[test]
    fn a_dead_node_is_replaced_if_another_has_room() {
        let sorted = |mut nodes: Vec<NodeId>| {
            nodes.sort_unstable();
            nodes
        };
        for group in 0..20 {
            let spare = ring(&[""; 4], &[(2, Condition::Dead)]);
            assert_eq!(sorted(spare.choose(group, &[1, 2, 3])), [1, 3, 4]);
            let full = ring(&[""; 4], &[(2, Condition::Dead), (4, Condition::Full)]);
            let nodes = full.choose(group, &[1, 2, 3]);
            assert_eq!(nodes[2], 2, "the dead node must not lead");
            assert_eq!(sorted(nodes), [1, 2, 3]);
        }
    }
}
