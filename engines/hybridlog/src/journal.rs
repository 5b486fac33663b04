//! [`Journal`]: the write-ahead log, and the format of its records. Recovery and change feeds read
//! it.
//!
//! ```text
//! record = format(1) time_ms(8) count(4) change*
//! change = 1 keyspace(4) key_len(4) value_len(4) expire_at(8) key value    a put; 0 = no expiry
//!        | 2 keyspace(4) key_len(4) key                                    a delete
//!        | 3 keyspace(4)                                                   a clear
//!        | 4 keyspace(4) keyspace(4)                                       a swap
//!        | 5 keyspace(4) key_len(4) key                                    an expiry
//!        | 6 keyspace(4) key_len(4) edit_len(4) expire_at(8) key splices   an edit
//!        | 7 keyspace(1) key_len(1) edit_len(2) key splices                one without an expiry
//! ```
//! Numbers are little-endian. A record is replayed as a whole, and a batch is one record.
//!
//! # Order
//! A writer appends to the journal while it holds the latch of the key's newest record. It does so
//! after every other step that can fail, and before any reader can see the write. So the journal
//! has the writes of one key in the order in which they took effect.

use std::sync::Arc;

use ferrokit_engine::{
    BatchOp, CommitTicket, Delta, Durability, Error, KeyEdit, KeyspaceId, Result, Splices,
    UnixMillis,
};
use ferrokit_storage::{DurableCore, Log, LogPosition, SpaceEffect};

use crate::primitive::{AtomicU64, Ordering};

const FORMAT: u8 = 1;
const PUT: u8 = 1;
const DELETE: u8 = 2;
const CLEAR: u8 = 3;
const SWAP: u8 = 4;
const EXPIRED: u8 = 5;
const EDIT: u8 = 6;
const SHORT_EDIT: u8 = 7;
/// Bytes of a record before its changes.
const HEADER_BYTES: usize = 13;
/// Bytes of a put beside its key and value: no change takes more.
const PUT_BYTES: usize = 21;

/// Returns the maximum overhead of a record with `changes` changes, beyond keys and values.
pub(crate) const fn overhead_bytes(changes: usize) -> usize {
    HEADER_BYTES + changes * PUT_BYTES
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
            // 0 encodes "no expiry". A put that expires at time 0 is never visible, so it is a
            // delete.
            BatchOp::Put { keyspace, key, expire_at: Some(UnixMillis(0)), .. } => {
                Self::Delete { keyspace, key }
            }
            BatchOp::Put { keyspace, key, value, expire_at } => {
                Self::Put { keyspace, key, value, expire_at }
            }
            BatchOp::Delete { keyspace, key } => Self::Delete { keyspace, key },
        }
    }
}

impl<'a> Change<'a> {
    /// Returns the timestamp to log: `now`, but always before a put's expiry. Replay would
    /// otherwise take the put for one that had already expired.
    pub(crate) fn time(self, now: UnixMillis) -> UnixMillis {
        match self {
            Self::Put { expire_at: Some(at), .. } if at <= now => {
                UnixMillis(at.0.saturating_sub(1))
            }
            _ => now,
        }
    }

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

    /// Returns the encoded fixed part (a buffer and its used length), the key and the value.
    fn parts(self) -> ([u8; PUT_BYTES], usize, &'a [u8], &'a [u8]) {
        let mut fixed = [0; PUT_BYTES];
        // A command on a collection makes several edits of a few bytes each.
        if let Self::Edit(KeyEdit { keyspace, key, splices, expire_at: None }) = self
            && let (Ok(keyspace), Ok(key_len)) = (keyspace.0.try_into(), key.len().try_into())
            && let Ok([low, high]) = splices.as_bytes().len().try_into().map(u16::to_le_bytes)
        {
            fixed[..5].copy_from_slice(&[SHORT_EDIT, keyspace, key_len, low, high]);
            return (fixed, 5, key, splices.as_bytes());
        }
        let mut len = 0;
        let mut push = |bytes: &[u8]| {
            fixed[len..len + bytes.len()].copy_from_slice(bytes);
            len += bytes.len();
        };
        // Keys and values are checked against limits far below 4 GiB.
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes();
        let mut with_value =
            |tag, keyspace: KeyspaceId, key, value, expire_at: Option<UnixMillis>| {
                push(&[tag]);
                push(&keyspace.0.to_le_bytes());
                push(&length(key));
                push(&length(value));
                push(&expire_at.map_or(0, |at| at.0).to_le_bytes());
                (key, value)
            };
        let (key, value): (&[u8], &[u8]) = match self {
            Self::Put { keyspace, key, value, expire_at } => {
                with_value(PUT, keyspace, key, value, expire_at)
            }
            Self::Edit(KeyEdit { keyspace, key, splices, expire_at }) => {
                with_value(EDIT, keyspace, key, splices.as_bytes(), expire_at)
            }
            Self::Delete { keyspace, key } | Self::Expired { keyspace, key } => {
                push(&[if matches!(self, Self::Delete { .. }) { DELETE } else { EXPIRED }]);
                push(&keyspace.0.to_le_bytes());
                push(&length(key));
                (key, &[])
            }
            Self::Clear { keyspace } => {
                push(&[CLEAR]);
                push(&keyspace.0.to_le_bytes());
                (&[], &[])
            }
            Self::Swap { a, b } => {
                push(&[SWAP]);
                push(&a.0.to_le_bytes());
                push(&b.0.to_le_bytes());
                (&[], &[])
            }
        };
        (fixed, len, key, value)
    }
}

