//! The content of a segment: batches of deltas, each with its time.
//!
//! ```text
//! segment = (time since the previous record | sequence, or 0 | batch)*
//! ```

use ferrokit_engine::deltas::{decode_batch, encode_batch};
use ferrokit_engine::{Change, Delta, DeltaBatch, Sequence, UnixMillis};
use ferrokit_primitives::leb128;

/// A segment that is being filled.
#[derive(Default)]
pub(crate) struct SegmentWriter {
    pub(crate) bytes: Vec<u8>,
    pub(crate) last_time: Option<UnixMillis>,
    pub(crate) has_flush: bool,
}

impl SegmentWriter {
    /// Adds a batch. Times never go back within a segment.
    pub(crate) fn push(&mut self, batch: &DeltaBatch<'_>, time: UnixMillis) {
        let before = self.last_time.unwrap_or(UnixMillis(0));
        let time = time.max(before);
        leb128::push(&mut self.bytes, time.0 - before.0);
        leb128::push(&mut self.bytes, batch.sequence.map_or(0, |sequence| sequence.0));
        encode_batch(&mut self.bytes, batch);
        self.last_time = Some(time);
        self.has_flush |= is_flush(batch.deltas);
    }
}

/// A batch of a segment, apart from its deltas.
#[derive(Clone, Copy)]
pub(crate) struct Record {
    pub(crate) time: UnixMillis,
    pub(crate) sequence: Sequence,
    /// The position after it.
    pub(crate) next: u64,
}

pub(crate) struct SegmentReader<'a> {
    rest: &'a [u8],
    time: u64,
}

impl<'a> SegmentReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, time: 0 }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    /// Replaces `deltas` with those of the next record. Returns `None` for a malformed one.
    pub(crate) fn next(&mut self, deltas: &mut Vec<Delta<'a>>) -> Option<Record> {
        deltas.clear();
        self.time = self.time.checked_add(leb128::take(&mut self.rest)?)?;
        let sequence = Sequence(leb128::take(&mut self.rest)?);
        let next = decode_batch(&mut self.rest, deltas).ok()?.0;
        Some(Record { time: UnixMillis(self.time), sequence, next })
    }
}

/// Returns whether a batch clears or swaps whole keyspaces.
pub(crate) fn is_flush(deltas: &[Delta<'_>]) -> bool {
    deltas.iter().any(|it| matches!(it, Delta::Change(Change::Clear { .. } | Change::Swap { .. })))
}
