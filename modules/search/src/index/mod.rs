//! [`Index`]: the documents of one definition. It is derived from the keys, and never the only copy.
//!
//! Two locks guard it. The job or query that holds the *upkeep* reads keys from the store and applies them, and
//! may wait meanwhile. The *contents* are locked only for short steps, without any wait inside.

mod attribute;
mod backlog;
mod chores;
mod contents;
mod document;
mod file;
mod ids;
mod journal;
mod reader;
mod statistics;
mod stream;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use ferrokit_module::follow::Follower;
use ferrokit_module::{Db, Result};
use ferrokit_primitives::lock;

pub(crate) use self::attribute::Attribute;
pub(crate) use self::backlog::{Retry, Setback, unembedded_text};
pub(crate) use self::contents::{Contents, Space};
pub(crate) use self::document::push_folded;
pub(crate) use self::file::Saved;
pub(crate) use self::ids::Lease;
pub(crate) use self::journal::Journal;
pub(crate) use self::reader::value_of_json;
pub use self::statistics::Statistics;
pub(crate) use self::upkeep::Start;
use self::upkeep::Upkeep;
use crate::columns::Ids;
use crate::refusals::INCOMPLETE;
use crate::schema::Schema;

/// How long a query waits for an index that is loaded or compared with the keys.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same within a transaction, which holds up all writers.
const PATIENCE_OF_TRANSACTION: Duration = Duration::from_millis(500);

pub(crate) struct Index {
    contents: RwLock<Contents>,
    upkeep: async_lock::Mutex<Upkeep>,
    space: Space,
    uses: AtomicU64,
    /// Counts queries and changes. A temporary index lives while it grows.
    activity: AtomicU64,
    /// The count that was seen last, and when it was first seen. So no query has to read the clock.
    seen_activity: Mutex<Option<(u64, Duration)>>,
    background_error: Mutex<Option<String>>,
    /// By the number of the field.
    embedding_errors: Mutex<BTreeMap<usize, String>>,
    embedded: AtomicU64,
}

impl Index {
    /// Without a follower, the index does not learn of later writes.
    pub(crate) fn new(
        schema: &Arc<Schema>,
        space: Space,
        follower: Option<Follower>,
        start: Start,
    ) -> Result<Self> {
        Ok(Self {
            contents: RwLock::new(Contents::new(schema, &space)?),
            upkeep: async_lock::Mutex::new(Upkeep::new(follower, start)),
            space,
            uses: AtomicU64::new(0),
            activity: AtomicU64::new(0),
            seen_activity: Mutex::default(),
            background_error: Mutex::default(),
            embedding_errors: Mutex::default(),
            embedded: AtomicU64::new(0),
        })
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Contents> {
        self.contents.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the fields that a later schema has.
    pub(crate) async fn extend(&self, schema: &Arc<Schema>, start: Start) -> Result<()> {
        let mut upkeep = self.upkeep.lock().await;
        self.write().extend(schema, &self.space)?;
        // The file is of another definition now.
        upkeep.noted_keys = None;
        upkeep.restart(start);
        Ok(())
    }

    /// The ids of all documents, which stay theirs during the lease.
    pub(crate) fn members(&self) -> (Lease, Ids) {
        let contents = self.read();
        (contents.lease(), Arc::clone(&contents.members))
    }

    pub(crate) fn note_use(&self) {
        self.uses.fetch_add(1, Ordering::Relaxed);
        self.note_activity();
    }

    fn note_activity(&self) {
        self.activity.fetch_add(1, Ordering::Relaxed);
    }

    /// For how long the calls of this method have seen no query and no change.
    pub(crate) fn idle_time(&self, now: Duration) -> Duration {
        let activity = self.activity.load(Ordering::Relaxed);
        let mut seen = lock(&self.seen_activity);
        seen.take_if(|(count, _)| *count != activity);
        let (_, since) = *seen.get_or_insert((activity, now));
        now.saturating_sub(since)
    }

    pub(crate) fn set_background_error(&self, error: Option<String>) {
        *lock(&self.background_error) = error;
    }

    pub(crate) fn set_embedding_error(&self, field: usize, error: Option<String>) {
        let mut errors = lock(&self.embedding_errors);
        errors.remove(&field);
        errors.extend(error.map(|error| (field, error)));
    }

    pub(crate) fn note_embedded(&self, has_vector: bool) {
        self.embedded.fetch_add(has_vector.into(), Ordering::Relaxed);
    }

    /// Makes the index agree with all writes and expiries so far. Only an index that is built for
    /// the first time may lack older keys, unless it must be `complete`.
    pub(crate) async fn catch_up(
        &self,
        db: &mut Db<'_>,
        complete: bool,
        holds_keys: bool,
    ) -> Result<()> {
        let patience = if holds_keys && !complete { PATIENCE_OF_TRANSACTION } else { PATIENCE };
        match self.try_catch_up(db, complete, patience).await? {
            true => Ok(()),
            false => Err(INCOMPLETE),
        }
    }

    /// Returns `false` if that takes longer than `patience`.
    pub(crate) async fn try_catch_up(
        &self,
        db: &mut Db<'_>,
        complete: bool,
        patience: Duration,
    ) -> Result<bool> {
        let env = db.store().env();
        let mut began = None;
        loop {
            let mut upkeep = self.upkeep.lock().await;
            upkeep.apply_changes(self, db).await?;
            if upkeep.is_ready(complete) {
                db.tally().join(upkeep.ticket());
                return Ok(true);
            }
            let now = env.clock.monotonic();
            if now.saturating_sub(*began.get_or_insert(now)) >= patience {
                return Ok(false);
            }
            if upkeep.is_loading() {
                drop(upkeep);
                env.timer.sleep(Duration::from_millis(2)).await;
            } else {
                Box::pin(upkeep.advance_scan(self, db)).await?;
            }
        }
    }

    /// Calls `look` while the index has all keys of each commit or none. `db` shows what is committed.
    pub(crate) async fn between_commits<T>(
        &self,
        db: &mut Db<'_>,
        look: impl FnOnce() -> T,
    ) -> Result<T> {
        let mut upkeep = self.upkeep.lock().await;
        if !upkeep.has_whole_commits() {
            Box::pin(upkeep.complete_commits(self, db)).await?;
        }
        db.tally().join(upkeep.ticket());
        Ok(look())
    }

    pub(crate) async fn statistics(&self) -> Statistics {
        let upkeep = self.upkeep.lock().await;
        let mut statistics = self.read().statistics();
        upkeep.report(&mut statistics);
        statistics.uses = self.uses.load(Ordering::Relaxed);
        let error = lock(&self.background_error);
        let errors = lock(&self.embedding_errors);
        statistics.background_error = errors.values().chain(&*error).next().cloned();
        statistics.embedded = self.embedded.load(Ordering::Relaxed);
        statistics
    }

    pub(crate) fn documents(&self) -> u64 {
        self.read().members.len()
    }

    /// The statistics of the contents, which need no wait.
    pub(crate) fn size(&self) -> Statistics {
        self.read().statistics()
    }
}
