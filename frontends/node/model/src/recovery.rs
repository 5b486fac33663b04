//! How a lock ends: by the home's decision, by the proxy's abort, or by an inquiry.

use crate::attempts::Phase;
use crate::model::Step;
use crate::range::Version;
use crate::scenario::{Fault, Scenario};
use crate::state::{AttemptId, RangeIndex, State, Timestamp, transaction_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    Committed(Timestamp),
    Aborted,
}

impl State {
    pub fn recovery_steps(&self, scenario: &Scenario, id: AttemptId, steps: &mut Vec<Step>) {
        let Some(attempt) = self.attempts[id] else { return };
        let home = self.home(scenario, id);
        let from_home = home.decisions[id].map(Verdict::Committed);
        let has_aborted = matches!(attempt.phase, Phase::LookingUp | Phase::Aborted);
        let from_proxy = has_aborted.then_some(Verdict::Aborted);
        for (index, range) in self.ranges.iter().enumerate() {
            if !range.has_lock(id) || !range.is_idle() {
                continue;
            }
            for verdict in [from_home, from_proxy, attempt.verdict].into_iter().flatten() {
                steps.push(Step::Resolve(id, index, verdict));
            }
        }
        if scenario.has(Fault::ProxyTrustsInquiry) && attempt.verdict == Some(Verdict::Aborted) {
            let transaction = transaction_of(id);
            if self.clients[transaction].acknowledged.is_none() {
                steps.push(Step::ReportNoEffect(transaction));
            }
        }
        if !home.is_idle() {
            return;
        }
        // An inquiry may arrive long after the lock that caused it has gone.
        let was_locked = !attempt.prepared.is_empty();
        if was_locked && attempt.verdict.is_none() && self.budget.inquiries > 0 {
            steps.push(Step::Inquire(id));
        }
        // The home resolves by key, so its acknowledgements cover both sides of a split.
        if from_home.is_some() && self.is_resolved(id) {
            steps.push(Step::ForgetDecision(id));
        }
    }

    pub fn is_resolved(&self, attempt: AttemptId) -> bool {
        !self.ranges.iter().any(|range| range.has_lock(attempt))
    }

    pub fn resolve(
        &mut self,
        scenario: &Scenario,
        attempt: AttemptId,
        index: RangeIndex,
        verdict: Verdict,
    ) {
        let range = &mut self.ranges[index];
        let locked = std::mem::take(&mut range.locks[attempt]);
        if let Verdict::Committed(timestamp) = verdict {
            let writer = transaction_of(attempt);
            let writes = scenario.transactions[writer].writes.within(locked);
            range.write(writes, Version { timestamp, writer });
            let answer = self.attempt_mut(attempt).verdict;
            self.history.committed_by_inquiry |= answer == Some(verdict);
        }
    }

    pub fn inquire(&mut self, scenario: &Scenario, attempt: AttemptId) {
        self.budget.inquiries -= 1;
        let start = self.attempt_mut(attempt).start;
        let home_index = self.home_index(scenario, attempt);
        let home = &mut self.ranges[home_index];
        let verdict = home.decisions[attempt].map_or(Verdict::Aborted, Verdict::Committed);
        if verdict == Verdict::Aborted {
            home.fence = home.fence.max(start);
        }
        self.attempt_mut(attempt).verdict = Some(verdict);
    }

    pub fn forget_decision(&mut self, scenario: &Scenario, attempt: AttemptId) {
        let home_index = self.home_index(scenario, attempt);
        self.ranges[home_index].decisions[attempt] = None;
    }
}
