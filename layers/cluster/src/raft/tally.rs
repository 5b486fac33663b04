//! Sums up the replicas of a node for the census. It reads Raft's own state, because a replica on a
//! live node may still not work.

use openraft::async_runtime::WatchReceiver;

use super::groups::Groups;
use super::replica::Replica;
use crate::wire::{Members, ReplicaId, Tally};
use crate::{Condition, Liveness};

impl Groups {
    pub(crate) fn tally(&self, liveness: &Liveness) -> Tally {
        let mut tally = Tally::default();
        for replica in self.all() {
            let report = self.report_of(&replica);
            if report.is_quarantined {
                tally.quarantined += 1;
                continue;
            }
            let members = report.members.unwrap_or_default();
            let is_voter = members.voting().any(|voter| voter == replica.id);
            let Some(applied) = report.applied.filter(|_| is_voter) else { continue };
            let unapplied = report.last.unwrap_or_default().index.saturating_sub(applied.index);
            tally.lag_max = tally.lag_max.max(unapplied);
            match self.leader_of(&replica) {
                None => tally.leaderless += 1,
                Some(leader) if leader == replica.id.node => {
                    let lags = self.lags_of_working_voters(&replica, &members, liveness);
                    *tally.led.entry(lags.len() as u32).or_default() += 1;
                    tally.lag_max = lags.into_iter().fold(tally.lag_max, u64::max);
                }
                Some(_) => {}
            }
        }
        tally
    }

    /// The node's clock, in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.host.env.clock.now().0
    }

    /// A voter works if its node answers, and it has acknowledged an entry to this leader.
    fn lags_of_working_voters(
        &self,
        leader: &Replica,
        members: &Members,
        liveness: &Liveness,
    ) -> Vec<u64> {
        let Some(raft) = leader.raft() else { return Vec::new() };
        let metrics = raft.data_metrics().borrow_watched().clone();
        let last = metrics.last_log.map_or(0, |last| last.index());
        let works = |replica: &ReplicaId| {
            members.voting().any(|voter| voter == *replica)
                && self.pulse.answers(replica.node)
                && liveness.get(&replica.node) != Some(&Condition::Dead)
                && !leader.followers.gone.borrow().contains(replica)
        };
        let progress =
            metrics.replication.into_iter().flatten().filter(|(replica, _)| works(replica));
        progress.filter_map(|(_, matched)| Some(last.saturating_sub(matched?.index()))).collect()
    }
}
