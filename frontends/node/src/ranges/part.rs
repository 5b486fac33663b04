//! [`Part`]: what a commit reads and writes, in the keys of the cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use ferrokit_engine::{KeyspaceId, Sequence, StampAt, Versionstamp};
use ferrokit_proto::v1::{Operation, Range, Reason};
use tonic::Result;

use super::span::{key_in, successor};
use super::span_set::SpanSet;
use super::wire::{Part, Span, Write};
use crate::commit::{self, Commit};

/// Above every timestamp.
const TIMESTAMP_END: u64 = 1 << 63;

/// A commit with a versionstamped key, or across ranges, gets a timestamp within this of its start.
/// That bounds the keys that it must lock.
const TIMESTAMP_SPREAD: u64 = 1 << 32;

/// The keys that an item of a part touches.
pub(super) enum Keys<'a> {
    One(&'a Bytes),
    Many(Span),
}

/// How it touches them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
    /// It writes one of the keys, with its versionstamp at this offset.
    Stamp(u32),
}

pub(super) fn stamped(bytes: &[u8], offset: u32, timestamp: u64) -> Bytes {
    let mut bytes = bytes.to_vec();
    bytes[offset as usize..][..Versionstamp::BYTES]
        .copy_from_slice(&Versionstamp::of(Sequence(timestamp)).0);
    bytes.into()
}

impl Part {
    /// All of a commit. Its span and its start are set for each attempt.
    pub(super) fn of(commit: Commit) -> Result<Self> {
        let keyspace = commit.keyspace;
        let spans = |ranges: &[Range]| {
            let spans: SpanSet =
                ranges.iter().map(|range| Span::of(keyspace, &range.into())).collect();
            spans.iter().collect()
        };
        let writes = commit.writes.into_iter().map(|write| Write::of(keyspace, write));
        let mut part = Self {
            id: commit.id.map(Into::into).unwrap_or_default(),
            digest: commit.digest,
            read_timestamp: commit.read_timestamp.map_or(0, |timestamp| timestamp.0),
            read_keys: commit.read_keys.iter().map(|key| key_in(keyspace, key)).collect(),
            read_spans: spans(&commit.read_ranges),
            write_spans: spans(&commit.write_conflicts),
            writes: writes.collect::<Result<_>>()?,
            ..Self::default()
        };
        let written = part.writes.iter().map(Write::anchor);
        part.anchor = written
            .chain(part.write_spans.iter().map(|span| span.start.clone()))
            .min()
            .unwrap_or_default();
        part.put_clears_first();
        part.check_stamped_values()?;
        Ok(part)
    }

    /// A commit of one write, without an id.
    pub(super) fn single(keyspace: KeyspaceId, write: commit::Write) -> Result<Self> {
        let write = Write::of(keyspace, write)?;
        Ok(Self { anchor: write.anchor(), writes: vec![write], ..Self::default() })
    }

    /// The part without its span, its items and its attempt.
    pub(super) fn head(&self) -> Self {
        let Self { digest, read_timestamp, start, .. } = *self;
        Self {
            id: self.id.clone(),
            anchor: self.anchor.clone(),
            digest,
            read_timestamp,
            start,
            ..Self::default()
        }
    }

    /// Also those outside its span.
    pub(super) fn accesses(&self) -> impl Iterator<Item = (Keys<'_>, Access)> {
        let read_keys = self.read_keys.iter().map(|key| (Keys::One(key), Access::Read));
        let read_spans =
            self.read_spans.iter().map(|span| (Keys::Many(span.clone()), Access::Read));
        let write_spans =
            self.write_spans.iter().map(|span| (Keys::Many(span.clone()), Access::Write));
        let writes = self.writes.iter().map(|write| write.access(self.start));
        read_keys.chain(read_spans).chain(write_spans).chain(writes)
    }

    /// The smallest span with all its keys.
    pub(super) fn hull(&self) -> Span {
        let spans = self.accesses().map(|(keys, _)| keys.into_span());
        spans.fold(Span::point(&self.anchor), |hull, span| hull.hull(&span))
    }

    pub(super) fn only_removes(&self) -> bool {
        self.writes
            .iter()
            .all(|write| matches!(write.operation(), Operation::Clear | Operation::ClearRange))
    }

    pub(super) fn has_stamped_keys(&self) -> bool {
        self.writes.iter().any(|write| write.operation() == Operation::SetVersionstampedKey)
    }

