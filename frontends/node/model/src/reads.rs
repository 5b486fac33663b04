//! A transaction's beginning and its reads, which it makes one after another.

use crate::keys::Key;
use crate::model::Step;
use crate::range::Range;
use crate::scenario::{Fault, Scenario};
use crate::state::{ATTEMPT_COUNT, State, TransactionId, transaction_of};

/// What a read found on its arrival and still waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WaitingRead {
    pub key: Key,
    pub batch: bool,
    pub locks: [bool; ATTEMPT_COUNT],
}

impl State {
    pub fn next_read(&self, scenario: &Scenario, id: TransactionId) -> Option<Key> {
        let values_read = &self.clients[id].values_read;
        scenario.transactions[id].reads.iter().find(|&key| values_read[key].is_none())
    }

    pub fn read_steps(&self, scenario: &Scenario, id: TransactionId, steps: &mut Vec<Step>) {
        let client = &self.clients[id];
        let Some(timestamp) = client.read_timestamp else {
            steps.push(Step::Begin(id));
            return;
        };
        let Some(key) = self.next_read(scenario, id) else { return };
        // A read that is refused TOO_OLD ends its transaction, so it needs no step.
        let can_serve = |range: &Range| range.keys.contains(key) && timestamp >= range.floor;
        if self.deposed.as_deref().is_some_and(can_serve) {
            steps.push(Step::ServeReadAtDeposedLeader(id, key));
        }
        let Some(read) = client.waiting_read else {
            steps.push(Step::ReceiveRead(id, key));
            return;
        };
        let waits = read.batch || read.locks.contains(&true);
        if !waits && can_serve(self.owner(key)) {
            steps.push(Step::ServeRead(id, key));
        }
    }

    pub fn begin(&mut self, id: TransactionId) {
        let predecessor = self.clients.iter().filter_map(|client| client.acknowledged).max();
        let timestamp = self.next_timestamp();
        self.clients[id].predecessor = predecessor;
        self.clients[id].read_timestamp = Some(timestamp);
    }

    pub fn receive_read(&mut self, scenario: &Scenario, id: TransactionId, key: Key) {
        let range = self.owner(key);
        let batch = !range.is_idle() && !scenario.has(Fault::ReadIgnoresBatch);
        let locks = std::array::from_fn(|holder| {
            let writes = scenario.transactions[transaction_of(holder)].writes;
            let exclusive = range.locks[holder].within(writes);
            exclusive.contains(key) && !scenario.has(Fault::ReadIgnoresLocks)
        });
        self.clients[id].waiting_read = Some(WaitingRead { key, batch, locks });
    }

    pub fn serve_read(&mut self, id: TransactionId, key: Key) {
        let range = self.owner(key).clone();
        self.serve_read_from(&range, id, key);
    }

    pub fn serve_read_at_deposed_leader(&mut self, id: TransactionId, key: Key) {
        let range = self.deposed.clone().expect("a leader was deposed");
        self.serve_read_from(&range, id, key);
    }

    fn serve_read_from(&mut self, range: &Range, id: TransactionId, key: Key) {
        let client = &mut self.clients[id];
        let timestamp = client.read_timestamp.expect("the transaction has begun");
        client.values_read[key] = Some(range.value_at(key, timestamp));
        client.waiting_read = None;
    }

    /// Runs after every step, so that a later batch or lock is not taken for the awaited one.
    pub fn wake_reads(&mut self) {
        for id in 0..self.clients.len() {
            let Some(mut read) = self.clients[id].waiting_read else { continue };
            let range = self.owner(read.key);
            read.batch &= !range.is_idle();
            for (awaited, locked) in read.locks.iter_mut().zip(range.locks) {
                *awaited &= locked.contains(read.key);
            }
            self.clients[id].waiting_read = Some(read);
        }
    }
}
