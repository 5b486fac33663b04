//! The steps of the protocol, as stateright sees them.

use stateright::{Model, Property};

use crate::keys::Key;
use crate::properties::Guarantee;
use crate::recovery::Verdict;
use crate::scenario::{Scenario, TRANSACTION_COUNT};
use crate::state::{ATTEMPT_COUNT, AttemptId, RangeIndex, State, TransactionId};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
    Begin(TransactionId),
    ReceiveRead(TransactionId, Key),
    ServeRead(TransactionId, Key),
    ServeReadAtDeposedLeader(TransactionId, Key),
    Start(AttemptId),
    /// The second field is the index of the part.
    Prepare(AttemptId, usize),
    GiveUp(AttemptId),
    LookUp(AttemptId),
    DecideCommit(AttemptId),
    ApplyAndAnswer(RangeIndex),
    Resolve(AttemptId, RangeIndex, Verdict),
    Inquire(AttemptId),
    ReportNoEffect(TransactionId),
    ForgetDecision(AttemptId),
    Crash(RangeIndex),
    ApplyAndCrash(RangeIndex),
    SplitAt(Key),
    MergeWithNext(RangeIndex),
}

impl Model for Scenario {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for id in 0..TRANSACTION_COUNT {
            state.read_steps(self, id, steps);
        }
        for attempt in 0..ATTEMPT_COUNT {
            state.attempt_steps(self, attempt, steps);
            state.recovery_steps(self, attempt, steps);
        }
        for (index, range) in state.ranges.iter().enumerate() {
            if !range.is_idle() {
                steps.push(Step::ApplyAndAnswer(index));
            }
            state.topology_steps(index, steps);
        }
    }

    fn next_state(&self, previous: &State, step: Step) -> Option<State> {
        let mut state = previous.clone();
        match step {
            Step::Begin(id) => state.begin(id),
            Step::ReceiveRead(id, key) => state.receive_read(self, id, key),
            Step::ServeRead(id, key) => state.serve_read(id, key),
            Step::ServeReadAtDeposedLeader(id, key) => state.serve_read_at_deposed_leader(id, key),
            Step::Start(attempt) => state.start(self, attempt),
            Step::Prepare(attempt, part) => state.prepare(self, attempt, part)?,
            Step::GiveUp(attempt) => state.abort(attempt),
            Step::LookUp(attempt) => state.look_up(self, attempt),
            Step::DecideCommit(attempt) => state.decide_commit(self, attempt)?,
            Step::ApplyAndAnswer(range) => state.apply_and_answer(self, range),
            Step::Resolve(attempt, range, verdict) => state.resolve(self, attempt, range, verdict),
            Step::Inquire(attempt) => state.inquire(self, attempt),
            Step::ReportNoEffect(id) => state.clients[id].refused = true,
            Step::ForgetDecision(attempt) => state.forget_decision(self, attempt),
            Step::Crash(range) => state.crash(self, range),
            Step::ApplyAndCrash(range) => {
                state.apply_batch(self, range);
                state.crash(self, range);
            }
            Step::SplitAt(key) => state.split_at(self, key),
            Step::MergeWithNext(range) => state.merge_with_next(range),
        }
        state.wake_reads();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let guarantees = Guarantee::ALL.iter().map(|guarantee| guarantee.property());
        let milestones = self.milestones.iter().map(|milestone| milestone.property());
        guarantees.chain(milestones).collect()
    }
}
