//! Options and results of operations: durability, completion, tickets.

use crate::entry::Sequence;

/// What a completed write survives. An engine that lacks a level returns `Unsupported`; it never
/// weakens a level silently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Durability {
    /// Nothing: the write may be lost when the process ends.
    Memory,
    /// The end of the process: the operating system has the bytes.
    Os,
    /// A power failure: the device has the bytes.
    #[default]
    Synced,
}

/// When an operation completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Completion {
    /// When everything that the operation saw or wrote is durable, each write at its own level.
    #[default]
    Durable,
    /// As soon as it has taken effect. The caller must await the returned [`CommitTicket`] with
    /// [`KvEngine::committed`](crate::KvEngine::committed) before it shows the result. A server can
    /// await one ticket for a whole pipelined batch.
    Applied,
}

/// How far the log must be durable before a result may be shown.
///
/// It has a log position of one engine instance for each durability level. Joined tickets cover all
/// their operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct CommitTicket {
    /// The operating system must have the log up to this position.
    pub os: u64,
    /// The device must have the log up to this position.
    pub synced: u64,
}

impl CommitTicket {
    /// Nothing to wait for.
    pub const NONE: Self = Self { os: 0, synced: 0 };

    /// Returns the ticket of a record that ends at log position `end`, written at `durability`.
    #[inline]
    pub const fn at(end: u64, durability: Durability) -> Self {
        match durability {
            Durability::Memory => Self::NONE,
            Durability::Os => Self { os: end, synced: 0 },
            Durability::Synced => Self { os: end, synced: end },
        }
    }

    /// Returns a ticket that covers both.
    #[inline]
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self { os: self.os.max(other.os), synced: self.synced.max(other.synced) }
    }
}

/// Options of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// When the read completes.
    pub completion: Completion,
}

impl ReadOptions {
    /// Completes as soon as the value was read; see [`Completion::Applied`].
    pub const APPLIED: Self = Self { completion: Completion::Applied };
}

/// Options of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteOptions {
    /// What the write survives.
    pub durability: Durability,
    /// When the write completes.
    pub completion: Completion,
    /// Reports in [`Written::existed`] whether the key was present before. This may cost a read.
    pub report_existed: bool,
}

impl WriteOptions {
    /// Returns the default options with durability `level`.
    pub const fn with_durability(level: Durability) -> Self {
        Self { durability: level, completion: Completion::Durable, report_existed: false }
    }

    /// Returns these options, with a report of whether the key was present.
    #[must_use]
    pub const fn reporting_existed(mut self) -> Self {
        self.report_existed = true;
        self
    }

    /// Returns these options, but the write completes as soon as it has taken effect.
    #[must_use]
    pub const fn applied(mut self) -> Self {
        self.completion = Completion::Applied;
        self
    }
}

/// The result of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Seen {
    /// The number of requested keys that were present, and so visited.
    pub found: usize,
    /// Must be durable before the result is shown. [`CommitTicket::NONE`] after
    /// [`Completion::Durable`].
    pub ticket: CommitTicket,
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Written {
    /// Whether the key was present before. `None` unless requested; an update always reports it.
    pub existed: Option<bool>,
    /// The number of the write, if the engine numbers writes and one took place.
    pub sequence: Option<Sequence>,
    /// Must be durable before the result is shown. [`CommitTicket::NONE`] after
    /// [`Completion::Durable`].
    pub ticket: CommitTicket,
}

/// The number of entries in a keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyspaceLen {
    /// The number of entries. Expired entries that are not collected yet may count.
    pub entries: u64,
    /// Whether the number is exact. Otherwise it is an estimate.
    pub exact: bool,
}
