//! Chooses the next [`Step`] from what is observed. It has no memory and does no I/O.
//!
//! No step forces anything: the Raft group may refuse each order, and alone decides who leads.

mod health;
mod membership;
#[cfg(test)]
pub(super) mod model;
mod reshaping;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::WITNESS;
use super::observation::{Observation, Server};
use super::report::Member;
use super::slots::SlotRange;
use crate::api::cluster::{ClusterSpec, ClusterStatus};
use crate::control::Progress;

/// What the plan needs of the spec and the status.
#[derive(Clone, Debug, Default)]
pub struct Goal {
    shards: i32,
    replicas: i32,
    restores: bool,
    is_initialized: bool,
    spread_shards: Option<i32>,
    target_shards: Option<i32>,
}

#[derive(Debug)]
pub enum Step<'o> {
    Wait(Progress),
    /// A new instance for each of these groups.
    Create(Vec<String>),
    Start(Vec<&'o Server>),
    Join {
        server: &'o Server,
        host: &'o str,
    },
    Follow {
        server: &'o Server,
        primary: &'o Member,
    },
    Restore(&'o Server),
    Assign(Vec<Gain<'o>>),
    /// Records that the cluster has its data.
    Initialize,
    BeginSpreading,
    Move(Vec<Gain<'o>>),
    AwaitMoves,
    CancelMoves,
    EndSpreading,
    /// Asks for a planned failover to this replica.
    FailOver(&'o Server),
    Restart(&'o Server),
    /// Marks an instance as leaving.
    Retire {
        server: &'o Server,
        why: &'static str,
    },
    Forget(&'o Member),
    Stop(&'o Server),
    DeleteVolume(&'o Server),
}

/// The slots that a primary is to get.
#[derive(Debug)]
pub struct Gain<'o> {
    pub server: &'o Server,
    pub member: &'o Member,
    pub slots: Vec<SlotRange>,
}

impl Goal {
    pub fn of(spec: &ClusterSpec, status: &ClusterStatus) -> Self {
        Self {
            shards: spec.shards,
            replicas: spec.replicas,
            restores: spec.restore.is_some() || status.suspension.is_some(),
            is_initialized: status.initialized,
            spread_shards: status.shards,
            target_shards: status.target_shards,
        }
    }

    /// How many servers each group should have.
    fn sizes(&self) -> BTreeMap<String, usize> {
        let size = self.replicas.unsigned_abs() as usize + 1;
        let mut sizes: BTreeMap<_, _> = (0..self.shards).map(|it| (it.to_string(), size)).collect();
        // Two voters survive no failure, and four do not survive that of one of three zones.
        // The witness comes late, because a restore would give it slots.
        if self.is_initialized && matches!(sizes.len() * size, 2 | 4) {
            sizes.insert(WITNESS.to_owned(), 1);
        }
        sizes
    }
}

/// `None` if the cluster is healthy and as the goal asks.
pub fn next_step<'o>(goal: &'o Goal, observation: &'o Observation) -> Option<Step<'o>> {
    let plan = Plan { goal, observation, sizes: goal.sizes() };
    let rules = [
        // These rules give up no working copy, so they also apply to an unhealthy cluster.
        Plan::initialize,
        Plan::stop_lost,
        Plan::retire_useless,
        Plan::create,
        Plan::start,
        Plan::restart_broken,
        Plan::forget_dead,
        Plan::join,
        Plan::found_alone,
        Plan::cancel_moves,
        Plan::follow,
        Plan::drop_lagging,
        Plan::await_health,
        Plan::fill,
        Plan::remove_leaving,
        Plan::spread,
        Plan::retire_surplus,
        Plan::restart,
        Plan::await_removal,
    ];
    rules.iter().find_map(|rule| rule(&plan))
}

struct Plan<'o> {
    goal: &'o Goal,
    observation: &'o Observation,
    sizes: BTreeMap<String, usize>,
}

impl<'o> Plan<'o> {
    fn leaving(&self) -> impl Iterator<Item = &'o Server> + use<'o> {
        self.observation.servers.iter().filter(|it| it.instance.is_leaving())
    }

    fn staying(&self) -> impl Iterator<Item = &'o Server> + use<'o> {
        self.observation.servers.iter().filter(|it| !it.instance.is_leaving())
    }

    fn needed(&self) -> impl Iterator<Item = &'o Server> {
        self.staying().filter(|it| !self.is_surplus(it))
    }

    fn staying_in(&self, group: &str) -> impl Iterator<Item = &'o Server> {
        self.staying().filter(move |it| it.instance.group == group)
    }

    /// The primary of the shard in which the Raft group has this server.
    fn primary_over(&self, server: &Server) -> Option<&'o Member> {
        Some(self.observation.primary_of(self.observation.member_at(server)?))
    }

    fn is_primary_with_slots(&self, server: &Server) -> bool {
        self.observation.member_at(server).is_some_and(Member::has_slots)
    }

    /// The primary that the servers of a group should follow.
    fn primary_of_group(&self, group: &str) -> Option<&'o Member> {
        let observation = self.observation;
        let servers = observation.servers.iter().filter(|it| it.instance.group == group);
        let primaries = servers.filter_map(|server| {
            let primary = self.primary_over(server)?;
            let owner = observation.server_at(primary);
            let is_own = owner.is_none_or(|it| it.instance.group == group);
            let stays = owner.is_some_and(|it| !it.instance.is_leaving());
            let is_followed =
                observation.members.iter().any(|it| it.primary.as_ref() == Some(&primary.id));
            is_own.then_some(((primary.has_slots(), is_followed, stays), primary))
        });
        primaries.max_by_key(|(rank, _)| *rank).map(|(_, primary)| primary)
    }

    fn has_moves(&self) -> bool {
        self.observation.highest("cluster_slot_moves") > 0
    }

    /// Whether the goal has no place for a server, and no slot needs it.
    fn is_surplus(&self, server: &Server) -> bool {
        let group = &server.instance.group;
        let Some(size) = self.sizes.get(group) else {
            return self.primary_over(server).is_none_or(|it| !it.has_slots());
        };
        let mut servers: Vec<_> = self.staying_in(group).collect();
        servers.sort_by_cached_key(|it| {
            let member = self.observation.member_at(it);
            let has_copy = self.primary_over(it).is_some_and(Member::has_slots);
            (!self.is_primary_with_slots(it), !has_copy, member.is_none(), !is_in_sync(it))
        });
        servers.iter().skip(*size).any(|it| it.host == server.host)
    }
}

/// Whether it leads, or has its primary's data. The readiness of its pod shows that only later.
fn is_in_sync(server: &Server) -> bool {
    server.report.as_ref().is_ok_and(|it| it.text("master_link_status") != "down")
}
