//! [`LogFeed`] and [`LogDeltaFeed`]: the feeds of an engine whose log is a [`Log`](super::Log).

use ferrokit_engine::deltas::VisitTimed;
use ferrokit_engine::{
    Change, ChangeBatch, ChangeFeed, ChangePosition, Delta, DeltaBatch, DeltaFeed, Op, Result,
    Sequence, UnixMillis,
};

use super::{Appended, LogPosition, LogReader};

/// Decodes a record into its sequence number, if the engine numbers writes, and its changes.
pub type Decode = for<'b> fn(Appended, &'b [u8]) -> Result<(Option<Sequence>, Vec<Change<'b>>)>;

/// As [`Decode`], for records that may have edits.
pub type DecodeDeltas =
    for<'b> fn(Appended, &'b [u8]) -> Result<(Option<Sequence>, Vec<Delta<'b>>)>;

/// A change feed that decodes an engine's log record by record. It prevents trimming of unread
/// records, and keeps the guard `hold` alive.
pub struct LogFeed<H> {
    records: Records,
    decode: Decode,
    _hold: H,
}

impl<H> LogFeed<H> {
    /// Creates a feed that starts at the position of `reader`.
    pub fn new(reader: LogReader, decode: Decode, hold: H) -> Self {
        Self { records: Records { position: reader.position(), reader }, decode, _hold: hold }
    }
}

impl<H: Send> ChangeFeed for LogFeed<H> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        let decode = self.decode;
        Op::pending(self.records.next(budget_bytes, move |at, _, bytes| {
            let (sequence, changes) = decode(at, bytes)?;
            visit(&ChangeBatch { next: at.end.into(), sequence, changes: &changes });
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.records.position.into()
    }
}

/// A [`LogFeed`] that carries edits.
pub struct LogDeltaFeed<H> {
    records: Records,
    decode: DecodeDeltas,
    _hold: H,
}

impl<H> LogDeltaFeed<H> {
    /// Creates a feed that starts at the position of `reader`.
    pub fn new(reader: LogReader, decode: DecodeDeltas, hold: H) -> Self {
        Self { records: Records { position: reader.position(), reader }, decode, _hold: hold }
    }
}

impl<H: Send> DeltaFeed for LogDeltaFeed<H> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        let decode = self.decode;
        Op::pending(self.records.next(budget_bytes, move |at, _, bytes| {
            let (sequence, deltas) = decode(at, bytes)?;
            visit(&DeltaBatch { next: at.end.into(), sequence, deltas: &deltas });
            Ok(())
        }))
    }

    fn next_timed_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut VisitTimed<'a>,
    ) -> Op<'a, ChangePosition> {
        let decode = self.decode;
        Op::pending(self.records.next(budget_bytes, move |at, time, bytes| {
            let (sequence, deltas) = decode(at, bytes)?;
            visit(&DeltaBatch { next: at.end.into(), sequence, deltas: &deltas }, time);
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.records.position.into()
    }
}

/// The records that a feed has not visited.
struct Records {
    reader: LogReader,
    /// The position after the last visited record.
    position: LogPosition,
}

impl Records {
    /// Visits at least one record.
    async fn next(
        &mut self,
        budget_bytes: usize,
        mut visit: impl FnMut(Appended, Option<UnixMillis>, &[u8]) -> Result<()> + Send,
    ) -> Result<ChangePosition> {
        let before = self.position;
        // The reader skips the log's internal records, so a call may visit nothing.
        while self.position == before {
            let position = &mut self.position;
            let mut visit = |at: Appended, time, bytes: &[u8]| {
                visit(at, time, bytes).map(|()| *position = at.end)
            };
            self.reader.next_timed(budget_bytes, &mut visit).await?;
        }
        Ok(self.position.into())
    }
}
