//! [`LogFeed`]: the change feed of an engine whose log is a [`Log`](super::Log).

use ferrokit_engine::{Change, ChangeBatch, ChangeFeed, ChangePosition, Op, Result, Sequence};

use super::{Appended, LogPosition, LogReader};

/// Decodes a record into its sequence number, if the engine numbers writes, and its changes.
pub type Decode = for<'b> fn(Appended, &'b [u8]) -> Result<(Option<Sequence>, Vec<Change<'b>>)>;

/// A change feed that decodes an engine's log record by record. It prevents trimming of unread
/// records, and keeps the guard `hold` alive.
pub struct LogFeed<H> {
    reader: LogReader,
    /// The position after the last visited batch.
    position: LogPosition,
    decode: Decode,
    _hold: H,
}

impl<H> LogFeed<H> {
    /// Creates a feed that starts at the position of `reader`.
    pub fn new(reader: LogReader, decode: Decode, hold: H) -> Self {
        Self { position: reader.position(), reader, decode, _hold: hold }
    }
}

impl<H: Send> ChangeFeed for LogFeed<H> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(async move {
            let before = self.position;
            // The reader skips the log's internal records, so a call may visit nothing.
            loop {
                let (position, decode) = (&mut self.position, self.decode);
                let mut visit_record = |at: Appended, bytes: &[u8]| {
                    let (sequence, changes) = decode(at, bytes)?;
                    visit(&ChangeBatch { next: at.end.into(), sequence, changes: &changes });
                    *position = at.end;
                    Ok(())
                };
                self.reader.next(budget_bytes, &mut visit_record).await?;
                if self.position != before {
                    return Ok(self.position.into());
                }
            }
        })
    }

    fn position(&self) -> ChangePosition {
        self.position.into()
    }
}
