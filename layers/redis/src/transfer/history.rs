//! What the log tells about earlier [versions](Version) of a store, for data that is derived from it.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::{
    Change, ChangePosition, Changes, Delta, DeltaBatch, DeltaFeed, ErrorKind, KeyspaceId,
};
use ferrokit_protocol::refusal::Result;

use super::feed::changes_of;
use crate::concurrency::pace::before;
use crate::db::ownership::head_of;
use crate::layout::pages::id_of;
use crate::listeners::events::ClientId;
use crate::listeners::follow::Version;
use crate::store::Store;
use crate::write_path::Tally;

const READ_BYTES: usize = 256 << 10;
/// A feed waits for the next batch if only records of the engine's own are left.
const BATCH_PATIENCE: Duration = Duration::from_secs(2);

/// While it exists, every write is logged, and the log is not trimmed past its version.
pub struct KeptLog {
    _feed: Box<dyn DeltaFeed>,
}

/// A log that was closed may begin just behind the version of its last write.
fn start_of(changes: &dyn Changes, version: Version) -> ChangePosition {
    let position = ChangePosition(version.position);
    let oldest = changes.oldest_position();
    oldest.filter(|oldest| changes.has_no_change_between(position, *oldest)).unwrap_or(position)
}

/// Whether a delta may change any key of a database.
pub(super) fn changes_all_of(database: KeyspaceId, delta: &Delta<'_>) -> bool {
    match *delta {
        Delta::Change(Change::Clear { keyspace } | Change::DeleteRange { keyspace, .. }) => {
            keyspace == database
        }
        Delta::Change(Change::Swap { a, b }) => a == database || b == database,
        _ => false,
    }
}

impl Store {
    /// Keeps the log from a version on, or with `None` all that is left of it.
    ///
    /// # Errors
    /// `NotFound` if that part was trimmed; `Unsupported` if the engine has no log.
    pub async fn keep_log(&self, from: Option<Version>) -> Result<KeptLog> {
        let changes = changes_of(self)?;
        let from = from.map(|it| start_of(changes, it)).or_else(|| changes.oldest_position());
        Ok(KeptLog { _feed: changes.subscribe_deltas(from).await? })
    }

    /// Whether the store descends from a version: no crash has taken a logged write of it.
    pub fn descends_from(&self, version: Version) -> bool {
        let Ok(changes) = changes_of(self) else { return false };
        let position = ChangePosition(version.position);
        position <= changes.position()
            && changes.history().is_some_and(|it| it.contains(version.history, position))
    }

    /// Visits each key of a database that a logged write has changed since a version, some of them
    /// more than once. Returns `false` if the log cannot name them all, as after a flush.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn visit_keys_changed_since(
        &self,
        version: Version,
        database: KeyspaceId,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<bool> {
        let mut has_gap = false;
        let mut collections = BTreeSet::new();
        let mut note = |delta: &Delta<'_>| match delta.key() {
            Some((keyspace, key)) if keyspace == database => visit(key),
            // A write of pages need not change their head.
            Some((keyspace, key)) => collections.extend(id_of(keyspace, key)),
            None => has_gap |= changes_all_of(database, delta),
        };
        let is_whole = match self.visit_deltas_since(version, &mut note).await {
            Err(error) if error.kind() == ErrorKind::NotFound => false,
            visited => visited?,
        };
        if has_gap || !is_whole {
            return Ok(false);
        }
        let mut tally = Tally::default();
        for id in collections {
            let head = head_of(&mut self.db(database, ClientId::default(), &mut tally), id).await?;
            head.iter().filter(|it| it.keyspace == database).for_each(|it| visit(&it.key));
        }
        Ok(true)
    }

    /// Returns whether it has reached the end that the log had at the call.
    async fn visit_deltas_since(
        &self,
        version: Version,
        visit: &mut (dyn FnMut(&Delta<'_>) + Send),
    ) -> ferrokit_engine::Result<bool> {
        if !self.descends_from(version) {
            return Ok(false);
        }
        let changes = changes_of(self)?;
        let end = changes.position();
        let mut feed = changes.subscribe_deltas(Some(start_of(changes, version))).await?;
        let mut visit_batch = |batch: &DeltaBatch<'_>| batch.deltas.iter().for_each(&mut *visit);
        while feed.position() < end && !changes.has_no_change_between(feed.position(), end) {
            let next = feed.next_with(READ_BYTES, &mut visit_batch);
            let mut timeout = self.env().timer.sleep(BATCH_PATIENCE);
            if before(timeout.as_mut(), next).await.transpose()?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
