//! What happens to a range as a whole: a leader's crash, a split, a merge.

use crate::keys::{Key, Keys};
use crate::model::Step;
use crate::range::Range;
use crate::scenario::{Fault, Scenario};
use crate::state::{ATTEMPT_COUNT, RangeIndex, State, transaction_of};

impl State {
    pub fn topology_steps(&self, index: RangeIndex, steps: &mut Vec<Step>) {
        let range = &self.ranges[index];
        if self.budget.crashes > 0 {
            steps.push(Step::Crash(index));
        }
        if !range.is_idle() {
            if self.budget.crashes > 0 {
                steps.push(Step::ApplyAndCrash(index));
            }
            return;
        }
        if self.budget.splits > 0 {
            steps.extend(range.keys.iter().skip(1).map(Step::SplitAt));
        }
        if self.budget.merges > 0 && self.ranges.get(index + 1).is_some_and(Range::is_idle) {
            steps.push(Step::MergeWithNext(index));
        }
    }

    pub fn crash(&mut self, scenario: &Scenario, index: RangeIndex) {
        self.budget.crashes -= 1;
        let range = &mut self.ranges[index];
        range.batch = None;
        if scenario.has(Fault::ReadWithoutIndex) {
            self.deposed = Some(Box::new(range.clone()));
        }
        if scenario.has(Fault::PrepareNotDurable) {
            range.locks = Default::default();
        }
        range.floor = range.last_timestamp;
        let keys = range.keys;
        self.resend_reads(keys);
    }

    pub fn split_at(&mut self, scenario: &Scenario, key: Key) {
        self.budget.splits -= 1;
        let index = self.owner_index(key);
        let whole = &self.ranges[index];
        let left = clipped(scenario, whole, whole.keys.within(Keys::below(key)));
        let mut right = clipped(scenario, whole, whole.keys.without(left.keys));
        right.floor = right.last_timestamp;
        if scenario.has(Fault::SplitForgetsIds) {
            right.id_records = Default::default();
        }
        let is_on_both_sides = |attempt| left.has_lock(attempt) && right.has_lock(attempt);
        self.history.split_a_lock |= (0..ATTEMPT_COUNT).any(is_on_both_sides);
        self.resend_reads(right.keys);
        self.ranges[index] = left;
        self.ranges.insert(index + 1, right);
    }

    pub fn merge_with_next(&mut self, index: RangeIndex) {
        self.budget.merges -= 1;
        let right = self.ranges.remove(index + 1);
        let left = &mut self.ranges[index];
        left.keys = left.keys.union(right.keys);
        for key in right.keys.iter() {
            left.versions[key].clone_from(&right.versions[key]);
        }
        for attempt in 0..ATTEMPT_COUNT {
            left.locks[attempt] = left.locks[attempt].union(right.locks[attempt]);
            left.decisions[attempt] = left.decisions[attempt].or(right.decisions[attempt]);
        }
        for (record, right_record) in left.id_records.iter_mut().zip(right.id_records) {
            *record = record.or(right_record);
        }
        left.fence = left.fence.max(right.fence);
        left.last_timestamp = left.last_timestamp.max(right.last_timestamp);
        left.floor = left.last_timestamp;
        self.resend_reads(right.keys);
    }

    /// A read that waits at a leader which loses its key has to arrive anew.
    fn resend_reads(&mut self, keys: Keys) {
        for client in &mut self.clients {
            client.waiting_read.take_if(|read| keys.contains(read.key));
        }
    }
}

fn clipped(scenario: &Scenario, whole: &Range, keys: Keys) -> Range {
    let mut side = whole.clone();
    side.keys = keys;
    for key in whole.keys.without(keys).iter() {
        side.versions[key].clear();
    }
    for attempt in 0..ATTEMPT_COUNT {
        side.locks[attempt] = side.locks[attempt].within(keys);
        let transaction = &scenario.transactions[transaction_of(attempt)];
        side.decisions[attempt].take_if(|_| !keys.contains(transaction.anchor()));
    }
    for (record, transaction) in side.id_records.iter_mut().zip(&scenario.transactions) {
        record.take_if(|_| !keys.contains(transaction.anchor()));
    }
    side
}
