//! What no step may do, and what a finished cluster looks like. Both are judged by the truth, not
//! by what the operator has observed.

use super::map::without;
use super::{Node, World};
use crate::server::WITNESS;
use crate::server::plan::Step;
use crate::server::report::Member;
use crate::server::slots::{self, SLOT_COUNT};

impl World {
    pub(super) fn check_step(&self, step: &Step<'_>) {
        let node = |host: &str| self.nodes.iter().find(|it| it.name == host).unwrap();
        match step {
            Step::Restore(_) | Step::Assign(_) if !self.is_abandoned() => {
                assert!(self.map.assigned_count() < SLOT_COUNT, "a cluster with data is filled");
            }
            Step::Restart(server) if node(&server.host).is_up() && !self.is_abandoned() => {
                self.check_restart(node(&server.host))
            }
            Step::Restart(server) if node(&server.host).runs() && self.goal.is_initialized => {
                let member = self.map.member(&node(&server.host).id);
                assert!(member.is_none_or(|it| !it.has_slots()), "a silent primary restarts");
            }
            Step::Forget(member) => {
                assert!(!member.has_slots(), "a shard is given up");
                self.holder(&member.id)
                    .filter(|it| !self.is_lost(&it.id))
                    .inspect(|it| self.check_copies_beside(it));
                self.check_replacement(&member.id);
            }
            Step::DeleteVolume(server) => {
                let is_member = self.map.member(&node(&server.host).id).is_some();
                assert!(!is_member || self.is_abandoned(), "a member is deleted");
                self.check_copies_beside(node(&server.host));
            }
            _ => {}
        }
    }

    /// Whether the cluster has ended before it admitted clients, so that another may begin.
    fn is_abandoned(&self) -> bool {
        let members = || self.map.members.iter();
        let is_unused = self.map.assigned_count() == 0 && members().all(|it| !self.is_up(&it.id));
        is_unused || !self.goal.is_initialized && members().all(|it| self.is_lost(&it.id))
    }

    fn check_restart(&self, node: &Node) {
        let has_slots = self.map.member(&node.id).is_some_and(Member::has_slots);
        let is_single = self.map.members.len() == 1 && self.goal.replicas == 0;
        assert!(
            !has_slots || !self.goal.is_initialized || is_single,
            "a primary restarts without a failover"
        );
        let is_replica = self.map.member(&node.id).is_some_and(|it| it.primary.is_some());
        let is_lagging = is_replica && !(node.has_lease && self.map.candidates.contains(&node.id));
        for member in &self.map.members {
            assert!(self.is_up(&member.id), "a restart while {} is down", member.id);
            let is_caught_up = self.map.is_caught_up(&member.id);
            assert!(is_caught_up || is_lagging, "a restart while another replica catches up");
        }
    }

    fn check_replacement(&self, id: &str) {
        let Some(primary) = self.map.primary_over(id).filter(|it| it.has_slots()) else { return };
        let has_copy = |id: &str| {
            self.holder(id).is_some_and(|it| without(&primary.slots, &it.keys).is_empty())
        };
        let has_other = self.map.replicas_of(&primary.id).any(|it| it.id != id && has_copy(&it.id));
        let is_wanted = self.goal.replicas > 0;
        assert!(
            has_other || !is_wanted || !self.can_take_over(id),
            "the last good replica is forgotten"
        );
    }

    fn check_copies_beside(&self, node: &Node) {
        let others = self.nodes.iter().filter(|it| it.id != node.id);
        let members = others.filter(|it| self.map.member(&it.id).is_some());
        let unique = members.fold(node.keys.clone(), |keys, it| without(&keys, &it.keys));
        assert!(unique.is_empty() && !node.has_stranded_keys, "{} has an only copy", node.name);
    }

    pub(super) fn check_founding(&self) {
        let may_run = |it: &Node| it.runs() || it.template.is_some();
        let has_member = self.nodes.iter().any(|it| it.view.is_some() && may_run(it));
        assert!(!has_member && !self.goal.is_initialized, "a second cluster is founded");
    }

    pub fn check_shape(&self) {
        let shards = self.goal.shards as usize;
        let replicas = self.goal.replicas as usize;
        let count = match shards * (replicas + 1) {
            2 => 3,
            4 => 5,
            count => count,
        };
        assert_eq!((self.nodes.len(), self.map.members.len()), (count, count));
        assert_eq!(self.map.assigned_count(), SLOT_COUNT);
        for node in &self.nodes {
            assert!(node.is_up() && node.volume.as_ref().is_some_and(|it| !it.is_leaving));
            assert_eq!((node.revision, node.template), (self.revision, Some(self.revision)));
            let primary = self.map.primary_over(&node.id).unwrap();
            assert_eq!(self.holder(&primary.id).unwrap().group, node.group);
            if node.group != WITNESS {
                assert!(slots::count(&primary.slots).abs_diff(SLOT_COUNT / shards) <= 1);
                assert_eq!(self.map.replicas_of(&primary.id).count(), replicas);
                assert!(without(&primary.slots, &node.keys).is_empty());
            }
        }
    }
}