/// Returns the effect of a write on device space.
fn effect_of(frees_space: bool) -> SpaceEffect {
    if frees_space { SpaceEffect::Frees } else { SpaceEffect::Takes }
}

fn header(time: UnixMillis, count: usize) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[0] = FORMAT;
    header[1..9].copy_from_slice(&time.0.to_le_bytes());
    header[9..].copy_from_slice(&u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
    header
}

/// Appends the engine's writes to the log, and tracks when a checkpoint is due.
pub(crate) struct Journal {
    core: DurableCore,
    /// When the log is beyond this position, a checkpoint is due.
    checkpoint_due: AtomicU64,
    /// The current checkpoint covers the log before this position.
    covered: AtomicU64,
}

impl Journal {
    /// Creates the journal on the log of `core`. The current checkpoint covers the log before
    /// `covered`.
    pub(crate) fn new(core: DurableCore, covered: LogPosition) -> Self {
        Self { core, checkpoint_due: AtomicU64::new(u64::MAX), covered: AtomicU64::new(covered.0) }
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

    /// Returns whether the record behind a ticket made a checkpoint due.
    #[inline]
    pub(crate) fn makes_checkpoint_due(&self, ticket: CommitTicket) -> bool {
        ticket.os.max(ticket.synced) >= self.checkpoint_due.load(Ordering::Relaxed)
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
    pub(crate) fn append(
        &self,
        hash: u64,
        time: UnixMillis,
        change: Change<'_>,
        durability: Durability,
    ) -> Result<CommitTicket> {
        let ticket = self.append_unnoted(time, change, durability)?;
        self.core.note_pending(hash, ticket);
        Ok(ticket)
    }

    /// Appends a change without noting its ticket for a key. After a clear or a swap, readers get
    /// the ticket from the keyspace map.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    pub(crate) fn append_unnoted(
        &self,
        time: UnixMillis,
        change: Change<'_>,
        durability: Durability,
    ) -> Result<CommitTicket> {
        let (fixed, len, key, value) = change.parts();
        let parts: [&[u8]; 4] = [&header(time, 1), &fixed[..len], key, value];
        let effect = effect_of(change.frees_space());
        Ok(self.core.append(&parts, durability, effect)?.ticket(durability))
    }

    /// Appends a batch as one record.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    pub(crate) fn append_batch<'c>(
        &self,
        hashes: impl Iterator<Item = u64>,
        time: UnixMillis,
        changes: impl Iterator<Item = Change<'c>>,
        durability: Durability,
    ) -> Result<CommitTicket> {
        let mut frees_space = true;
        let parts =
            changes.inspect(|change| frees_space &= change.frees_space()).map(Change::parts);
        let parts: Vec<_> = parts.collect();
        let bytes: usize =
            parts.iter().map(|(_, len, key, value)| len + key.len() + value.len()).sum();
        let mut record = Vec::with_capacity(HEADER_BYTES + bytes);
        record.extend_from_slice(&header(time, parts.len()));
        for (fixed, len, key, value) in parts {
            record.extend_from_slice(&fixed[..len]);
            record.extend_from_slice(key);
            record.extend_from_slice(value);
        }
        let effect = effect_of(frees_space);
        let ticket = self.core.append(&[&record], durability, effect)?.ticket(durability);
        for hash in hashes {
            self.core.note_pending(hash, ticket);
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

/// A record that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JournalRecord<'a> {
    /// When it was written.
    pub(crate) time: UnixMillis,
    /// Its changes, in order.
    pub(crate) changes: Vec<Change<'a>>,
}

/// Reads the record at `at`.
///
/// # Errors
/// `Corruption`.
pub(crate) fn decode(at: LogPosition, bytes: &[u8]) -> Result<JournalRecord<'_>> {
    let corrupt = || Error::corruption("hybridlog.replay", "no record of this engine", "log", at.0);
    let mut input = Input(bytes);
    let mut read = || -> Option<JournalRecord<'_>> {
        if input.take(1)? != [FORMAT] {
            return None;
        }
        let time = UnixMillis(input.u64()?);
        let count = input.u32()? as usize;
        // A change takes at least 5 bytes: no more room is made than the record can fill.
        let mut changes = Vec::with_capacity(count.min(input.0.len() / 5));
        for _ in 0..count {
            changes.push(input.change()?);
        }
        (input.0.is_empty() && count > 0).then_some(JournalRecord { time, changes })
    };
    read().ok_or_else(corrupt)
}

