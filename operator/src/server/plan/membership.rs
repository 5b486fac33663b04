//! The rules that bring servers into the cluster, and clear dead ones away.

use super::{Plan, Step, is_in_sync};
use crate::server::observation::{Server, Update};
use crate::server::report::{Member, Report};

/// With these words a server refuses to start on a volume that was emptied, wholly or in part.
const SIGNS_OF_LOSS: [&str; 2] = ["the archive belongs to another store", "has lost its Raft log"];

impl<'o> Plan<'o> {
    /// A pod without a volume would wait for it for ever.
    pub(super) fn stop_lost(&self) -> Option<Step<'o>> {
        let mut running = self.leaving().filter(|it| it.instance.stateful_set.is_some());
        running.find(|it| it.instance.volume.is_none() || self.is_outside(it)).map(Step::Stop)
    }

    pub(super) fn retire_useless(&self) -> Option<Step<'o>> {
        self.staying().find_map(|server| {
            let member = self.observation.member_at(server);
            let report = server.report.as_ref().ok();
            let problem = server.instance.problem().unwrap_or_default();
            let is_stranger = member.zip(report).is_some_and(|(member, it)| member.id != it.id);
            let cannot_start =
                member.is_some() && SIGNS_OF_LOSS.iter().any(|it| problem.contains(it));
            let is_unused = self.is_outside(server) && !report.is_some_and(Report::has_keys);
            let why = if is_stranger || cannot_start {
                "its volume has lost its content"
            } else if is_unused && self.is_surplus(server) {
                "it is not needed"
            } else {
                return None;
            };
            Some(Step::Retire { server, why })
        })
    }

    pub(super) fn create(&self) -> Option<Step<'o>> {
        let lacking = |(group, size): (&String, &usize)| {
            std::iter::repeat_n(group.clone(), size.saturating_sub(self.staying_in(group).count()))
        };
        let groups: Vec<_> = self.sizes.iter().flat_map(lacking).collect();
        (!groups.is_empty()).then_some(Step::Create(groups))
    }

    pub(super) fn start(&self) -> Option<Step<'o>> {
        let is_due = |it: &&Server| !it.instance.is_started() || it.update == Update::Template;
        let servers: Vec<_> = self.to_run().filter(is_due).collect();
        (!servers.is_empty()).then_some(Step::Start(servers))
    }

    /// The new spec may be the one that repairs a pod. Until it is seen to work, only one pod tries it.
    pub(super) fn restart_broken(&self) -> Option<Step<'o>> {
        let is_due = |server: &&Server| match &server.instance.pod {
            Some(pod) if pod.is_terminating => false,
            Some(pod) if !pod.is_broken() => {
                server.update == Update::Restart && self.is_spared(server)
            }
            _ => server.update != Update::None,
        };
        let broken = self.to_run().find(is_due)?;
        let updated = || self.needed().filter(|it| it.update == Update::None);
        // Much of the spec does not apply to the witness.
        let is_proven = updated().any(|it| it.report.is_ok() && !it.is_witness());
        let mut pods = self.staying().flat_map(|it| &it.instance.pod);
        let is_on_trial =
            updated().any(|it| it.report.is_err()) || pods.any(|it| it.is_terminating);
        (is_proven || !is_on_trial).then_some(Step::Restart(broken))
    }

    /// Whether a server runs, but has no working copy, and the cluster can do without its vote.
    fn is_spared(&self, server: &Server) -> bool {
        let member = self.observation.member_at(server);
        let Ok(report) = &server.report else {
            let is_given_up = member.is_none_or(|it| it.is_failed && !it.has_slots());
            return is_given_up && self.hears_majority();
        };
        let is_replica = member.is_some_and(|it| it.primary.is_some()) && report.myself() == member;
        let mut members = self.observation.members.iter();
        let has_spare_vote = members.len() > 2 && members.all(|it| !it.is_failed);
        is_replica && !is_in_sync(server) && has_spare_vote && self.obstacle_of_cluster().is_none()
    }

    /// The cluster may need the vote or the keys of a leaving server, until it has forgotten it.
    fn to_run(&self) -> impl Iterator<Item = &'o Server> {
        self.staying().chain(self.leaving().filter(|server| {
            let has_volume = server.instance.volume.as_ref().is_some_and(|it| !it.is_terminating);
            has_volume && self.observation.member_at(server).is_some()
        }))
    }

    /// A dead member stays while its shard has no other primary, since its volume may be found again.
    pub(super) fn forget_dead(&self) -> Option<Step<'o>> {
        let observation = self.observation;
        let is_needless = |member: &&Member| {
            let primary = observation.primary_of(member);
            let is_led = !primary.is_failed && observation.highest("cluster_stale_primaries") == 0;
            let is_gone = observation.server_at(member).is_none_or(|it| it.instance.is_leaving());
            member.is_failed && is_gone && (is_led || !primary.has_slots())
        };
        let dead = observation.members.iter().find(is_needless)?;
        // No server shows its lease while the only shard lacks its primary.
        let living = observation
            .reports()
            .filter(|(it, _)| observation.member_at(it).is_some_and(|it| !it.is_failed));
        let most_answer = living.count() * 2 > observation.members.len();
        // The cluster does not forget the target of a move, and that move would never end.
        let may_be_target = dead.primary.is_none() && self.has_moves();
        let step = if may_be_target { Step::CancelMoves } else { Step::Forget(dead) };
        (self.hears_majority() || most_answer).then_some(step)
    }

    pub(super) fn join(&self) -> Option<Step<'o>> {
        let mut newcomers =
            self.staying().filter(|it| is_alone(it) && self.observation.member_at(it).is_none());
        let contact = match self.observation.contact() {
            Some(member) if self.hears_majority() => member,
            None if self.may_found() => newcomers.next()?,
            _ => return None,
        };
        Some(Step::Join { server: newcomers.next()?, host: &contact.host })
    }

    /// A single server has nobody to meet. It counts as the cluster once no other one is left.
    pub(super) fn found_alone(&self) -> Option<Step<'o>> {
        self.remove_leaving().filter(|_| self.goal.replicas == 0 && self.may_found())
    }

    fn may_found(&self) -> bool {
        self.is_unfounded() && self.leaving().all(|it| it.instance.pod.is_none())
    }

    pub(super) fn follow(&self) -> Option<Step<'o>> {
        let mut wanted = self.staying().filter(|it| self.sizes.contains_key(&it.instance.group));
        wanted.find_map(|server| {
            let member = self.observation.member_at(server)?;
            let primary = self.primary_of_group(&server.instance.group)?;
            let is_free = !self.observation.primary_of(member).has_slots() && !server.is_witness();
            let is_elsewhere = self.observation.primary_of(member).id != primary.id;
            let may_follow = server.report.is_ok() && !primary.is_failed && self.hears_majority();
            (is_free && is_elsewhere && may_follow).then_some(Step::Follow { server, primary })
        })
    }

    /// Whether a server is known to be no member.
    fn is_outside(&self, server: &Server) -> bool {
        self.observation.member_at(server).is_none()
            && (self.hears_majority() || self.is_unfounded())
    }

    /// A server that does not answer may be in a cluster already, and two clusters do not merge.
    pub(super) fn is_unfounded(&self) -> bool {
        !self.goal.is_initialized
            && self.observation.members.is_empty()
            && self.needed().all(is_alone)
    }

    /// Whether some member has a lease, so that the map is recent and an order can succeed.
    pub(super) fn hears_majority(&self) -> bool {
        let mut reports = self.observation.reports();
        reports.any(|(_, it)| it.is_ok() || it.number("cluster_my_shard_ready") == 1)
    }
}

fn is_alone(server: &Server) -> bool {
    server.report.as_ref().is_ok_and(|it| it.is_alone() && !it.has_keys())
}
