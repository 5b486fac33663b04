//! [`Journal`]: the write-ahead log. Recovery and change feeds read it. [`format`] has the bytes of
//! its records, and [`format1`] those that earlier versions wrote.
//!
//! # Order
//! A writer appends to the journal while it holds the latch of the key's newest record. It does so
//! after every other step that can fail, and before any reader can see the write. So the journal
//! has the writes of one key in the order in which they took effect.

mod format;
mod format1;

use std::sync::Arc;

use ferrokit_engine::{
    BatchOp, CommitTicket, Completion, Delta, Durability, Error, KeyEdit, KeyspaceId, Result,
    UnixMillis,
};
use ferrokit_storage::{DurableCore, Log, LogPosition, SpaceEffect};

use self::format::{Encoder, Head};
use crate::primitive::{AtomicU64, Ordering};
use crate::store::operations::scratch::Scratch;

/// A value of this length goes from a batch straight to the log. Shorter parts are slower to sum.
const UNCOPIED_BYTES_MIN: usize = 2 << 10;

/// Returns the maximum overhead of a record with `changes` changes, beyond keys and values, in any
/// format.
pub(crate) const fn overhead_bytes(changes: usize) -> usize {
    format1::HEADER_BYTES + changes * format::HEAD_BYTES_MAX
}

/// How a write is logged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Logging {
    pub(crate) durability: Durability,
    /// Whether the caller waits for the record at once.
    pub(crate) completion: Completion,
}

impl From<Durability> for Logging {
    fn from(durability: Durability) -> Self {
        Self { durability, completion: Completion::Applied }
    }
}

/// One change of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    Put {
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    },
    Delete {
        keyspace: KeyspaceId,
        key: &'a [u8],
    },
    Clear {
        keyspace: KeyspaceId,
    },
    Swap {
        a: KeyspaceId,
        b: KeyspaceId,
    },
    /// The key was removed because it had expired.
    Expired {
        keyspace: KeyspaceId,
        key: &'a [u8],
    },
    Edit(KeyEdit<'a>),
}

impl<'a> Change<'a> {
    /// The key that it changes, if it is about one.
    pub(crate) fn key(&self) -> Option<(KeyspaceId, &'a [u8])> {
        match *self {
            Self::Put { keyspace, key, .. }
            | Self::Delete { keyspace, key }
            | Self::Expired { keyspace, key }
            | Self::Edit(KeyEdit { keyspace, key, .. }) => Some((keyspace, key)),
            Self::Clear { .. } | Self::Swap { .. } => None,
        }
    }
}

impl<'a> From<Change<'a>> for Delta<'a> {
    fn from(change: Change<'a>) -> Self {
        use ferrokit_engine::Change as Shown;
        Self::Change(match change {
            Change::Put { keyspace, key, value, expire_at } => {
                Shown::Put { keyspace, key, value, expire_at }
            }
            Change::Delete { keyspace, key } => Shown::Delete { keyspace, key },
            Change::Clear { keyspace } => Shown::Clear { keyspace },
            Change::Swap { a, b } => Shown::Swap { a, b },
            Change::Expired { keyspace, key } => Shown::Expired { keyspace, key },
            Change::Edit(edit) => return Self::Edit(edit),
        })
    }
}

impl<'a> From<BatchOp<'a>> for Change<'a> {
    fn from(op: BatchOp<'a>) -> Self {
        match op {
            BatchOp::Put { keyspace, key, value, expire_at } => {
                Self::Put { keyspace, key, value, expire_at }
            }
            BatchOp::Delete { keyspace, key } => Self::Delete { keyspace, key },
        }
    }
}

impl<'a> Change<'a> {
    /// Returns whether the change can free space. Such a change is accepted on a full device.
    fn frees_space(self) -> bool {
        !matches!(self, Self::Put { .. } | Self::Edit(_))
    }

    /// Returns the effect of the change at `time`: a put that had already expired is a delete.
    pub(crate) fn made_at(self, time: UnixMillis) -> Self {
        match self {
            Self::Put { keyspace, key, expire_at: Some(at), .. } if at <= time => {
                Self::Delete { keyspace, key }
            }
            other => other,
        }
    }
}

