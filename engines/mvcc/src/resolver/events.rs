//! [`Events`]: the writes of whole ranges since the oldest view. They leave no versions of keys.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, Result, Snapshot};

use crate::core::conflict;
use crate::name::{Name, NameSet};
use crate::timestamps::Timestamp;

/// The bytes of written ranges that are remembered. Transactions from before those conflict.
const RANGE_BYTES_MAX: usize = 4 << 20;

/// Where older views find the entries that a clear, a swap or a bulk write has replaced.
pub(crate) enum Move {
    /// In a snapshot of the inner engine from just before.
    Frozen(Arc<dyn Snapshot>),
    /// In the other of the two keyspaces.
    Swapped,
    /// Nowhere.
    Lost,
}

/// Where a view finds the newest versions of a keyspace.
pub(crate) struct Location {
    pub(crate) keyspace: KeyspaceId,
    /// `None` for the inner engine itself.
    pub(crate) frozen: Option<Arc<dyn Snapshot>>,
    /// Commits from here on have not changed that place.
    pub(crate) until: Timestamp,
    /// The location holds while [`Events::generation`] has this value.
    pub(crate) generation: u64,
}

#[derive(Default)]
pub(crate) struct Events {
    pub(super) moves: VecDeque<(Timestamp, [KeyspaceId; 2], Move)>,
    ranges: VecDeque<(Timestamp, Range<Name>)>,
    range_bytes: usize,
    /// The timestamp of the last range that was forgotten.
    forgotten: Timestamp,
    pub(crate) generation: u64,
    /// Whether the inner engine is running a swap, so that no location is known.
    pub(crate) is_swapping: bool,
}

impl Events {
    pub(crate) fn locate(&self, keyspace: KeyspaceId, view: Timestamp) -> Result<Location> {
        let mut found =
            Location { keyspace, frozen: None, until: Timestamp::MAX, generation: self.generation };
        for (at, [a, b], how) in self.moves.range(self.moves.partition_point(|it| it.0 <= view)..) {
            if found.keyspace != *a && found.keyspace != *b {
                continue;
            }
            match how {
                Move::Swapped => found.keyspace = if found.keyspace == *a { *b } else { *a },
                Move::Frozen(snapshot) => {
                    return Ok(Location {
                        frozen: Some(Arc::clone(snapshot)),
                        until: *at,
                        ..found
                    });
                }
                Move::Lost => return Err(conflict("the keyspace was replaced; begin again")),
            }
        }
        Ok(found)
    }

    pub(super) fn record(&mut self, timestamp: Timestamp, range: Range<Name>) {
        self.range_bytes += memory_of(&range);
        // A prepared transaction may commit below later ones.
        self.ranges.insert(self.ranges.partition_point(|it| it.0 <= timestamp), (timestamp, range));
        while self.range_bytes > RANGE_BYTES_MAX {
            self.forget_range();
        }
    }

    /// Whether a range that was written after `since` is one that `matters`.
    pub(super) fn any_since(
        &self,
        since: Timestamp,
        matters: impl Fn(&Range<Name>) -> bool,
    ) -> bool {
        let mut later = self.ranges.iter().rev().take_while(|(at, _)| *at > since);
        self.forgotten > since || later.any(|(_, range)| matters(range))
    }

    pub(super) fn overlap(&self, since: Timestamp, names: &NameSet) -> bool {
        self.any_since(since, |range| names.overlaps(range))
    }

    /// Forgets the events that the oldest view has seen. Returns the moves, for the caller to free.
    pub(super) fn prune(&mut self, oldest: Timestamp) -> Vec<Move> {
        while self.ranges.front().is_some_and(|(at, _)| *at <= oldest) {
            self.forget_range();
        }
        match self.moves.partition_point(|it| it.0 <= oldest) {
            0 => Vec::new(),
            seen => self.moves.drain(..seen).map(|(.., how)| how).collect(),
        }
    }

    fn forget_range(&mut self) {
        if let Some((at, range)) = self.ranges.pop_front() {
            self.forgotten = self.forgotten.max(at);
            self.range_bytes -= memory_of(&range);
        }
    }
}

fn memory_of(range: &Range<Name>) -> usize {
    size_of::<Range<Name>>() + range.start.key.len() + range.end.key.len()
}