    /// Whether its keys were chosen for a span of timestamps that has this one.
    pub(super) fn admits(&self, timestamp: u64) -> bool {
        timestamp <= self.start + TIMESTAMP_SPREAD
            || self.attempt.is_none() && !self.has_stamped_keys()
    }

    /// Joins the cleared spans, and drops the writes that a later one undoes.
    fn put_clears_first(&mut self) {
        let mut cleared = SpanSet::default();
        let mut writes = Vec::with_capacity(self.writes.len());
        for write in std::mem::take(&mut self.writes).into_iter().rev() {
            match write.operation() {
                Operation::ClearRange => cleared.insert(Span { start: write.key, end: write.end }),
                operation
                    if operation != Operation::SetVersionstampedKey
                        && cleared.contains(&write.key) => {}
                _ => writes.push(write),
            }
        }
        let operation = Operation::ClearRange.into();
        writes.extend(cleared.iter().map(|Span { start: key, end }| Write {
            operation,
            key,
            end,
            ..Write::default()
        }));
        writes.reverse();
        self.writes = writes;
    }

    /// Refuses an atomic operation on a value that has the commit's own versionstamp.
    fn check_stamped_values(&self) -> Result<()> {
        let mut stamped = BTreeSet::new();
        for write in &self.writes {
            match write.operation() {
                Operation::SetVersionstampedValue => _ = stamped.insert(&write.key),
                Operation::Set | Operation::Clear => _ = stamped.remove(&write.key),
                other if other.mutation().is_some() && stamped.contains(&write.key) => {
                    return Err(Reason::Invalid
                        .status("a versionstamped value is unknown before the commit"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Write {
    fn of(keyspace: KeyspaceId, write: commit::Write) -> Result<Self> {
        let plain = |operation: Operation, key: &[u8], value| Self {
            operation: operation.into(),
            key: key_in(keyspace, key),
            value,
            ..Self::default()
        };
        Ok(match write {
            commit::Write::Set(key, value) => plain(Operation::Set, &key, value),
            commit::Write::Clear(key) => plain(Operation::Clear, &key, Bytes::new()),
            commit::Write::Mutate(key, mutation, operand) => plain(mutation.into(), &key, operand),
            commit::Write::ClearRange(range) => {
                let Span { start, end } = Span::of(keyspace, &(&range).into());
                Self {
                    end: end.max(start),
                    ..plain(Operation::ClearRange, &range.begin, Bytes::new())
                }
            }
            commit::Write::Stamped(key, value, at) => {
                at.check(&key, &value)
                    .map_err(|error| Reason::Invalid.status(error.to_string()))?;
                let (operation, offset) = match at {
                    StampAt::Key(offset) => (Operation::SetVersionstampedKey, offset + 1),
                    StampAt::Value(offset) => (Operation::SetVersionstampedValue, offset),
                };
                Self { stamp_offset: offset as u32, ..plain(operation, &key, value) }
            }
        })
    }

    pub(super) fn operation(&self) -> Operation {
        Operation::try_from(self.operation).unwrap_or_default()
    }

    /// `start` is a timestamp before the commit's.
    pub(super) fn access(&self, start: u64) -> (Keys<'_>, Access) {
        match self.operation() {
            Operation::ClearRange => (Keys::Many(Span::new(&self.key, &self.end)), Access::Write),
            Operation::SetVersionstampedKey => {
                let first = stamped(&self.key, self.stamp_offset, start + 1);
                let last = stamped(&self.key, self.stamp_offset, start + TIMESTAMP_SPREAD);
                (
                    Keys::Many(Span { start: first, end: successor(&last) }),
                    Access::Stamp(self.stamp_offset),
                )
            }
            _ => (Keys::One(&self.key), Access::Write),
        }
    }

    /// A key that is the same for all copies of a commit, and near the written one.
    fn anchor(&self) -> Bytes {
        match self.operation() {
            Operation::SetVersionstampedKey => stamped(&self.key, self.stamp_offset, TIMESTAMP_END),
            _ => self.key.clone(),
        }
    }
}

impl Keys<'_> {
    pub(super) fn into_span(self) -> Span {
        match self {
            Self::One(key) => Span::point(key),
            Self::Many(span) => span,
        }
    }

    pub(super) fn within(self, span: &Span) -> Option<Self> {
        match self {
            Self::One(key) => span.contains(key).then_some(self),
            Self::Many(own) => own.overlaps(span).then(|| Self::Many(own.within(span))),
        }
    }
}

impl Access {
    /// Two stamps at one offset make different keys.
    pub(super) fn excludes(self, other: Self) -> bool {
        self == Self::Write || self != other
    }
}
