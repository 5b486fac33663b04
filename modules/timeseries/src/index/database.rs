//! [`Index`]: the postings of one database, and how they follow its keys.
//!
//! The postings have every series, and may have keys that hold none any more. All progress lies in the
//! index, so a query that is cancelled loses nothing.

use ferrokit_module::failure::{skipping_damage, unless_damaged};
use ferrokit_module::follow::Follower;
use ferrokit_module::store::{ClientId, Entry, KeyspaceId, Store, SweepCursor, Tally};
use ferrokit_module::types::{KeyType, ValueType};
use ferrokit_module::{Db, Result};

use super::postings::{Key, Postings};
use crate::labels::Labels;
use crate::stored::{TimeSeries, labels_of, open_if_series};

const SERIES: KeyType = KeyType::Module(TimeSeries::NAME);
const SWEPT_AT_ONCE: usize = 256;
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
            self.sweep = sweep_step(&mut db, cursor, &mut self.unread).await?;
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

/// Adds the keys of some series, and returns the cursor to go on from.
pub(super) async fn sweep_step(
    db: &mut Db<'_>,
    cursor: &SweepCursor,
    keys: &mut Vec<Box<[u8]>>,
) -> Result<Option<SweepCursor>> {
    let mut visit = |key: &[u8], entry: Entry<'_>| {
        if KeyType::of(entry.value) == SERIES {
            keys.push(key.into());
        }
    };
    let swept = skipping_damage(db.sweep(cursor, SWEPT_AT_ONCE, &mut visit)).await.0?;
    db.store().pause().await;
    Ok(swept.next)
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
