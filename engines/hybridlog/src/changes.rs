//! The change feed: reads the journal and decodes its records into changes.
//!
//! An entry that expired before a feed was opened may be collected without an event, because its
//! expiry precedes every position of that feed. Records that compaction moves are not logged.

use ferrokit_engine::{Change, ChangeFeed, ChangePosition, Changes, Error, Op, Result, Sequence};
use ferrokit_storage::{Appended, LogFeed, LogPosition, OpenFeed};

use crate::engine::HybridLogEngine;
use crate::journal;
use crate::store::Store;

impl Changes for HybridLogEngine {
    fn position(&self) -> ChangePosition {
        let end = self.store().journal().map_or(LogPosition(0), |journal| journal.log().end());
        end.into()
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        let feed = self
            .check_open("subscribe")
            .and_then(|()| self.store().open_feed(from.map(|position| LogPosition(position.0))));
        Op::Ready(feed.map(|feed| Box::new(feed) as Box<dyn ChangeFeed>))
    }
}

impl Store {
    /// Opens a feed that reads the journal from position `from`.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument`; `Busy` if an operation does not end.
    fn open_feed(&self, from: Option<LogPosition>) -> Result<LogFeed<OpenFeed>> {
        let Some(journal) = self.journal() else {
            return Err(Error::unsupported("subscribe", "an engine in memory has no log"));
        };
        // Operations are paused, so no unlogged write is in progress. Every write after the feed's
        // position will be in the journal.
        let (hold, reader) = self.while_paused("subscribe", || {
            let hold = journal.core().open_feed();
            journal.log().retain(from).map(|reader| (hold, reader))
        })??;
        Ok(LogFeed::new(reader, decode, hold))
    }
}

fn decode(at: Appended, bytes: &[u8]) -> Result<(Option<Sequence>, Vec<Change<'_>>)> {
    let record = journal::decode(at.start, bytes)?;
    Ok((None, record.changes.iter().copied().map(Change::from).collect()))
}
