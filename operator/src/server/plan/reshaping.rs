//! The rules that fill, scale and update a cluster.

use super::health::{NEEDS_DECISION, outside};
use super::{Gain, Plan, Step, is_in_sync};
use crate::control::Progress;
use crate::server::observation::{Server, Update};
use crate::server::report::Member;
use crate::server::slots::{self, SLOT_COUNT};

impl<'o> Plan<'o> {
    pub(super) fn initialize(&self) -> Option<Step<'o>> {
        let mut volumes = self.observation.servers.iter().flat_map(|it| &it.instance.volume);
        let has_data = self.assigned_count() == SLOT_COUNT
            || volumes.any(|it| it.is_initialized && !it.is_terminating);
        (has_data && !self.goal.is_initialized).then_some(Step::Initialize)
    }

    pub(super) fn fill(&self) -> Option<Step<'o>> {
        if self.goal.is_initialized {
            return None;
        }
        // A restore gives slots to every primary, and may need the new image or parameters.
        let preparation = self.remove_leaving().or_else(|| self.retire_surplus());
        let preparation = preparation.or_else(|| self.restart());
        if preparation.is_some() {
            return preparation;
        }
        if self.goal.restores {
            return self.staying().next().map(Step::Restore);
        }
        let Some(mut gains) = self.gains() else { return Some(await_primaries()) };
        // If the number of shards has changed halfway, moves even that out later.
        let assigned: Vec<_> = self.observation.members.iter().flat_map(|it| &it.slots).collect();
        for gain in &mut gains {
            let wanted = gain.slots.iter().cloned().flatten();
            gain.slots =
                slots::ranges(wanted.filter(|slot| !assigned.iter().any(|it| it.contains(slot))));
        }
        gains.retain(|gain| !gain.slots.is_empty());
        Some(Step::Assign(gains))
    }

    /// Moves that cannot succeed, as for lack of room, must not hold up the change that takes them back.
    pub(super) fn cancel_moves(&self) -> Option<Step<'o>> {
        let is_outdated = self.goal.target_shards.is_some_and(|it| it != self.goal.shards);
        (is_outdated && self.has_moves() && self.hears_majority()).then_some(Step::CancelMoves)
    }

    /// A replica that never catches up keeps its shard unhealthy, so its removal cannot await health.
    pub(super) fn drop_lagging(&self) -> Option<Step<'o>> {
        let mut lagging = self.observation.reports().filter(|(it, _)| !is_in_sync(it));
        let step = lagging.find_map(|(server, _)| {
            let member = self.observation.member_at(server)?;
            if !self.sizes.contains_key(&server.instance.group) {
                return None;
            }
            if server.instance.is_leaving() {
                return Some(Step::Forget(member));
            }
            self.is_surplus(server).then_some(Step::Retire { server, why: "it is not needed" })
        })?;
        (self.needed().all(is_in_sync) && self.obstacle_of_cluster().is_none()).then_some(step)
    }

    /// Slots that a user has moved stay where they are, until the number of shards changes.
    pub(super) fn spread(&self) -> Option<Step<'o>> {
        if self.has_moves() {
            return Some(Step::AwaitMoves);
        }
        let goal = self.goal;
        let in_place: usize = self.primaries().flatten().map(|it| slots::count(&it.slots)).sum();
        let is_settled = goal.spread_shards == Some(goal.shards) && goal.target_shards.is_none();
        if is_settled && in_place == SLOT_COUNT {
            return None;
        }
        if goal.target_shards != Some(goal.shards) {
            return Some(Step::BeginSpreading);
        }
        let Some(mut gains) = self.gains() else { return Some(await_primaries()) };
        gains.retain(|gain| !gain.slots.is_empty());
        Some(if gains.is_empty() { Step::EndSpreading } else { Step::Move(gains) })
    }

    fn primaries(&self) -> impl Iterator<Item = Option<&'o Member>> {
        (0..self.goal.shards).map(|shard| self.primary_of_group(&shard.to_string()))
    }

    fn gains(&self) -> Option<Vec<Gain<'o>>> {
        let primaries: Vec<_> = self.primaries().collect::<Option<_>>()?;
        let gains = slots::gains(&Vec::from_iter(primaries.iter().map(|it| it.slots.as_slice())));
        let gain = |(member, slots)| {
            Some(Gain { server: self.observation.server_at(member)?, member, slots })
        };
        primaries.into_iter().zip(gains).map(gain).collect()
    }

    /// Replicas go first, so that the primary of an emptied shard can still tell what it keeps.
    pub(super) fn retire_surplus(&self) -> Option<Step<'o>> {
        let surplus = self.staying().filter(|it| self.is_surplus(it));
        let is_primary =
            |it: &&Server| self.observation.member_at(it).is_some_and(|it| it.primary.is_none());
        let server = surplus.min_by_key(is_primary)?;
        let obstacle = self.leftovers(server).map(Step::Wait);
        obstacle.or(Some(Step::Retire { server, why: "it is not needed" }))
    }

    /// A shard that has given its slots away keeps their keys until the new owner has enough copies.
    fn leftovers(&self, server: &Server) -> Option<Progress> {
        if self.observation.member_at(server).is_none() {
            return Some(outside(server));
        }
        let primary =
            self.primary_over(server).filter(|it| !it.has_slots() && self.goal.is_initialized)?;
        let name = primary.pod_name();
        let Some((_, report)) = self.observation.reports().find(|(_, it)| it.id == primary.id)
        else {
            let message = format!(
                "{name} does not say whether it keeps keys: start it, or delete its volume"
            );
            return (!server.is_witness()).then(|| Progress::stalled(NEEDS_DECISION, message));
        };
        if report.number("cluster_slots_stranded") > 0 {
            let ranges = report.text("cluster_stranded_ranges");
            let message = format!("{name} has the only copy of keys in the slots {ranges}");
            return Some(Progress::stalled("StrandedKeys", message));
        }
        let kept =
            report.number("cluster_slots_unconfirmed") + report.number("cluster_slots_to_purge");
        let has_keys = kept > 0 || report.has_keys();
        has_keys.then(|| {
            Progress::waiting("Scaling", format!("{name} still keeps the keys that it has moved"))
        })
    }

    pub(super) fn remove_leaving(&self) -> Option<Step<'o>> {
        self.leaving().find_map(|server| {
            let Some(member) = self.observation.member_at(server) else {
                let volume = server.instance.volume.as_ref()?;
                return (!volume.is_terminating).then_some(Step::DeleteVolume(server));
            };
            if let Some(successor) = self.successor_of(server) {
                return Some(Step::FailOver(successor));
            }
            // A shard that is being emptied gets no new servers, so it keeps those that it has.
            let is_in_use = self.observation.primary_of(member).has_slots() || self.has_moves();
            let is_replaced =
                self.sizes.contains_key(&server.instance.group) && member.primary.is_some();
            (is_replaced || !is_in_use).then_some(Step::Forget(member))
        })
    }

    pub(super) fn restart(&self) -> Option<Step<'o>> {
        let outdated = self.staying().filter(|it| it.update == Update::Restart);
        let server = outdated.min_by_key(|it| self.is_primary_with_slots(it))?;
        Some(self.successor_of(server).map_or(Step::Restart(server), Step::FailOver))
    }

    pub(super) fn await_removal(&self) -> Option<Step<'o>> {
        let message = format!("Kubernetes is removing {}", self.leaving().next()?);
        Some(Step::Wait(Progress::waiting("Removing", message)))
    }

    /// A replica that stays, if this server is a primary whose shard is in use.
    fn successor_of(&self, server: &Server) -> Option<&'o Server> {
        let primary =
            self.observation.member_at(server).filter(|it| it.has_slots() || self.has_moves())?;
        self.needed().find(|it| {
            self.observation
                .member_at(it)
                .is_some_and(|it| it.primary.as_ref() == Some(&primary.id))
        })
    }
}

fn await_primaries<'o>() -> Step<'o> {
    Step::Wait(Progress::waiting("Scaling", "a shard has no primary yet"))
}
