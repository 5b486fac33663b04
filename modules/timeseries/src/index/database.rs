//! [`Index`]: the postings of one database, and how they follow its keys.
//!
//! The postings have every series, and may have keys that hold none any more. All progress lies in the
//! index, so a query that is cancelled loses nothing.

use ferrokit_module::failure::unless_damaged;
use ferrokit_module::follow::Follower;
use ferrokit_module::store::{ClientId, KeyspaceId, Store, SweepCursor, Tally, sweep_type};
use ferrokit_module::types::{KeyType, ValueType};
use ferrokit_module::{Db, Result};

use super::postings::{Key, Postings};
use crate::labels::Labels;
use crate::stored::{TimeSeries, labels_of, open_if_series};

const SERIES: KeyType = KeyType::Module(TimeSeries::NAME);
/// The follower misses a series that expires, is evicted or is overwritten. For each new series, so
/// many older ones are read again. Then such keys cannot pile up.
const AUDITS_PER_SERIES: usize = 2;

pub(super) struct Index {
    database: KeyspaceId,
    pub(super) follower: Follower,
    pub(super) postings: Postings,
    /// `None` when the first sweep has ended.
    sweep: Option<SweepCursor>,
    /// Keys that must be read.
    unread: Vec<Box<[u8]>>,
    /// The key that was audited last.
    audited: Key,
}

impl Index {
    /// An index that must [catch up](Self::catch_up).
    pub(super) fn new(store: &Store, database: KeyspaceId) -> Result<Self> {
        Ok(Self {
            database,
            follower: store.follow_type(database, TimeSeries::NAME)?,
            postings: Postings::default(),
            sweep: Some(SweepCursor::start()),
            unread: Vec::new(),
            audited: Key::default(),
        })
    }

    /// Applies every write that was acknowledged before this call. Returns `false` if the follower
    /// has missed some: the index is useless then.
    pub(super) async fn catch_up(&mut self, store: &Store) -> Result<bool> {
        let mut tally = Tally::default();
        let mut db = store.db(self.database, ClientId::default(), &mut tally).unnoticed();
        while let Some(cursor) = &self.sweep {
            let mut keep = |key: &[u8]| self.unread.push(key.into());
            self.sweep = sweep_type(&mut db, TimeSeries::NAME, cursor, &mut keep).await?;
            self.read_keys(&mut db).await?;
        }
        self.unread.extend(self.follower.take(usize::MAX));
        // A gap empties the follower, so it must be looked for afterwards.
        if self.follower.take_gap() {
            return Ok(false);
        }
        let added = self.read_keys(&mut db).await?;
        for _ in 0..self.postings.len().min(added * AUDITS_PER_SERIES) {
            self.audited = self.postings.key_after(&self.audited).unwrap_or_default();
            let labels = labels_under(&mut db, &self.audited).await?;
            self.postings.set(&self.audited, labels);
        }
        Ok(true)
    }

    /// Returns the number of new series.
    async fn read_keys(&mut self, db: &mut Db<'_>) -> Result<usize> {
        let mut added = 0;
        while let Some(key) = self.unread.last() {
            let labels = labels_under(db, key).await?;
            added += usize::from(self.postings.set(key, labels));
            self.unread.pop();
        }
        self.unread = Vec::new();
        Ok(added)
    }
}

/// There are none unless the key holds a series that can be read.
async fn labels_under(db: &mut Db<'_>, key: &[u8]) -> Result<Labels> {
    Ok(unless_damaged(read_labels(db, key).await)?.unwrap_or_default())
}

async fn read_labels(db: &mut Db<'_>, key: &[u8]) -> Result<Labels> {
    db.store().pause().await;
    // This does not read a long value.
    if db.type_of(key).await? != Some(SERIES) {
        return Ok(Labels::default());
    }
    match open_if_series(db, key).await? {
        Some(mut value) => labels_of(&mut value).await,
        None => Ok(Labels::default()),
    }
}
