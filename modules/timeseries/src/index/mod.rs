//! Finds series by their labels.
//!
//! A database gets an index in memory at its first query. The index only names candidates: a query
//! reads each of them in its own view, and checks the labels again.

mod database;
mod postings;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_lock::Mutex;
use ferrokit_module::failure::ErrorKind;
use ferrokit_module::store::{KeyspaceId, Store, SweepCursor, sweep_type};
use ferrokit_module::types::ValueType;
use ferrokit_module::{Db, Job, Module, Refusal, Result};

use self::database::Index;
pub(crate) use self::postings::Key;
use crate::TimeSeries;
use crate::filter::Filter;
use crate::labels::Labels;
use crate::read::{Budget, Wanted, read_if_matching};

/// The job lets changes gather for so long, so that it reads a busy key once for many writes.
const GATHERING: Duration = Duration::from_millis(2);

/// The slot of each database.
struct Indexes(Vec<Slot>);

#[derive(Default)]
struct Slot {
    index: Mutex<Option<Index>>,
    series: AtomicU64,
    bytes: AtomicU64,
}

/// A series that has passed a filter.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Match {
    /// Its key.
    pub key: Vec<u8>,
    /// All its labels.
    pub labels: Labels,
}

pub(crate) fn install(module: &mut Module) {
    module.setup(async |store| {
        let slots = (0..store.databases()).map(|_| Slot::default()).collect();
        store.attach(Indexes(slots));
        Ok(())
    });
    module.job("ferrokit-labels", follow);
    module.report = Some(report);
    module.held_bytes = Some(held_bytes);
}

/// TS.QUERYINDEX: the series that pass a filter, in the order of their keys.
///
/// # Errors
/// The engine's errors.
pub async fn find(db: &mut Db<'_>, filter: &Filter) -> Result<Vec<Match>> {
    let mut matches = Vec::new();
    for key in candidates(db, filter).await? {
        match read_if_matching(db, &key, filter, Wanted::Labels, &mut Budget::new()).await? {
            Some((labels, _)) => matches.push(Match { key: key.to_vec(), labels }),
            None => doubt(db, &key),
        }
        db.store().pause().await;
    }
    Ok(matches)
}

/// The keys of all series that pass a filter in this view, and maybe some more.
pub(crate) async fn candidates(db: &mut Db<'_>, filter: &Filter) -> Result<BTreeSet<Key>> {
    let store = db.store();
    let Some(slot) = slot_of(db).filter(|_| !db.has_uncommitted_gap()) else {
        return all_series(db).await;
    };
    let mut keys = match slot.select(store, db.keyspace(), filter).await {
        // The engine evicts keys by itself.
        Err(Refusal::Engine(error)) if error.kind() == ErrorKind::Unsupported => {
            return all_series(db).await;
        }
        selected => selected?,
    };
    keys.extend(db.uncommitted_keys().into_iter().map(Key::from));
    Ok(keys)
}

/// Has a candidate that did not pass read again. Its series is probably gone.
pub(crate) fn doubt(db: &Db<'_>, key: &[u8]) {
    let index = slot_of(db).and_then(|slot| slot.index.try_lock());
    if let Some(Some(index)) = index.as_deref() {
        index.follower.note(key);
    }
}

fn slot_of<'s>(db: &Db<'s>) -> Option<&'s Slot> {
    db.store().attached::<Indexes>()?.0.get(db.keyspace().0 as usize)
}

async fn all_series(db: &mut Db<'_>) -> Result<BTreeSet<Key>> {
    let mut keys = BTreeSet::new();
    let mut next = Some(SweepCursor::start());
    while let Some(cursor) = next {
        let mut keep = |key: &[u8]| _ = keys.insert(key.into());
        next = sweep_type(db, TimeSeries::NAME, &cursor, &mut keep).await?;
    }
    Ok(keys)
}

impl Slot {
    async fn select(
        &self,
        store: &Store,
        database: KeyspaceId,
        filter: &Filter,
    ) -> Result<BTreeSet<Key>> {
        let mut guard = self.index.lock().await;
        loop {
            let index = match &mut *guard {
                Some(index) => index,
                absent => absent.insert(Index::new(store, database)?),
            };
            if index.catch_up(store).await? {
                self.publish(Some(index));
                return Ok(index.postings.select(store, filter).await);
            }
            *guard = None;
        }
    }

    /// Returns whether the index has had changes. After a gap or an error it is dropped, and the
    /// next query makes it again.
    async fn drain(&self, store: &Store) -> bool {
        let mut guard = self.index.lock().await;
        let Some(index) = guard.as_mut().filter(|it| !it.follower.is_idle()) else { return false };
        let is_useful = matches!(index.catch_up(store).await, Ok(true));
        let useless = guard.take_if(|_| !is_useful);
        self.publish(guard.as_ref());
        // No query waits while the memory is freed.
        drop(guard);
        drop(useless);
        true
    }

    fn publish(&self, index: Option<&Index>) {
        self.series.store(index.map_or(0, |it| it.postings.len() as u64), Ordering::Relaxed);
        self.bytes.store(index.map_or(0, |it| it.postings.bytes() as u64), Ordering::Relaxed);
    }
}

/// Keeps the followers short, so that they delay no writer and no query.
async fn follow(mut job: Job<'_>) {
    let store = job.store;
    let Some(Indexes(slots)) = store.attached() else { return };
    while !job.is_stopping() {
        let mut has_worked = false;
        for slot in slots {
            has_worked |= slot.drain(store).await;
        }
        if has_worked {
            store.env().timer.sleep(GATHERING).await;
        } else {
            job.idle(None).await;
        }
    }
}

fn sum_of(store: &Store, figure: fn(&Slot) -> &AtomicU64) -> u64 {
    let slots = store.attached::<Indexes>().map_or(&[][..], |indexes| &indexes.0);
    slots.iter().map(|slot| figure(slot).load(Ordering::Relaxed)).sum()
}

fn held_bytes(store: &Store) -> u64 {
    sum_of(store, |slot| &slot.bytes)
}

fn report(store: &Store) -> Vec<(&'static str, u64)> {
    vec![
        ("timeseries_indexed_series", sum_of(store, |slot| &slot.series)),
        ("timeseries_index_bytes", held_bytes(store)),
    ]
}
