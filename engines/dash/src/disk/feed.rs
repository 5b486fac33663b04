//! [`Feed`]: the changes in the records of the log.
//!
//! Records have changes only while a feed is open. So a feed can start at an older position only if
//! nothing was written without one since, and the engine was not opened again.

use std::sync::Mutex;

use ferrokit_engine::{
    Change, ChangeBatch, ChangeFeed, ChangePosition, Delta, DeltaBatch, DeltaFeed, Error,
    ErrorKind, Op, Result,
};
use ferrokit_storage::{Appended, DurableCore, LogPosition, LogReader, OpenFeed};

use crate::pool::journal::Journal;
use crate::pool::patches::{malformed, split_record};
use crate::store::Store;
use crate::wait::locked;
use crate::write::deltas;

/// Opens feeds.
#[derive(Default)]
pub(crate) struct Feeds {
    /// The log has all changes from here on.
    first: Mutex<LogPosition>,
}

impl Feeds {
    /// `register` tells the writers what the feed needs.
    pub(crate) fn open(
        &self,
        store: &Store,
        journal: &Journal,
        from: Option<ChangePosition>,
        register: fn(&DurableCore) -> OpenFeed,
    ) -> Result<Feed> {
        let log = journal.core().log();
        let _stopped = store.stop_writes()?;
        let mut first = locked(&self.first);
        let from = from.map(|from| LogPosition(from.0));
        if from.is_some_and(|from| from > journal.changes_end()) {
            return Err(Error::invalid("subscribe", "the position is ahead of the log"));
        }
        *first = journal.skip_unreported()?.unwrap_or(*first);
        let position = from.unwrap_or(journal.changes_end());
        if position < *first {
            let message = "changes since this position were made while no feed was open";
            return Err(Error::new(ErrorKind::NotFound, "subscribe", message));
        }
        // Records without changes may follow the position, and may be trimmed.
        let reader = log.retain(Some(position).filter(|it| *it < journal.changes_end()))?;
        Ok(Feed { reader, position, _open: register(journal.core()) })
    }
}

pub(crate) struct Feed {
    reader: LogReader,
    /// The end of the last record that was visited.
    position: LogPosition,
    _open: OpenFeed,
}

impl Feed {
    /// Visits at least one record that has changes.
    async fn next(
        &mut self,
        budget_bytes: usize,
        mut visit: impl FnMut(ChangePosition, Vec<Delta<'_>>) -> Result<()> + Send,
    ) -> Result<ChangePosition> {
        let before = self.position;
        while self.position == before {
            let position = &mut self.position;
            let mut visit = |place: Appended, record: &[u8]| {
                let (_, changes) = split_record(place.start, record)?;
                if !changes.is_empty() {
                    visit(
                        place.end.into(),
                        deltas::decode(changes).ok_or_else(|| malformed(place.start))?,
                    )?;
                    *position = place.end;
                }
                Ok(())
            };
            self.reader.next(budget_bytes, &mut visit).await?;
        }
        Ok(self.position.into())
    }
}

impl ChangeFeed for Feed {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::pending(self.next(budget_bytes, move |next, deltas| {
            let changes: Vec<Change<'_>> =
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
        Op::pending(self.next(budget_bytes, move |next, deltas| {
            visit(&DeltaBatch { next, sequence: None, deltas: &deltas });
            Ok(())
        }))
    }

    fn position(&self) -> ChangePosition {
        self.position.into()
    }
}