/// Appends the engine's writes to the log, and tracks when a checkpoint is due.
pub(crate) struct Journal {
    core: DurableCore,
    /// When the log is beyond this position, a checkpoint is due.
    checkpoint_due: AtomicU64,
    /// When it is beyond this one, the reserve of space may have become too small.
    resize_due: AtomicU64,
    /// The current checkpoint covers the log before this position.
    covered: AtomicU64,
}

impl Journal {
    /// Creates the journal on the log of `core`. The current checkpoint covers the log before
    /// `covered`.
    pub(crate) fn new(core: DurableCore, covered: LogPosition) -> Self {
        Self {
            core,
            checkpoint_due: AtomicU64::new(u64::MAX),
            resize_due: AtomicU64::new(u64::MAX),
            covered: AtomicU64::new(covered.0),
        }
    }

    /// Returns the core that all durable engines are built on.
    #[inline]
    pub(crate) fn core(&self) -> &DurableCore {
        &self.core
    }

    /// Sets the log position at which the next checkpoint is due.
    pub(crate) fn set_checkpoint_due(&self, at: LogPosition) {
        self.checkpoint_due.store(at.0, Ordering::Relaxed);
    }

    /// Returns whether a checkpoint is due.
    pub(crate) fn is_checkpoint_due(&self) -> bool {
        self.core.log().end().0 >= self.checkpoint_due.load(Ordering::Relaxed)
    }

    /// Asks for a turn of the upkeep job once the log has grown by so many bytes.
    pub(crate) fn set_resize_due_after(&self, bytes: u64) {
        self.resize_due.store(self.log().end().0.saturating_add(bytes), Ordering::Relaxed);
    }

    /// Returns whether the record behind a ticket made a checkpoint or a larger reserve due.
    #[inline]
    pub(crate) fn makes_upkeep_due(&self, ticket: CommitTicket) -> bool {
        let end = ticket.os.max(ticket.synced);
        end >= self.checkpoint_due.load(Ordering::Relaxed)
            || end >= self.resize_due.load(Ordering::Relaxed)
    }

    /// Notes that the current checkpoint covers the log up to `before`.
    pub(crate) fn note_covered(&self, before: LogPosition) {
        self.covered.store(before.0, Ordering::Relaxed);
    }

    /// Removes the files of the log that the current checkpoint covers. Blocks.
    ///
    /// # Errors
    /// Those of [`Log::trim`].
    pub(crate) fn trim(&self) -> Result<()> {
        self.log().trim(LogPosition(self.covered.load(Ordering::Relaxed)))
    }

    /// As [`trim`](Self::trim), but keeps so many files for reuse until the next one.
    ///
    /// # Errors
    /// Those of [`Log::trim`].
    pub(crate) fn trim_recycling(&self, spares_max: usize) -> Result<()> {
        self.log().trim_recycling(LogPosition(self.covered.load(Ordering::Relaxed)), spares_max)
    }

    /// Returns the bytes of the log that no checkpoint covers yet.
    pub(crate) fn uncovered_bytes(&self) -> u64 {
        self.core.log().end().0.saturating_sub(self.covered.load(Ordering::Relaxed))
    }

    /// Returns the log.
    pub(crate) fn log(&self) -> &Arc<Log> {
        self.core.log()
    }

    /// Appends a change of one key before it becomes visible. Returns the ticket that its readers
    /// must wait for.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    #[inline]
    pub(crate) fn append(
        &self,
        hash: u64,
        change: Change<'_>,
        logging: Logging,
    ) -> Result<CommitTicket> {
        let ticket = self.append_unnoted(change, logging)?;
        self.core.note_pending(hash, ticket);
        Ok(ticket)
    }

    /// Appends a change without noting its ticket for a key. After a clear or a swap, readers get
    /// the ticket from the keyspace map.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    #[inline(always)]
    pub(crate) fn append_unnoted(
        &self,
        change: Change<'_>,
        logging: Logging,
    ) -> Result<CommitTicket> {
        let mut head = Head::default();
        let (key, value) = Encoder::default().encode(change, true, &mut head);
        self.append_record(&[head.as_bytes(), key, value], &[], change.frees_space(), logging)
    }

