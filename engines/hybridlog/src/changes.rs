//! The change feed: reads the journal and decodes its records into changes.
//!
//! An entry that expired before a feed was opened may be collected without an event, because its
//! expiry precedes every position of that feed. Records that compaction moves are not logged.

use ferrokit_engine::{
    Change, ChangeFeed, ChangePosition, Changes, Delta, DeltaFeed, Error, Op, Result, Sequence,
};
use ferrokit_storage::{
    Appended, DurableCore, LogDeltaFeed, LogFeed, LogPosition, LogReader, OpenFeed,
};

use crate::engine::HybridLogEngine;
use crate::journal;

impl Changes for HybridLogEngine {
    fn position(&self) -> ChangePosition {
        let end = self.store().journal().map_or(LogPosition(0), |journal| journal.log().end());
        end.into()
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        let opened = self.open_feed(from, DurableCore::open_feed);
        Op::Ready(opened.map(|(hold, reader)| Box::new(LogFeed::new(reader, decode, hold)) as _))
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        let opened = self.open_feed(from, DurableCore::open_delta_feed);
        Op::Ready(
            opened.map(|(hold, reader)| {
                Box::new(LogDeltaFeed::new(reader, decode_deltas, hold)) as _
            }),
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
    ) -> Result<(OpenFeed, LogReader)> {
        self.check_open("subscribe")?;
        let Some(journal) = self.store().journal() else {
            return Err(Error::unsupported("subscribe", "an engine in memory has no log"));
        };
        // Operations are paused, so no unlogged write is in progress. Every write after the feed's
        // position will be in the journal.
        self.store().while_paused("subscribe", || {
            Ok((open(journal.core()), journal.log().retain(from.map(|from| LogPosition(from.0)))?))
        })?
    }
}

fn decode_deltas(at: Appended, bytes: &[u8]) -> Result<(Option<Sequence>, Vec<Delta<'_>>)> {
    Ok((None, journal::decode(at.start, bytes)?.changes.into_iter().map(Delta::from).collect()))
}

fn decode(at: Appended, bytes: &[u8]) -> Result<(Option<Sequence>, Vec<Change<'_>>)> {
    let (sequence, deltas) = decode_deltas(at, bytes)?;
    Ok((sequence, deltas.into_iter().map(Delta::into_change).collect::<Result<_>>()?))
}
