//! The change feed: reads the engine's log from a position on.

use crate::deltas::{DeltaFeed, whole_values};
use crate::entry::{KeyspaceId, Sequence, UnixMillis};
use crate::op::Op;

/// A position in the engine's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ChangePosition(pub u64);

/// Says which positions mean the same changes as in this log. A log takes a new id whenever it might
/// give a position to a second change: after a crash, and in a copy of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogHistory {
    /// The id under which the log hands out positions. It is never 0.
    pub id: u64,
    /// Earlier ids, the latest first, each with the position at which the log left it.
    pub forks: Vec<(u64, ChangePosition)>,
}

impl LogHistory {
    /// Returns whether the changes before `position` in the history `id` are those of this log.
    pub fn contains(&self, id: u64, position: ChangePosition) -> bool {
        id == self.id || self.forks.iter().any(|&(earlier, end)| earlier == id && position <= end)
    }
}

/// One change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<'a> {
    /// A value was stored.
    Put {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// The expiry, if any.
        expire_at: Option<UnixMillis>,
    },
    /// A key was removed.
    Delete {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
    },
    /// All keys from `from` (included) to `to` (excluded) were removed.
    DeleteRange {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The start of the range, included.
        from: &'a [u8],
        /// The end of the range, excluded. `None`: the range has no end.
        to: Option<&'a [u8]>,
    },
    /// A key was collected because it had expired. Emitted exactly once per expiry.
    Expired {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
    },
    /// A keyspace was emptied.
    Clear {
        /// The keyspace.
        keyspace: KeyspaceId,
    },
    /// Two keyspaces were exchanged.
    Swap {
        /// One keyspace.
        a: KeyspaceId,
        /// The other keyspace.
        b: KeyspaceId,
    },
}

/// The changes that took effect together: one write, or one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeBatch<'a> {
    /// The position after this batch. A feed that is opened there continues with the next one.
    pub next: ChangePosition,
    /// The number of the last write, if the engine numbers writes.
    pub sequence: Option<Sequence>,
    /// The changes in their order.
    pub changes: &'a [Change<'a>],
}

/// Opens change feeds.
pub trait Changes: Send + Sync {
    /// Returns the position after everything that has taken effect so far.
    fn position(&self) -> ChangePosition;

    /// Returns the history of the positions. `None` if they mean nothing after the engine is closed.
    fn history(&self) -> Option<LogHistory> {
        None
    }

    /// Returns whether the engine can tell, without a read, that no change lies between two of its
    /// positions. They may differ even so, because a log also records that it was closed.
    fn has_no_change_between(&self, from: ChangePosition, to: ChangePosition) -> bool {
        from == to
    }

    /// Returns the oldest position at which a feed can be opened, if the engine knows it.
    fn oldest_position(&self) -> Option<ChangePosition> {
        None
    }

    /// Returns whether the open feeds hold so much in memory that writes may soon be refused.
    fn is_crowded(&self) -> bool {
        false
    }

    /// Opens a feed of the changes from position `from` on, or from this moment if it is `None`.
    ///
    /// While a feed is open, the log after its position is not trimmed. Writes at
    /// [`Durability::Memory`](crate::Durability::Memory) may be missing from the log, unless a feed
    /// was open.
    ///
    /// This feed reports whole values. While it is open, the engine logs each
    /// [edit](crate::KvEngine::edit) as a put.
    ///
    /// # Errors
    /// `NotFound` if `from` was trimmed, or if the feed meets entries that were
    /// [ingested](crate::Bulk::ingest) past the log: read the whole state again, and continue from
    /// its position. The same if the feed meets an edit that was logged before it was opened.
    /// `InvalidArgument` if `from` is after the end of the log; `Closed`.
    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>>;

    /// Opens a feed as [`subscribe`](Self::subscribe) does, but one that carries edits.
    ///
    /// # Errors
    /// As [`subscribe`](Self::subscribe), except for edits.
    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        self.subscribe(from).map(whole_values)
    }
}

/// An open change feed. It delivers every change once, in order, and only those that are durable
/// at the level they were written with.
pub trait ChangeFeed: Send {
    /// Visits the next batches, about `budget_bytes` of them. Waits until there is at least one. If
    /// the operation is dropped, the batches that were not visited come again.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `Poisoned`; `Closed` after the last change of a closed engine.
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition>;

    /// Returns the position after the last batch that was visited.
    fn position(&self) -> ChangePosition;
}
