//! The change feed: reads the journal and decodes its records into changes.
//!
//! An entry that expired before a feed was opened may be collected without an event, because its
//! expiry precedes every position of that feed. Records that compaction moves are not logged.

use ferrokit_engine::deltas::VisitTimed;
use ferrokit_engine::{
    ChangeBatch, ChangeFeed, ChangePosition, Changes, Delta, DeltaBatch, DeltaFeed, Error,
    LogHistory, Op, Result, UnixMillis,
};
use ferrokit_storage::{Appended, DurableCore, LogPosition, LogReader, OpenFeed};

use crate::engine::HybridLogEngine;
use crate::journal;

impl Changes for HybridLogEngine {
    fn position(&self) -> ChangePosition {
        let end = self.store().journal().map_or(LogPosition(0), |journal| journal.log().end());
        end.into()
    }

    fn history(&self) -> Option<LogHistory> {
        Some(self.store().journal()?.log().history().into())
    }

    fn has_no_change_between(&self, from: ChangePosition, to: ChangePosition) -> bool {
        LogPosition(from.0).is_followed_by_no_record_until(LogPosition(to.0))
    }

    fn oldest_position(&self) -> Option<ChangePosition> {
        Some(self.store().journal()?.log().first().into())
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        Op::Ready(self.open_feed(from, DurableCore::open_feed).map(|feed| Box::new(feed) as _))
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        Op::Ready(
            self.open_feed(from, DurableCore::open_delta_feed).map(|feed| Box::new(feed) as _),
        )
    }
}

impl HybridLogEngine {
    /// Opens a feed that reads the journal from position `from`.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument`, `Closed`; `Busy` if an operation does not end.
    fn open_feed(
        &self,
        from: Option<ChangePosition>,
        open: fn(&DurableCore) -> OpenFeed,
    ) -> Result<Feed> {
        self.check_open("subscribe")?;
        let Some(journal) = self.store().journal() else {
            return Err(Error::unsupported("subscribe", "an engine in memory has no log"));
        };
        // Operations are paused, so no unlogged write is in progress. Every write after the feed's
        // position will be in the journal.
        self.store().while_paused("subscribe", || {
            let open = open(journal.core());
            let reader = journal.log().retain(from.map(|from| LogPosition(from.0)))?;
            Ok(Feed { position: reader.position(), reader, _open: open })
        })?
    }
}

/// A feed of either kind. It prevents trimming of the records that it has not visited.
struct Feed {
    reader: LogReader,
    /// The end of the last record that was visited. The reader may have passed a closing mark too.
    position: LogPosition,
    _open: OpenFeed,
}

impl Feed {
    /// Visits at least one record.
    async fn next(
        &mut self,
        budget_bytes: usize,
        mut visit: impl FnMut(ChangePosition, Option<UnixMillis>, Vec<Delta<'_>>) -> Result<()> + Send,
    ) -> Result<ChangePosition> {
        let position = &mut self.position;
        let mut keys = Vec::new();
        let mut visit = |at: Appended, time, bytes: &[u8]| {
            let changes = journal::decode(at.start, bytes, &mut keys)?;
            visit(at.end.into(), time, changes.into_iter().map(Delta::from).collect())?;
            *position = at.end;
            Ok(())
        };
        self.reader.next_timed(budget_bytes, &mut visit).await?;
        Ok(self.position.into())
    }
}

impl ChangeFeed for Feed {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, _, deltas| {
            let changes: Vec<_> =
                deltas.into_iter().map(Delta::into_change).collect::<Result<_>>()?;
            visit(&ChangeBatch { next, sequence: None, changes: &changes });
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.position.into()
    }
}

impl DeltaFeed for Feed {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, _, deltas| {
            visit(&DeltaBatch { next, sequence: None, deltas: &deltas });
            Ok(())
        }))
    }

    fn next_timed_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut VisitTimed<'a>,
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, time, deltas| {
            visit(&DeltaBatch { next, sequence: None, deltas: &deltas }, time);
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.position.into()
    }
}
