//! An attempt to commit, from its prepares to the answer that the client gets.

use crate::keys::{KEY_COUNT, Keys};
use crate::model::Step;
use crate::range::{Batch, Check, Version};
use crate::recovery::Verdict;
use crate::scenario::{Fault, Scenario};
use crate::state::{AttemptId, RangeIndex, State, Timestamp, first_attempt_of, transaction_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    Preparing,
    CommitSent,
    /// The home has accepted the commit, so the proxy must not abort, whatever it hears.
    Accepted,
    /// A participant has refused, and the lookup of the id is on its way.
    LookingUp,
    Aborted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Attempt {
    pub start: Timestamp,
    pub phase: Phase,
    pub home_part: Keys,
    /// The parts whose prepares are still in the network.
    pub prepares: [Keys; KEY_COUNT],
    pub prepared: Keys,
    /// The home's answer to an inquiry, once there is one.
    pub verdict: Option<Verdict>,
}

impl State {
    pub fn attempt_steps(&self, scenario: &Scenario, id: AttemptId, steps: &mut Vec<Step>) {
        let Some(attempt) = self.attempts[id] else {
            if self.can_start(scenario, id) {
                steps.push(Step::Start(id));
            }
            return;
        };
        for (index, part) in attempt.prepares.iter().enumerate() {
            if !part.is_empty() {
                steps.push(Step::Prepare(id, index));
            }
        }
        let home_is_idle = self.home(scenario, id).is_idle();
        match attempt.phase {
            Phase::Preparing => steps.push(Step::GiveUp(id)),
            Phase::CommitSent if home_is_idle => steps.push(Step::DecideCommit(id)),
            Phase::LookingUp => steps.push(Step::LookUp(id)),
            _ => {}
        }
    }

    fn can_start(&self, scenario: &Scenario, attempt: AttemptId) -> bool {
        let id = transaction_of(attempt);
        let ordinal = attempt - first_attempt_of(id);
        let is_allowed = ordinal < scenario.transactions[id].attempts;
        let is_next = ordinal == 0 || self.attempts[attempt - 1].is_some();
        let has_begun = self.clients[id].read_timestamp.is_some();
        is_allowed && is_next && has_begun && self.next_read(scenario, id).is_none()
    }

    pub fn start(&mut self, scenario: &Scenario, attempt: AttemptId) {
        let id = transaction_of(attempt);
        let keys = scenario.transactions[id].keys();
        let home_part = keys.within(self.home(scenario, attempt).keys);
        let mut prepares = [Keys::NONE; KEY_COUNT];
        for (part, range) in prepares.iter_mut().zip(&self.ranges) {
            *part = keys.without(home_part).within(range.keys);
        }
        // The first attempt takes the oldest start; a later one needs a new one to pass the fence.
        let is_first = attempt == first_attempt_of(id);
        let start = if is_first { self.read_timestamp(attempt) } else { self.next_timestamp() };
        let phase = if home_part == keys { Phase::CommitSent } else { Phase::Preparing };
        let prepared = Keys::NONE;
        self.attempts[attempt] =
            Some(Attempt { start, phase, home_part, prepares, prepared, verdict: None });
    }

    /// Gives `None` while the prepare has to wait, and if no one range holds its part any more.
    pub fn prepare(&mut self, scenario: &Scenario, id: AttemptId, index: usize) -> Option<()> {
        let mut attempt = self.attempts[id]?;
        let part = std::mem::take(&mut attempt.prepares[index]);
        let read_timestamp = self.read_timestamp(id);
        let range = self.ranges.iter_mut().find(|range| range.keys.covers(part))?;
        if !range.is_idle() {
            return None;
        }
        let is_awaited = attempt.phase == Phase::Preparing;
        match range.check(scenario, id, part, read_timestamp) {
            Check::Wait => return None,
            Check::Refused if is_awaited => attempt.phase = Phase::LookingUp,
            Check::Refused => {}
            Check::Passed => {
                range.locks[id] = range.locks[id].union(part);
                attempt.prepared = attempt.prepared.union(part);
            }
        }
        let keys = scenario.transactions[transaction_of(id)].keys();
        if is_awaited && attempt.prepared.union(attempt.home_part) == keys {
            attempt.phase = Phase::CommitSent;
        }
        self.attempts[id] = Some(attempt);
        Some(())
    }

    pub fn look_up(&mut self, scenario: &Scenario, attempt: AttemptId) {
        let id = transaction_of(attempt);
        match self.home(scenario, attempt).id_records[id] {
            Some(timestamp) if !scenario.has(Fault::NoLookupAfterRefusal) => {
                self.clients[id].acknowledged = Some(timestamp);
            }
            _ => self.clients[id].refused = true,
        }
        self.abort(attempt);
    }

    pub fn abort(&mut self, attempt: AttemptId) {
        self.attempt_mut(attempt).phase = Phase::Aborted;
    }

    /// Gives `None` while the commit has to wait.
    pub fn decide_commit(&mut self, scenario: &Scenario, attempt: AttemptId) -> Option<()> {
        let id = transaction_of(attempt);
        let Attempt { start, home_part, prepared, .. } = self.attempts[attempt]?;
        let home_index = self.home_index(scenario, attempt);
        let home = &self.ranges[home_index];
        if !home.keys.covers(home_part) {
            self.abort(attempt);
            return Some(());
        }
        if let Some(timestamp) = home.id_records[id] {
            // Another attempt has committed; the locks of this one must not be applied too.
            self.clients[id].acknowledged = Some(timestamp);
            self.abort(attempt);
            return Some(());
        }
        if !prepared.is_empty() && start <= home.fence && !scenario.has(Fault::NoFence) {
            self.history.fenced_a_commit = true;
            self.abort(attempt);
            return Some(());
        }
        match home.check(scenario, attempt, home_part, self.read_timestamp(attempt)) {
            Check::Wait => return None,
            Check::Refused => {
                self.clients[id].refused = true;
                self.abort(attempt);
            }
            Check::Passed => {
                let timestamp = self.next_timestamp();
                self.ranges[home_index].batch = Some(Batch { attempt, timestamp });
                self.attempt_mut(attempt).phase = Phase::Accepted;
            }
        }
        Some(())
    }

    pub fn apply_and_answer(&mut self, scenario: &Scenario, index: RangeIndex) {
        let batch = self.apply_batch(scenario, index);
        self.clients[transaction_of(batch.attempt)].acknowledged = Some(batch.timestamp);
    }

    pub fn apply_batch(&mut self, scenario: &Scenario, index: RangeIndex) -> Batch {
        let range = &mut self.ranges[index];
        let batch = range.batch.take().expect("a batch is in flight");
        let attempt = self.attempts[batch.attempt].expect("the attempt has started");
        let id = transaction_of(batch.attempt);
        let writes = scenario.transactions[id].writes.within(attempt.home_part);
        range.write(writes, Version { timestamp: batch.timestamp, writer: id });
        range.id_records[id] = Some(batch.timestamp);
        if !attempt.prepared.is_empty() {
            range.decisions[batch.attempt] = Some(batch.timestamp);
        }
        self.history.committed_twice |= self.history.commits[id].is_some();
        self.history.commits[id] = Some(batch.timestamp);
        batch
    }

    fn read_timestamp(&self, attempt: AttemptId) -> Timestamp {
        self.clients[transaction_of(attempt)].read_timestamp.expect("the transaction has begun")
    }
}
