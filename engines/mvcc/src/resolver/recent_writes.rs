//! [`RecentWrites`]: the last writes to the index of versions, in the order of time.
//!
//! A range may hold many keys that were written before a view, such as the removed head of a queue.
//! This list names the few that were written after it.

use std::collections::VecDeque;

use crate::name::Name;
use crate::timestamps::Timestamp;

const WRITES_MAX: usize = 8192;
const KEY_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct RecentWrites {
    /// Each with the greatest timestamp so far, because a prepared commit may have an earlier one.
    writes: VecDeque<(Timestamp, Name)>,
    key_bytes: usize,
    /// Every write with a greater timestamp is in the list.
    complete_after: Timestamp,
}

impl RecentWrites {
    pub(super) fn push(&mut self, timestamp: Timestamp, name: Name) {
        let greatest = self.writes.back().map_or(timestamp, |(last, _)| timestamp.max(*last));
        self.key_bytes += name.key.len();
        self.writes.push_back((greatest, name));
        while (self.writes.len() >= WRITES_MAX || self.key_bytes > KEY_BYTES_MAX)
            && let Some((oldest, name)) = self.writes.pop_front()
        {
            self.key_bytes -= name.key.len();
            self.omit(oldest);
        }
    }

    /// Notes that a write is not in the list.
    pub(super) fn omit(&mut self, timestamp: Timestamp) {
        self.complete_after = self.complete_after.max(timestamp);
    }

    /// At least the keys that were written after `timestamp`. `None` if the list lacks some.
    pub(super) fn after(
        &self,
        timestamp: Timestamp,
    ) -> Option<impl ExactSizeIterator<Item = &Name>> {
        let first = self.writes.partition_point(|(written, _)| *written <= timestamp);
        (self.complete_after <= timestamp).then(|| self.writes.range(first..).map(|(_, name)| name))
    }
}