/// Bytes yet to be read.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_le_bytes(self.take(4)?.try_into().ok()?))
    }

    fn u64(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.take(8)?.try_into().ok()?))
    }

    fn change(&mut self) -> Option<Change<'a>> {
        let tag = self.take(1)?[0];
        if tag == SHORT_EDIT {
            let [keyspace, key_len, low, high] = self.u32()?.to_le_bytes();
            let keyspace = KeyspaceId(keyspace.into());
            let key = self.take(key_len.into())?;
            let splices = Splices::from_bytes(self.take(u16::from_le_bytes([low, high]).into())?)?;
            return Some(Change::Edit(KeyEdit { keyspace, key, splices, expire_at: None }));
        }
        let keyspace = KeyspaceId(self.u32()?);
        Some(match tag {
            PUT | EDIT => {
                let key_len = self.u32()? as usize;
                let value_len = self.u32()? as usize;
                let expire_at = Some(self.u64()?).filter(|at| *at != 0).map(UnixMillis);
                let key = self.take(key_len)?;
                let value = self.take(value_len)?;
                if tag == PUT {
                    return Some(Change::Put { keyspace, key, value, expire_at });
                }
                Change::Edit(KeyEdit {
                    keyspace,
                    key,
                    splices: Splices::from_bytes(value)?,
                    expire_at,
                })
            }
            DELETE => {
                let key_len = self.u32()? as usize;
                Change::Delete { keyspace, key: self.take(key_len)? }
            }
            EXPIRED => {
                let key_len = self.u32()? as usize;
                Change::Expired { keyspace, key: self.take(key_len)? }
            }
            CLEAR => Change::Clear { keyspace },
            SWAP => Change::Swap { a: keyspace, b: KeyspaceId(self.u32()?) },
            _ => return None,
        })
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_record_comes_back_and_a_damaged_one_does_not() {
        let changes = [
            Change::Put {
                keyspace: KeyspaceId(1),
                key: b"k",
                value: b"value",
                expire_at: Some(UnixMillis(5)),
            },
            Change::Delete { keyspace: KeyspaceId(0), key: b"" },
            Change::Clear { keyspace: KeyspaceId(3) },
            Change::Swap { a: KeyspaceId(0), b: KeyspaceId(1) },
            Change::Expired { keyspace: KeyspaceId(2), key: b"x" },
            Change::Edit(KeyEdit {
                keyspace: KeyspaceId(1),
                key: b"k",
                splices: Splices::from_bytes(b"\x01\x00\x01v").unwrap(),
                expire_at: None,
            }),
        ];
        let mut bytes = header(UnixMillis(99), changes.len()).to_vec();
        for change in changes {
            let (fixed, len, key, value) = change.parts();
            bytes.extend_from_slice(&fixed[..len]);
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);
        }
        assert!(bytes.len() <= overhead_bytes(changes.len()) + 7);
        let record = decode(LogPosition(0), &bytes).unwrap();
        assert_eq!((record.time, &record.changes[..]), (UnixMillis(99), &changes[..]));
        for len in 0..bytes.len() {
            assert!(decode(LogPosition(0), &bytes[..len]).is_err());
        }
        bytes.push(0);
        assert!(decode(LogPosition(0), &bytes).is_err());
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let _ = decode(LogPosition(7), &bytes);
        }
    }
}
