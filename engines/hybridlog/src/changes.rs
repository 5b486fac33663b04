//! The change feed: reads the journal and decodes its records into changes.
//!
//! An entry that expired before a feed was opened may be collected without an event, because its
//! expiry precedes every position of that feed. Records that compaction moves are not logged.

use ferrokit_engine::{
    ChangeFeed, ChangePosition, Changes, Delta, DeltaFeed, Error, LogHistory, Op, Result,
};
use ferrokit_storage::log::DecodeRecord;
use ferrokit_storage::{DurableCore, LogDeltaFeed, LogPosition, OpenFeed};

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
        let feed = self.open_feed(from, DurableCore::open_feed);
        Op::Ready(feed.map(|feed| Box::new(feed.into_changes()) as _))
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        let feed = self.open_feed(from, DurableCore::open_delta_feed);
        Op::Ready(feed.map(|feed| Box::new(feed) as _))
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
    ) -> Result<LogDeltaFeed<OpenFeed>> {
        self.check_open("subscribe")?;
        let Some(journal) = self.store().journal() else {
            return Err(Error::unsupported("subscribe", "an engine in memory has no log"));
        };
        let decode: Box<DecodeRecord> = Box::new(|at, bytes, keys| {
            let changes = journal::decode(at.start, bytes, keys)?;
            Ok(Some((None, changes.into_iter().map(Delta::from).collect())))
        });
        // Operations are paused, so no unlogged write is in progress. Every write after the feed's
        // position will be in the journal.
        self.store().while_paused("subscribe", || {
            let open = open(journal.core());
            let reader = journal.log().retain(from.map(|from| LogPosition(from.0)))?;
            Ok(LogDeltaFeed::at(reader.position(), reader, decode, open))
        })?
    }
}