    #[inline]
    fn append_record(
        &self,
        parts: &[&[u8]],
        owners: &[Arc<Vec<u8>>],
        frees_space: bool,
        logging: Logging,
    ) -> Result<CommitTicket> {
        let Logging { durability, completion } = logging;
        let effect = if frees_space { SpaceEffect::Frees } else { SpaceEffect::Takes };
        let appended = self.log().append_sharing(completion, parts, owners, durability, effect)?;
        Ok(appended.ticket(durability))
    }

    /// Appends a batch, which is not empty, as one record. The log may keep the `owners` of its values.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    pub(crate) fn append_batch<'c>(
        &self,
        hashes: impl Iterator<Item = u64>,
        changes: impl Iterator<Item = Change<'c>>,
        owners: &[Arc<Vec<u8>>],
        logging: Logging,
    ) -> Result<CommitTicket> {
        let mut frees_space = true;
        let mut record = Scratch::take();
        let mut encoder = Encoder::default();
        let mut head = Head::default();
        let mut long_values = Vec::new();
        let mut add = |change: Change<'c>, is_last: bool| {
            frees_space &= change.frees_space();
            let (key, value) = encoder.encode(change, is_last, &mut head);
            record.extend_from_slice(head.as_bytes());
            record.extend_from_slice(key);
            match value.len() {
                ..UNCOPIED_BYTES_MIN => record.extend_from_slice(value),
                _ => long_values.push((record.len(), value)),
            }
        };
        // Unlike a loop, `reduce` takes no call for each change of a chain of iterators.
        let last = changes.reduce(|change, next| {
            add(change, false);
            next
        });
        last.into_iter().for_each(|change| add(change, true));
        let ticket = match long_values.is_empty() {
            true => self.append_record(&[&record], &[], frees_space, logging)?,
            false => {
                let parts = interleaved(&record, &long_values);
                self.append_record(&parts, owners, frees_space, logging)?
            }
        };
        if !matches!(self.log().is_committed(ticket), Ok(true)) {
            hashes.for_each(|hash| self.core.pending().note(hash, ticket));
        }
        Ok(ticket)
    }

    /// Returns the ticket that a reader of one key must wait for. Call it after the read.
    #[inline]
    pub(crate) fn ticket(&self, hash: u64) -> CommitTicket {
        self.core.pending().ticket(hash)
    }

    /// Returns the ticket that a reader of arbitrary keys must wait for. Call it after the read.
    pub(crate) fn ticket_all(&self) -> CommitTicket {
        self.core.pending().ticket_all()
    }
}

/// Returns the parts of a record. Each long value comes with its offset among the other bytes.
#[cold]
fn interleaved<'a>(others: &'a [u8], long_values: &[(usize, &'a [u8])]) -> Vec<&'a [u8]> {
    let mut parts = Vec::new();
    let mut start = 0;
    for &(offset, value) in long_values {
        parts.extend([&others[start..offset], value]);
        start = offset;
    }
    parts.push(&others[start..]);
    parts
}

/// Returns the changes of the record at `at`, in order. `keys` is a buffer for their keys.
///
/// A replay does not depend on the clock: a put that had expired when it was made is logged as a
/// delete.
///
/// # Errors
/// `Corruption`.
pub(crate) fn decode<'a>(
    at: LogPosition,
    bytes: &'a [u8],
    keys: &'a mut Vec<u8>,
) -> Result<Vec<Change<'a>>> {
    let changes = match bytes {
        [format1::FORMAT, rest @ ..] => format1::decode(rest),
        _ => format::decode(bytes, keys),
    };
    changes.ok_or_else(|| {
        Error::corruption("hybridlog.replay", "no record of this engine", "log", at.0)
    })
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(first in 0..8_u8, bytes: Vec<u8>) {
            let _ = decode(LogPosition(7), &bytes, &mut Vec::new());
            let _ = decode(LogPosition(7), &[&[first], &bytes[..]].concat(), &mut Vec::new());
        }
    }
}
