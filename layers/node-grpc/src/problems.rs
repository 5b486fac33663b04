//! What makes a cluster unhealthy. The client judges that, so the verdict holds for any release of the nodes.

use std::collections::BTreeSet;

use crate::v1::{DescribeResponse, GroupDescription, NodeDescription, ReplicaDescription};

/// Nodes answer at different moments, so a busy group always shows some lag.
const LAG_MAX: u64 = 1000;
/// At five minutes, nodes refuse each other's transaction ids.
const CLOCK_OFFSET_MS_MAX: u64 = 60_000;
const NAMED_IDS_MAX: usize = 10;

impl DescribeResponse {
    /// What is wrong with the cluster, in words. It is healthy if there is nothing.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.replicas == 0 {
            problems.push(format!("node {} has not reached the controller", self.node));
        }
        problems.extend(self.nodes.iter().flat_map(NodeDescription::problems));

        // A node whose storage has failed still answers.
        let dead = self.nodes.iter().filter(|node| node.state == "dead");
        let dead: BTreeSet<_> = dead.map(|node| node.id).collect();
        let works =
            |it: &&ReplicaDescription| it.is_voter && it.lag.is_some() && !dead.contains(&it.node);
        let mut note = |kind: &str, is_of_kind: &dyn Fn(&GroupDescription) -> bool| {
            let ids: Vec<_> =
                self.groups.iter().filter(|it| is_of_kind(it)).map(|it| it.id).collect();
            problems.extend((!ids.is_empty()).then(|| format!("groups {kind}: {}", list(&ids))));
        };
        note("without a leader", &|group| group.leader == 0);
        note(&format!("with fewer than {} working voters", self.replicas), &|group| {
            group.replicas.iter().filter(works).count() < self.replicas as usize
        });
        note(&format!("with a voter more than {LAG_MAX} entries behind"), &|group| {
            group.replicas.iter().any(|it| it.is_voter && it.lag > Some(LAG_MAX))
        });
        note("on a node that has given up their role", &|group| {
            group.replicas.iter().any(|replica| self.lacks_role(replica.node, group.role()))
        });
        problems
    }

    fn lacks_role(&self, node: u64, role: &str) -> bool {
        let node = self.nodes.iter().find(|it| it.id == node);
        // The roles are unknown without the controller.
        node.is_some_and(|it| !it.roles.is_empty() && it.roles.iter().all(|own| own != role))
    }
}

impl GroupDescription {
    fn role(&self) -> &'static str {
        match self.id {
            0 => "controller",
            1 => "coordinator",
            _ => "storage",
        }
    }
}

impl NodeDescription {
    fn problems(&self) -> Vec<String> {
        let Self { id, state, cut_links, .. } = self;
        let mut problems = Vec::new();
        if !["alive", "removed"].contains(&state.as_str()) {
            problems.push(format!("node {id} is {state}"));
        }
        if self.clock_offset_ms().unsigned_abs() > CLOCK_OFFSET_MS_MAX {
            problems.push(format!(
                "the clock of node {id} is off by {} s",
                self.clock_offset_ms() / 1000
            ));
        }
        if !cut_links.is_empty() {
            problems.push(format!("node {id} has no direct link to: {}", list(cut_links)));
        }
        problems
    }
}

fn list(ids: &[u64]) -> String {
    let named: Vec<_> = ids.iter().take(NAMED_IDS_MAX).map(u64::to_string).collect();
    match ids.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
