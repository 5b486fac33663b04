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

/// As [`DecodeDeltas`], with a buffer for the parts of deltas that the record does not have in one
/// piece. The feed passes over a record for which it returns `None`.
pub type DecodeRecord = dyn for<'b> Fn(Appended, &'b [u8], &'b mut Vec<u8>) -> Result<Option<Decoded<'b>>>
    + Send
    + Sync;

type Decoded<'b> = (Option<Sequence>, Vec<Delta<'b>>);

/// A change feed that decodes an engine's log record by record. It prevents trimming of unread
/// records, and keeps the guard `hold` alive.
pub struct LogFeed<H>(LogDeltaFeed<H>);

impl<H> LogFeed<H> {
    /// Creates a feed that starts at the position of `reader`.
    pub fn new(reader: LogReader, decode: Decode, hold: H) -> Self {
        let decode: Box<DecodeRecord> = Box::new(move |at, bytes, _| {
            let (sequence, changes) = decode(at, bytes)?;
            Ok(Some((sequence, changes.into_iter().map(Delta::Change).collect())))
        });
        Self(LogDeltaFeed::at(reader.position(), reader, decode, hold))
    }
}

impl<H: Send> ChangeFeed for LogFeed<H> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.0.next(budget_bytes, move |next, _, (sequence, deltas)| {
            let changes: Vec<_> =
                deltas.into_iter().map(Delta::into_change).collect::<Result<_>>()?;
            visit(&ChangeBatch { next, sequence, changes: &changes });
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.0.position.into()
    }
}

/// A [`LogFeed`] that carries edits.
pub struct LogDeltaFeed<H> {
    reader: LogReader,
    /// The end of the last record that was visited. The reader may have passed a closing mark too.
    position: LogPosition,
    decode: Box<DecodeRecord>,
    tells_times: bool,
    _hold: H,
}

impl<H> LogDeltaFeed<H> {
    /// Creates a feed that starts at the position of `reader`.
    pub fn new(reader: LogReader, decode: DecodeDeltas, hold: H) -> Self {
        let decode: Box<DecodeRecord> = Box::new(move |at, bytes, _| decode(at, bytes).map(Some));
        Self::at(reader.position(), reader, decode, hold)
    }

    /// Creates a feed at `position`. No change may lie between that and the position of `reader`.
    pub fn at(
        position: LogPosition,
        reader: LogReader,
        decode: Box<DecodeRecord>,
        hold: H,
    ) -> Self {
        Self { reader, position, decode, tells_times: true, _hold: hold }
    }

    /// Keeps the times of the records from the feed's consumer.
    #[must_use]
    pub fn without_times(self) -> Self {
        Self { tells_times: false, ..self }
    }

    /// Returns this feed as one of changes, which fails at an edit.
    pub fn into_changes(self) -> LogFeed<H> {
        LogFeed(self)
    }

    /// Visits at least one record.
    async fn next(
        &mut self,
        budget_bytes: usize,
        mut visit: impl FnMut(ChangePosition, Option<UnixMillis>, Decoded<'_>) -> Result<()> + Send,
    ) -> Result<ChangePosition> {
        let before = self.position;
        let mut buffer = Vec::new();
        while self.position == before {
            let mut visit = |at: Appended, time: Option<UnixMillis>, bytes: &[u8]| {
                if let Some(decoded) = (self.decode)(at, bytes, &mut buffer)? {
                    visit(at.end.into(), time.filter(|_| self.tells_times), decoded)?;
                    self.position = at.end;
                }
                Ok(())
            };
            self.reader.next_timed(budget_bytes, &mut visit).await?;
        }
        Ok(self.position.into())
    }
}

impl<H: Send> DeltaFeed for LogDeltaFeed<H> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, _, (sequence, deltas)| {
            visit(&DeltaBatch { next, sequence, deltas: &deltas });
            Ok(())
        }))
    }

    fn next_timed_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut VisitTimed<'a>,
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, time, (sequence, deltas)| {
            visit(&DeltaBatch { next, sequence, deltas: &deltas }, time);
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.position.into()
    }
}
