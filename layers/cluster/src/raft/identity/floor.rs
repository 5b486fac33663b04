//! [`Floor`]: the most that a replica of a copy can have promised, by the reports of the others.
//!
//! Every majority that the replica was part of has other members. So the reports of the other
//! voters show all terms and entries that it has helped to decide.

use crate::wire::{LogPoint, ReplicaId, ReplicaReport};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Floor {
    /// The replica may have voted up to this term.
    pub(super) term: u64,
    /// It may have acknowledged entries up to this one.
    pub(super) last: Option<LogPoint>,
}

/// Which nodes of the cluster have answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attendance {
    All,
    Some,
}

fn end_of(report: &ReplicaReport) -> Option<LogPoint> {
    report.last.max(report.applied)
}

impl Floor {
    /// `None` if the group may have gone further. The `reports` of the group include that of `own`.
    pub(super) fn of(
        own: ReplicaId,
        reports: &[&ReplicaReport],
        tombstones: &[ReplicaId],
        attendance: Attendance,
    ) -> Option<Self> {
        let furthest = reports.iter().max_by_key(|report| end_of(report))?;
        let members = furthest.members.clone().unwrap_or_default();
        // A replica has no members while it starts.
        if members.voters.is_empty() && furthest.applied.is_some() {
            return None;
        }
        let term = reports.iter().map(|report| report.term).max()?;
        let trusted = || reports.iter().filter(|report| !report.is_quarantined);
        let has_leader = trusted().any(|report| report.is_leader && report.term == term);
        // The group may have ended since, as by a merge. Its old replicas must not revive it.
        let is_later = |removed: &ReplicaId| {
            members.voting().any(|voter| voter.node == removed.node && voter <= *removed)
                || Some(LogPoint { term: removed.term, index: removed.index }) >= end_of(furthest)
        };
        if !has_leader && tombstones.iter().any(is_later) {
            return None;
        }
        let testifies = |voter: &ReplicaId| trusted().any(|it| it.replica == Some(*voter));
        let others = || members.voting().filter(|voter| *voter != own);
        let is_conclusive = if members.voting().any(|voter| voter == own) {
            // A silent voter could still count the votes and acknowledgements of a running twin.
            others().next().is_some() && others().all(|voter| testifies(&voter))
        } else {
            // A learner may be the replacement of the silent voter.
            has_leader
                && members.has_majority(|node| others().any(|it| it.node == node && testifies(&it)))
        };
        // No candidate need ever have an uncommitted entry of a learner.
        let binding_end = |report: &&ReplicaReport| {
            let is_voter = members.voting().any(|voter| report.replica == Some(voter));
            if is_voter { end_of(report) } else { report.applied }
        };
        let last = reports.iter().filter_map(binding_end).max();
        (is_conclusive || attendance == Attendance::All).then_some(Self { term, last })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use crate::wire::Applied;

    /// Node 1 is the copy. The number of a node is also its last index.
    fn report(node: NodeId, voters: &[NodeId]) -> ReplicaReport {
        ReplicaReport {
            replica: Some(ReplicaId::founder(node)),
            term: 1,
            last: Some(LogPoint { term: 1, index: node }),
            members: Applied::founding(voters).members,
            is_quarantined: node == 1,
            ..ReplicaReport::default()
        }
    }

    fn index(reports: &[ReplicaReport], attendance: Attendance) -> Option<u64> {
        let floor = Floor::of(ReplicaId::founder(1), &Vec::from_iter(reports), &[], attendance)?;
        Some(floor.last?.index)
    }

    #[test]
    fn all_other_voters_must_testify_and_copies_count_only_if_all_nodes_answer() {
        let mut reports = [1, 2, 3].map(|node| report(node, &[1, 2, 3]));
        reports[1].is_leader = true;
        assert_eq!(index(&reports[..2], Attendance::Some), None);
        assert_eq!(index(&reports, Attendance::Some), Some(3));
        reports[2].is_quarantined = true;
        assert_eq!(index(&reports, Attendance::Some), None);
        assert_eq!(index(&reports, Attendance::All), Some(3));
    }

    #[test]
    fn a_learner_needs_only_a_majority_with_the_leader_of_the_newest_term() {
        let mut reports = [1, 2, 3, 4].map(|node| report(node, &[2, 3, 4, 5, 6]));
        assert_eq!(index(&reports, Attendance::Some), None);
        reports[1].is_leader = true;
        assert_eq!(index(&reports[..3], Attendance::Some), None);
        assert_eq!(index(&reports, Attendance::Some), Some(4));
        reports[2].term = 2;
        assert_eq!(index(&reports, Attendance::Some), None);
    }

    #[test]
    fn a_later_tombstone_keeps_a_group_from_coming_back() {
        let reports = [&report(1, &[1, 2, 3]), &report(2, &[1, 2, 3])];
        let has_floor = |removed| {
            Floor::of(ReplicaId::founder(1), &reports, &[removed], Attendance::All).is_some()
        };
        assert!(has_floor(ReplicaId::founder(4)));
        assert!(!has_floor(ReplicaId::founder(3)));
        assert!(!has_floor(ReplicaId { node: 4, term: 1, index: 2 }));
    }

    #[test]
    fn the_members_that_a_copy_remembers_do_not_decide() {
        assert_eq!(index(&[report(1, &[1])], Attendance::Some), None);
        let reports = [report(1, &[1, 2, 3]), report(2, &[1, 2, 3]), report(3, &[1, 3, 4])];
        assert_eq!(index(&reports, Attendance::Some), None);
    }
}
