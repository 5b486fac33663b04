//! [`Feeds`]: the changes in the records of the log.
//!
//! Records have changes only while a feed is open. So a feed can start at an older position only if
//! nothing was written without one since, and the engine was not opened again.

use std::sync::Mutex;

use ferrokit_engine::{ChangePosition, Error, ErrorKind, Result};
use ferrokit_storage::log::DecodeRecord;
use ferrokit_storage::{DurableCore, LogDeltaFeed, LogPosition, OpenFeed};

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
    ) -> Result<LogDeltaFeed<OpenFeed>> {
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
        let decode: Box<DecodeRecord> = Box::new(|place, record, _| {
            let (_, changes) = split_record(place.start, record)?;
            let deltas = deltas::decode(changes).ok_or_else(|| malformed(place.start))?;
            Ok((!deltas.is_empty()).then_some((None, deltas)))
        });
        Ok(LogDeltaFeed::at(position, reader, decode, register(journal.core())).without_times())
    }
}
