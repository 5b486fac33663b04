//! One range: its replicated state, its leader's volatile state, and the checks on a part.

use crate::keys::{KEY_COUNT, Key, Keys};
use crate::scenario::{Fault, Scenario, TRANSACTION_COUNT};
use crate::state::{ATTEMPT_COUNT, AttemptId, Timestamp, TransactionId, transaction_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Version {
    pub timestamp: Timestamp,
    pub writer: TransactionId,
}

/// The transactions whose appends a value holds.
pub type Value = [bool; TRANSACTION_COUNT];

/// A commit that has its timestamp and is being replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Batch {
    pub attempt: AttemptId,
    pub timestamp: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Range {
    pub keys: Keys,
    /// The appends to each key, in the order in which they were applied.
    pub versions: [Vec<Version>; KEY_COUNT],
    pub last_timestamp: Timestamp,
    pub fence: Timestamp,
    /// The keys that each attempt has locked; exclusively if its transaction writes them.
    pub locks: [Keys; ATTEMPT_COUNT],
    pub decisions: [Option<Timestamp>; ATTEMPT_COUNT],
    pub id_records: [Option<Timestamp>; TRANSACTION_COUNT],
    /// Volatile. The leader's window is the part of `versions` above it.
    pub floor: Timestamp,
    /// Volatile.
    pub batch: Option<Batch>,
}

pub enum Check {
    Passed,
    Wait,
    /// CONFLICT or TOO_OLD, which promise the client the same thing.
    Refused,
}

impl Range {
    pub fn is_idle(&self) -> bool {
        self.batch.is_none()
    }

    pub fn has_lock(&self, attempt: AttemptId) -> bool {
        !self.locks[attempt].is_empty()
    }

    pub fn value_at(&self, key: Key, timestamp: Timestamp) -> Value {
        let mut value = Value::default();
        for version in &self.versions[key] {
            value[version.writer] |= version.timestamp <= timestamp;
        }
        value
    }

    pub fn write(&mut self, keys: Keys, version: Version) {
        for key in keys.iter() {
            self.versions[key].push(version);
        }
        self.last_timestamp = self.last_timestamp.max(version.timestamp);
    }

    /// The checks that a prepare and a commit share.
    pub fn check(
        &self,
        scenario: &Scenario,
        attempt: AttemptId,
        part: Keys,
        read_timestamp: Timestamp,
    ) -> Check {
        let id = transaction_of(attempt);
        // A merge can bring an attempt to its own lock, which it must not wait for.
        let mut others = (0..ATTEMPT_COUNT).filter(|&holder| holder != attempt);
        if others.any(|holder| self.lock_blocks(scenario, holder, id, part)) {
            return Check::Wait;
        }
        let reads = scenario.transactions[id].reads.within(part);
        let too_old = !reads.is_empty() && read_timestamp < self.floor;
        let conflict = reads.iter().any(|key| self.changed_after(key, read_timestamp));
        if too_old || conflict { Check::Refused } else { Check::Passed }
    }

    fn changed_after(&self, key: Key, timestamp: Timestamp) -> bool {
        let window_start = timestamp.max(self.floor);
        self.versions[key].iter().any(|version| version.timestamp > window_start)
    }

    fn lock_blocks(
        &self,
        scenario: &Scenario,
        holder: AttemptId,
        id: TransactionId,
        part: Keys,
    ) -> bool {
        let holder_id = transaction_of(holder);
        if holder_id == id && !scenario.has(Fault::NoWaitForOwnLock) {
            return self.has_lock(holder);
        }
        let common = self.locks[holder].within(part);
        let written = scenario.transactions[id].writes;
        let written_by_holder = scenario.transactions[holder_id].writes;
        common.overlaps(written) || common.overlaps(written_by_holder)
    }
}
